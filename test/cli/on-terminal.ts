/** Runs a program on a pseudo-terminal, types input, and reports the terminal's final state. Uses Python, because Node has no PTY API. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { python } from "../support/programs.js";
import { writeStdin } from "../support/write-stdin.js";

const run = promisify(execFile);

/**
 * Text to wait for in the output, and the text to type then. A signal name sends that signal. "HANGUP" closes the terminal once
 * the program has read its input.
 */
export type Typing = readonly [shown: string, typed: string];

export interface TerminalRun {
  /** The exit code as a shell reports it: 128 plus the signal number if the program was killed. */
  readonly exitCode: number;
  /** The terminal output, including echo, with newlines as the program wrote them. See {@link withoutSlowConnectionNotice}. */
  readonly output: string;
  /** Whether echo, line mode and signal keys are enabled at the end. */
  readonly isSane: boolean;
}

interface TerminalOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly typings?: readonly Typing[];
  readonly timeoutMs?: number;
}

/** The state of a program that did not exit in time. */
interface Timeout {
  /** The texts that the remaining typings wait for. */
  readonly expected: readonly string[];
  /** Each thread's name, its state, and the kernel function in which it waits. Only on Linux. */
  readonly threads: readonly string[];
}

const script = `
import fcntl, glob, json, os, pty, select, signal, sys, termios, time
plan = json.load(sys.stdin)
master, slave = pty.openpty()
# By default, Ctrl-C discards the output that has not been read yet, so the result would depend on timing.
modes = termios.tcgetattr(slave); modes[3] |= termios.NOFLSH; termios.tcsetattr(slave, termios.TCSANOW, modes)
pid = os.fork()
if pid == 0:
    os.setsid(); os.close(master)
    fcntl.ioctl(slave, termios.TIOCSCTTY, 0)
    for fd in (0, 1, 2): os.dup2(slave, fd)
    os.execvpe(plan["argv"][0], plan["argv"], plan["env"])
# The wall clock can jump, for example when a virtual machine resumes.
end = time.monotonic() + plan["timeoutMs"] / 1000
output, seen, typings, status = b"", 0, plan["typings"], None
while time.monotonic() < end:
    if select.select([master], [], [], 0.02)[0]:
        output += os.read(master, 65536)
    elif status is not None: break
    if typings and typings[0][0].encode() in output[seen:]:
        seen = len(output); typed = typings.pop(0)[1]
        if typed in ("SIGINT", "SIGTERM", "SIGHUP"): os.kill(pid, getattr(signal, typed))
        elif typed == "HANGUP":
            while any(fcntl.ioctl(slave, termios.FIONREAD, bytes(4))) and time.monotonic() < end: time.sleep(0.01)
            os.close(master); master, slave = pty.openpty()
        else: os.write(master, typed.encode())
    if status is None:
        done, code = os.waitpid(pid, os.WNOHANG)
        if done: status = code
def describe(thread):
    try:
        name, state = open(thread + "/stat").read().split("(", 1)[1].rsplit(") ", 1)
        return " ".join([name, state[0], open(thread + "/wchan").read()])
    except OSError as error: return error.strerror
timeout = None
if status is None:
    timeout = {"expected": [shown for shown, _ in typings], "threads": [describe(path) for path in glob.glob(f"/proc/{pid}/task/*")]}
    os.kill(pid, 9); _, status = os.waitpid(pid, 0)
local = termios.tcgetattr(slave)[3]
code = os.WEXITSTATUS(status) if os.WIFEXITED(status) else 128 + os.WTERMSIG(status)
print(json.dumps({"exitCode": code, "isSane": bool(local & termios.ECHO and local & termios.ICANON and local & termios.ISIG),
  "output": output.replace(b"\\r\\n", b"\\n").decode("latin-1"), "timeout": timeout}))
`;

/**
 * Removes the notice that any command prints if it takes a second to connect. On Node 20, a TLS connection needs about 200 ms of CPU time,
 * so a few busy processes are enough to cause it. Notices of failed connections remain.
 */
export function withoutSlowConnectionNotice(output: string): string {
  return output.replace(/waiting for [^\r\n]*: no response yet\p{Cc}\[K\n/gu, "");
}

/** Resolves when the program exits. On timeout, kills the program and rejects with an error that shows how far it got. */
export async function onTerminal(
  argv: readonly string[],
  { env = {}, typings = [], timeoutMs = 60_000 }: TerminalOptions = {},
): Promise<TerminalRun> {
  const running = run(python(), ["-S", "-c", script], { timeout: timeoutMs + 30_000 });
  const all = { PATH: process.env["PATH"], TERM: "xterm", LANG: "C.UTF-8", ...env };
  writeStdin(running.child, JSON.stringify({ argv, env: all, typings, timeoutMs }));
  const { timeout, ...ended } = JSON.parse((await running).stdout) as TerminalRun & { timeout: Timeout | null };
  if (timeout === null) return { ...ended, output: withoutSlowConnectionNotice(ended.output) };
  const lines = [
    `${argv.join(" ")} did not exit within ${timeoutMs / 1_000} s`,
    `still expected: ${JSON.stringify(timeout.expected)}`,
    `last output: ${JSON.stringify(ended.output.slice(-500))}`,
    `threads: ${timeout.threads.join(", ")}`,
  ];
  throw new Error(lines.join("\n"));
}
