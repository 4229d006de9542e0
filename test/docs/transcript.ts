/**
 * Console sessions in Markdown files. In a block marked `console` a line after `$ ` is typed at a shell, on a terminal, and
 * the lines up to the next one are what has to appear; lines after `> ` belong to the command, `^C` is the key. `console
 * server` is another terminal, by that name. A command that has not ended with its block goes on in the next one of its
 * terminal.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";

/** What Ctrl-C sends. */
const interrupt = "\u0003";

export interface Step {
  readonly terminal: string;
  /** Number of the line in the file. */
  readonly line: number;
  /** What is typed; undefined if only more output is to come. */
  readonly typed: string | undefined;
  /** What has to appear then, line ends included. */
  readonly shown: string;
  /** Whether the command may still run when its output is there. */
  readonly isLast: boolean;
}

/** The steps of a text in their order. */
export function stepsIn(text: string): Step[] {
  const steps: { terminal: string; line: number; typed: string | undefined; shown: string; isLast: boolean }[] = [];
  let terminal: string | undefined;
  for (const [index, line] of text.split("\n").entries()) {
    const step = steps.at(-1);
    const begin = { terminal: terminal ?? "", line: index + 1, shown: "", isLast: false };
    if (terminal === undefined) {
      terminal = /^```console *(.*)$/.exec(line)?.[1];
      if (terminal !== undefined) steps.push({ ...begin, terminal, typed: undefined, isLast: true });
    } else if (line === "```") terminal = undefined;
    else if (line.startsWith("$ ")) {
      if (step !== undefined) step.isLast = false;
      steps.push({ ...begin, typed: `${line.slice(2)}\n`, isLast: true });
    } else if (line === "^C") steps.push({ ...begin, typed: interrupt, isLast: true });
    else if (step?.typed !== undefined && step.shown === "" && line.startsWith("> "))
      step.typed += `${line.slice(2)}\n`;
    else if (step?.typed !== undefined && step.shown === "" && line === ">") step.typed += "\n";
    else if (step !== undefined) step.shown += `${line}\n`;
  }
  return steps.filter(({ typed, shown }) => typed !== undefined || shown !== "");
}

/** What differs from run to run by its nature. Those of a `same` kind stand for one thing wherever they appear. */
const kinds: Readonly<Record<string, { readonly pattern: string; readonly isSame: boolean }>> = {
  id: { pattern: String.raw`\b[0-9a-f]{12,16}\b`, isSame: true },
  number: { pattern: String.raw`\b\d{17,20}\b`, isSame: true },
  sum: { pattern: String.raw`\b\d{5,10}(?=, \d+(?:, -1)?$)`, isSame: true },
  endpoint: { pattern: String.raw`127\.0\.0\.1:\d+`, isSame: true },
  took: {
    pattern: String.raw`(?<=took = )\S+|(?<=after )\d+(?= ms)|(?<=remaining\()\d+|(?<=seconds=)[\d.]+`,
    isSame: false,
  },
  time: {
    pattern: String.raw`\b\d{4}-\d\d-\d\dT\d\d[:-]\d\d[:-]\d\d(?:\.\d+)?Z|(?<=^|^seen )\d\d:\d\d:\d\d(?=  )|\b\d{1,2} [A-Z][a-z]+ \d\d:\d\d:\d\d`,
    isSame: false,
  },
  size: { pattern: String.raw`\b\d+(?:\.\d+)? (?:kB|MB)|(?<=bytes=)\d+`, isSame: false },
  process: { pattern: String.raw`(?<=process )\d+(?:, the leader)?`, isSame: false },
  directory: { pattern: String.raw`(?<=The data is in )/\S+`, isSame: false },
  hash: { pattern: String.raw`\b[0-9a-f]{1,8}(?=, \d+, \d+, )`, isSame: false },
  version: { pattern: String.raw`(?<=litectl\.)\d+\.\d+\.\d+`, isSame: false },
};
const different = new RegExp(
  Object.entries(kinds)
    .map(([kind, { pattern }]) => `(?<${kind}>${pattern})`)
    .join("|"),
  "gm",
);

/** What the words of the page are in this run: ids and endpoints. */
export class Names {
  private readonly actual = new Map<string, string>();

  /** Says that a word of the page is this one here. */
  set(written: string, actual: string): void {
    this.actual.set(written, actual);
  }

  /** The page's text with the words of this run. */
  here(text: string): string {
    return text.replace(different, (word) => this.actual.get(word) ?? word);
  }

  /** Whether the output is what the page says, but for what may differ; learns the words that appear for the first time. */
  fits(written: string, shown: string): boolean {
    if (skeleton(written) !== skeleton(shown)) return false;
    const learnt = new Map(this.actual);
    const words = [...shown.matchAll(different)];
    for (const [at, match] of [...written.matchAll(different)].entries()) {
      const [kind = ""] = Object.entries(match.groups ?? {}).find(([, word]) => word !== undefined) ?? [];
      if (kinds[kind]?.isSame !== true) continue;
      const actual = words[at]?.[0] ?? "";
      if ((learnt.get(match[0]) ?? actual) !== actual) return false;
      learnt.set(match[0], actual);
    }
    if (new Set(learnt.values()).size !== learnt.size) return false; // two words of the page for one thing
    for (const [word, actual] of learnt) this.actual.set(word, actual);
    return true;
  }
}

function skeleton(text: string): string {
  return text.replace(different, (...found) => {
    const groups = found.at(-1) as Record<string, string | undefined>;
    return `<${Object.keys(groups).find((kind) => groups[kind] !== undefined)}>`;
  });
}

/** Takes a shell to a terminal of its own, without echo: what is written to it is typed, what it shows is read. */
const bridge = `
import os, pty, sys, select, termios, signal
pid, master = pty.fork()
if pid == 0:
    # Before the shell begins, which goes back to the mode that it has found when a command is interrupted.
    mode = termios.tcgetattr(0); mode[3] &= ~termios.ECHO; mode[1] &= ~termios.ONLCR; termios.tcsetattr(0, termios.TCSANOW, mode)
    os.execvp("bash", ["bash", "--norc", "--noprofile", "--noediting", "-i"])
while True:
    for fd in select.select([0, master], [], [])[0]:
        try: data = os.read(fd, 65536)
        except OSError: data = b""
        if not data: os.kill(pid, signal.SIGHUP); sys.exit()
        os.write(master if fd == 0 else 1, data)
`;
/** The shell's prompt: nothing else prints a byte that no text holds. */
const prompt = "\u0001ready\u0001";
const patienceMs = 30_000;

/** A shell on a terminal. */
export class Terminal {
  private readonly child: ChildProcess;
  /** What has appeared since the last command was typed. */
  private output = "";
  private expected = "";
  /** Where the last command is in the file; 0 before the first one, when a shell shows what it likes. */
  private line = 0;
  private wake: () => void = () => {};

  constructor(directory: string, env: Readonly<Record<string, string>>) {
    const plain = { TERM: "xterm", LANG: "C.UTF-8", HISTFILE: "" };
    this.child = spawn("python3", ["-c", bridge], { cwd: directory, env: { ...plain, ...env } });
    this.child.stdout?.on("data", (data: Buffer) => {
      this.output += data.toString();
      this.wake();
    });
    // Octal, so that what is typed, which a terminal may show, is no prompt.
    this.child.stdin?.write("PS2= PS1=$'\\001ready\\001'\n");
  }

  /** Types once the last command has ended, and waits for what has to appear. Rejects with what appeared instead. */
  async play(step: Step, names: Names): Promise<void> {
    const isInterrupt = step.typed === interrupt;
    if (step.typed !== undefined && !isInterrupt) {
      await this.ended(names);
      this.output = "";
      this.expected = "";
    }
    if (step.typed !== undefined) this.child.stdin?.write(names.here(step.typed));
    this.expected += step.shown;
    this.line = step.line;
    if (isInterrupt || !step.isLast) return this.ended(names);
    await this.until(() => this.isEnded() || names.fits(this.expected, shownIn(this.output)));
    this.check(names);
  }

  /** Waits until the shell is ready; then nothing else may have appeared. */
  async ended(names: Names): Promise<void> {
    await this.until(() => this.isEnded());
    if (this.line > 0) this.check(names);
  }

  /** The line feed after an interrupted command is the shell's. */
  private check(names: Names): void {
    const shown = shownIn(this.output);
    if (names.fits(this.expected, shown) || names.fits(this.expected, shown.replace(/\n$/, ""))) return;
    throw new Error(`line ${this.line} shows\n${shown}instead of\n${names.here(this.expected)}`);
  }

  /** Presses Ctrl-C if a command is still running, and waits for the prompt. */
  async interrupt(): Promise<void> {
    if (!this.isEnded()) this.child.stdin?.write(interrupt);
    await this.until(() => this.isEnded());
  }

  async close(): Promise<void> {
    const closed = once(this.child, "close");
    this.child.stdin?.end();
    await closed;
  }

  private isEnded(): boolean {
    return this.output.endsWith(prompt);
  }

  private async until(isThere: () => boolean): Promise<void> {
    const deadline = setTimeout(() => this.wake(), patienceMs);
    const endMs = performance.now() + patienceMs;
    try {
      while (!isThere() && performance.now() < endMs) await new Promise<void>((resolve) => (this.wake = resolve));
    } finally {
      clearTimeout(deadline);
    }
    if (!isThere()) throw new Error(`nothing more appears after ${JSON.stringify(this.output)}`);
  }
}

/** How a line of progress goes away. */
const wipe = "\r\u001b[J";

/** What colours text, which a page does not show. It begins with a character before the blank. */
const colour = /[^ -\uffff]\[[\d;]*m/g;

/** What stays on the screen: neither what was wiped away, nor a return to the start of a line, nor the prompt. */
function shownIn(output: string): string {
  const lines = output.replaceAll(prompt, "").replaceAll(colour, "").split("\n");
  return lines.map((line) => (line.split(wipe).at(-1) ?? "").replace(/\r$/, "")).join("\n");
}
