/** Runs a user-supplied program, such as an editor or the command passed to `watch` or `lock`. */
import { spawn } from "node:child_process";
import { pipeline } from "node:stream";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { systemErrorMessage } from "../../base/go/system-errors.js";

/**
 * How a command ended. `text` is the error text that Go would print. `exitCode` lets the caller exit with the same status as the command.
 */
export type CommandOutcome =
  | { readonly kind: "success" }
  | { readonly kind: "failed"; readonly text: string; readonly exitCode: number }
  | { readonly kind: "notStarted"; readonly text: string };

/**
 * Runs a command with `env` as its entire environment. The command inherits stdout and stderr, and its stdin is either empty or inherited.
 * Arguments and environment values may contain arbitrary bytes.
 */
export async function runCommand(
  command: readonly string[],
  env: NodeJS.ProcessEnv,
  stdin: "ignore" | "inherit" = "ignore",
): Promise<CommandOutcome> {
  return await startCommand(command, env, { stdin, detached: false }).ended;
}

export type CommandStdin = "ignore" | "inherit" | AsyncIterable<Buffer>;

/** Like `runCommand`, but also returns the process ID. With `detached`, the command gets its own session and process group. */
export function startCommand(
  command: readonly string[],
  env: NodeJS.ProcessEnv,
  { stdin, detached }: { stdin: CommandStdin; detached: boolean },
): { pid: number | undefined; ended: Promise<CommandOutcome> } {
  const [program = ""] = command;
  const [executable = "", ...args] =
    isValidUtf8(command) && isValidUtf8(Object.values(env)) ? command : viaShell(command, env);
  const input = typeof stdin === "string" ? stdin : "pipe";
  const child = spawn(executable, args, { env, detached, stdio: [input, "inherit", "inherit"] });
  // A command need not read all of its input.
  if (child.stdin) pipeline(stdin, child.stdin, () => {});
  const ended = new Promise<CommandOutcome>((resolve) => {
    child.once("error", (error) => resolve({ kind: "notStarted", text: startFailure(program, error) }));
    child.once("close", (code, signal) => resolve(toOutcome(code, signal)));
  });
  return { pid: child.pid, ended };
}

function isValidUtf8(words: readonly (string | undefined)[]): boolean {
  return words.every((word = "") => byteTextToBytes(word).length === Buffer.byteLength(word));
}

/**
 * Wraps the command in a shell script, because Node can pass only valid UTF-8 to a process. The script rebuilds the raw bytes of the
 * arguments and environment values, then execs the command.
 */
function viaShell(command: readonly string[], env: NodeJS.ProcessEnv): readonly string[] {
  const variables = Object.entries(env).filter(([name, value]) => /^[a-z_]\w*$/i.test(name) && !isValidUtf8([value]));
  const script = [
    ...variables.map(([name, value = ""]) => `${shellWord(value)}; ${name}=\${${shellVariable}%.}; export ${name}`),
    ...command.map((text) => `${shellWord(text)}; set -- "$@" "\${${shellVariable}%.}"`),
    `unset ${shellVariable}`,
    'exec "$@"',
  ];
  return ["/bin/sh", "-c", script.join("\n")];
}

/** The shell variable in which the script builds each word. Its name is chosen not to collide with a variable that the command uses. */
const shellVariable = "litectl_word";

/**
 * Returns a script line that sets `shellVariable` to `text` followed by a dot. The dot stops the shell from stripping trailing line feeds.
 */
function shellWord(text: string): string {
  const escapes = Array.from(byteTextToBytes(text), (byte) => `\\0${byte.toString(8).padStart(3, "0")}`);
  return `${shellVariable}=$(printf %b '${escapes.join("")}.')`;
}

function toOutcome(code: number | null, signal: NodeJS.Signals | null): CommandOutcome {
  if (code === 0) return { kind: "success" };
  if (code !== null) return { kind: "failed", text: `exit status ${code}`, exitCode: code };
  const word = signal === null ? "unknown" : (signalWords[signal] ?? signal);
  return { kind: "failed", text: `signal: ${word}`, exitCode: 255 };
}

const signalWords: Partial<Record<NodeJS.Signals, string>> = {
  SIGABRT: "aborted",
  SIGHUP: "hangup",
  SIGINT: "interrupt",
  SIGKILL: "killed",
  SIGPIPE: "broken pipe",
  SIGQUIT: "quit",
  SIGSEGV: "segmentation fault",
  SIGTERM: "terminated",
};

/**
 * Returns Go's error text for a program that cannot be started. The text differs for a name without a slash, which is looked up in PATH.
 */
function startFailure(program: string, error: Error): string {
  return program.includes("/")
    ? `fork/exec ${program}: ${systemErrorMessage(error)}`
    : `exec: "${program}": executable file not found in $PATH`;
}
