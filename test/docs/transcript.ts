/**
 * Parses and runs the console sessions in Markdown files. In a `console` block, a line that starts with `$ ` is typed into a shell on a
 * terminal, and the following lines are its expected output. Lines that start with `> ` continue the input, and `^C` presses Ctrl-C. A
 * block marked `console NAME` uses a separate terminal of that name. If a command is still running at the end of its block, its output
 * continues in the next block of the same terminal.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { withoutSlowConnectionNotice } from "../cli/on-terminal.js";

/** The character that Ctrl-C sends. */
const interrupt = "\u0003";

export interface Step {
  readonly terminal: string;
  /** Line number in the Markdown file. */
  readonly line: number;
  /** The text to type. Undefined if the step only expects more output from a running command. */
  readonly input: string | undefined;
  /** The expected output, including newlines. */
  readonly output: string;
  /** Whether this is the last step of its block. If so, the command may keep running after its output has appeared. */
  readonly isLast: boolean;
}

/** Returns the steps of all console blocks, in order. */
export function parseSteps(text: string): Step[] {
  const steps: { terminal: string; line: number; input: string | undefined; output: string; isLast: boolean }[] = [];
  let terminal: string | undefined;
  for (const [index, line] of text.split("\n").entries()) {
    const step = steps.at(-1);
    const begin = { terminal: terminal ?? "", line: index + 1, output: "", isLast: false };
    if (terminal === undefined) {
      terminal = /^```console *(.*)$/.exec(line)?.[1];
      if (terminal !== undefined) steps.push({ ...begin, terminal, input: undefined, isLast: true });
    } else if (line === "```") terminal = undefined;
    else if (line.startsWith("$ ")) {
      if (step !== undefined) step.isLast = false;
      steps.push({ ...begin, input: `${line.slice(2)}\n`, isLast: true });
    } else if (line === "^C") steps.push({ ...begin, input: interrupt, isLast: true });
    else if (step?.input !== undefined && step.output === "" && line.startsWith("> "))
      step.input += `${line.slice(2)}\n`;
    else if (step?.input !== undefined && step.output === "" && line === ">") step.input += "\n";
    else if (step !== undefined) step.output += `${line}\n`;
  }
  return steps.filter(({ input, output }) => input !== undefined || output !== "");
}

/** Output that varies between runs. If `isStable` is set, a value in the guide must match the same actual value everywhere. */
const variables: Readonly<Record<string, { readonly pattern: string; readonly isStable: boolean }>> = {
  id: { pattern: String.raw`\b[0-9a-f]{12,16}\b`, isStable: true },
  token: { pattern: String.raw`(?<=^Token |token revoke )[0-9a-f]{8}\b`, isStable: true },
  number: { pattern: String.raw`\b\d{17,20}\b`, isStable: true },
  sum: { pattern: String.raw`\b\d{5,10}(?=, \d+(?:, -1)?$)`, isStable: true },
  endpoint: { pattern: String.raw`127\.0\.0\.1:\d+`, isStable: true },
  took: {
    pattern: String.raw`(?<=took = )\S+|(?<=after )\d+(?= ms)|(?<=remaining\()\d+|(?<=seconds=|blocking writes for )[\d.]+`,
    isStable: false,
  },
  time: {
    pattern: String.raw`\b\d{4}-\d\d-\d\dT\d\d[:-]\d\d[:-]\d\d(?:\.\d+)?Z|(?<=^|^seen )\d\d:\d\d:\d\d(?=  )|\b\d{1,2} [A-Z][a-z]+ \d\d:\d\d:\d\d`,
    isStable: false,
  },
  backup: {
    pattern: String.raw`\bage1[0-9a-z]{58}|file:///\S+|(?<=\()[\d.]+m?s(?= ago\))|\b\d+ (?:log segments?|log entr(?:y|ies)|recorded hash(?:es)?|of \d+ objects)`,
    isStable: false,
  },
  size: { pattern: String.raw`\b\d+(?:\.\d+)? (?:kB|MB)|(?<=bytes=)\d+`, isStable: false },
  process: { pattern: String.raw`(?<=process |kill -9 )\d+`, isStable: true },
  directory: { pattern: String.raw`(?<=The data is in )/\S+`, isStable: false },
  hash: { pattern: String.raw`\b[0-9a-f]{1,8}(?=, \d+, \d+, )`, isStable: false },
};
const variablePattern = new RegExp(
  Object.entries(variables)
    .map(([kind, { pattern }]) => `(?<${kind}>${pattern})`)
    .join("|"),
  "gm",
);

/** Maps the IDs and endpoints in a guide to their actual values in this run. */
export class Substitutions {
  private readonly actual = new Map<string, string>();

  /** Maps a value in the guide to its actual value. */
  set(documented: string, actual: string): void {
    this.actual.set(documented, actual);
  }

  /** Replaces the guide's values in `text` with the actual ones. */
  apply(text: string): string {
    return text.replace(variablePattern, (value) => this.actual.get(value) ?? value);
  }

  /** Whether the output matches the guide, apart from variable values. On a match, records the values that are new. */
  matches(documented: string, printed: string): boolean {
    if (maskVariables(documented) !== maskVariables(printed)) return false;
    const mapping = new Map(this.actual);
    const values = [...printed.matchAll(variablePattern)];
    for (const [at, match] of [...documented.matchAll(variablePattern)].entries()) {
      const [kind = ""] = Object.entries(match.groups ?? {}).find(([, value]) => value !== undefined) ?? [];
      if (variables[kind]?.isStable !== true) continue;
      const actual = values[at]?.[0] ?? "";
      if ((mapping.get(match[0]) ?? actual) !== actual) return false;
      mapping.set(match[0], actual);
    }
    if (new Set(mapping.values()).size !== mapping.size) return false; // two guide values for one actual value
    for (const [value, actual] of mapping) this.actual.set(value, actual);
    return true;
  }
}

function maskVariables(text: string): string {
  // Any member of a development cluster can win its first election.
  return text.replaceAll(", the leader)", ")").replace(variablePattern, (...found) => {
    const groups = found.at(-1) as Record<string, string | undefined>;
    return `<${Object.keys(groups).find((kind) => groups[kind] !== undefined)}>`;
  });
}

/** A Python script that runs bash on a pseudo-terminal without echo, and connects that terminal to its own stdin and stdout. */
const ptyScript = `
import os, pty, sys, select, termios, signal
pid, master = pty.fork()
if pid == 0:
    # Set the mode before bash starts, because bash restores its initial mode after an interrupted command.
    mode = termios.tcgetattr(0); mode[3] &= ~termios.ECHO; mode[1] &= ~termios.ONLCR; termios.tcsetattr(0, termios.TCSANOW, mode)
    os.execvp("bash", ["bash", "--norc", "--noprofile", "--noediting", "-i"])
while True:
    for fd in select.select([0, master], [], [])[0]:
        try: data = os.read(fd, 65536)
        except OSError: data = b""
        if not data: os.kill(pid, signal.SIGHUP); sys.exit()
        os.write(master if fd == 0 else 1, data)
`;
/** The shell prompt. Its control characters distinguish it from command output. */
const prompt = "\u0001ready\u0001";
const timeoutMs = 30_000;

/** A shell on a terminal. */
export class Terminal {
  private readonly child: ChildProcess;
  /** The output since the last command was typed. */
  private output = "";
  private expected = "";
  /** Line number of the last command. 0 before the first command, so that the shell's startup output is ignored. */
  private line = 0;
  private wake: () => void = () => {};

  constructor(directory: string, env: Readonly<Record<string, string>>) {
    const defaults = { TERM: "xterm", LANG: "C.UTF-8", HISTFILE: "" };
    this.child = spawn("python3", ["-c", ptyScript], { cwd: directory, env: { ...defaults, ...env } });
    this.child.stdout?.on("data", (data: Buffer) => {
      this.output += data.toString();
      this.wake();
    });
    // Use octal escapes, so that an echo of this line is not mistaken for the prompt.
    this.child.stdin?.write("PS2= PS1=$'\\001ready\\001'\n");
  }

  /** Waits for the previous command to exit, types the input, and waits for the expected output. Rejects on a mismatch. */
  async run(step: Step, substitutions: Substitutions): Promise<void> {
    const isInterrupt = step.input === interrupt;
    if (step.input !== undefined && !isInterrupt) {
      await this.waitForExit(substitutions);
      this.output = "";
      this.expected = "";
    }
    if (step.input !== undefined) this.child.stdin?.write(substitutions.apply(step.input));
    this.expected += step.output;
    this.line = step.line;
    if (isInterrupt || !step.isLast) return this.waitForExit(substitutions);
    await this.until(() => this.isAtPrompt() || substitutions.matches(this.expected, visibleText(this.output)));
    this.check(substitutions);
  }

  /** Waits for the prompt, and checks the complete output of the last command. */
  async waitForExit(substitutions: Substitutions): Promise<void> {
    await this.until(() => this.isAtPrompt());
    if (this.line > 0) this.check(substitutions);
  }

  /** Throws on a mismatch. Allows the extra newline that the shell prints after an interrupted command. */
  private check(substitutions: Substitutions): void {
    const printed = visibleText(this.output);
    if (substitutions.matches(this.expected, printed)) return;
    if (substitutions.matches(this.expected, printed.replace(/\n$/, ""))) return;
    throw new Error(`line ${this.line} printed\n${printed}instead of\n${substitutions.apply(this.expected)}`);
  }

  /** Presses Ctrl-C if a command is still running, and waits for the prompt. */
  async interrupt(): Promise<void> {
    if (!this.isAtPrompt()) this.child.stdin?.write(interrupt);
    await this.until(() => this.isAtPrompt());
  }

  async close(): Promise<void> {
    const closed = once(this.child, "close");
    this.child.stdin?.end();
    await closed;
  }

  private isAtPrompt(): boolean {
    return this.output.endsWith(prompt);
  }

  private async until(condition: () => boolean): Promise<void> {
    // A timer may fire slightly before a clock shows its time, so the loop must not consult one.
    const timeout = { isOver: false };
    const deadline = setTimeout(() => {
      timeout.isOver = true;
      this.wake();
    }, timeoutMs);
    try {
      while (!condition() && !timeout.isOver) await new Promise<void>((resolve) => (this.wake = resolve));
    } finally {
      clearTimeout(deadline);
    }
    if (!condition()) throw new Error(`timed out waiting for output after ${JSON.stringify(this.output)}`);
  }
}

/** The escape sequence that erases a progress line. */
const eraseLine = "\r\u001b[J";

/** ANSI colours and the erasure at the end of a notice, which guides omit. The first character class matches ESC without a literal. */
const styling = /[^ -\uffff]\[(?:[\d;]*m|K)/g;

/** Returns the text that remains on the screen, without progress lines, colours, carriage returns and prompts. */
function visibleText(output: string): string {
  const lines = withoutSlowConnectionNotice(output).replaceAll(prompt, "").replaceAll(styling, "").split("\n");
  // A running command's progress line ends with a carriage return, and can arrive in the same chunk as the output before it.
  if (lines.at(-1)?.endsWith("\r")) lines[lines.length - 1] = "";
  return lines.map((line) => (line.split(eraseLine).at(-1) ?? "").replace(/\r$/, "")).join("\n");
}
