/** Runs the command of `lock`: passes on stdin and signals, and stops the command before another client can get the lock. */
import { closeSync, constants, existsSync, openSync } from "node:fs";
import { resolve } from "node:path";
import { isatty } from "node:tty";
import { onAbort } from "../../base/async/abort.js";
import { virtualProcess } from "../../base/command-process.js";
import { signalSource } from "../../base/signals.js";
import type { Held } from "../../client/concurrency/types.js";
import { ExitCode, Failure } from "../failure.js";
import { type CommandOutcome, type CommandStdin, startCommand } from "../terminal/run-command.js";
import { hasTerminal, standardInput } from "../terminal/streams.js";
import { sendSignal, startWatchdog, statOf, trackProcesses } from "./command-processes.js";

/** Time until SIGKILL for processes that outlive an interrupted command, and for a command whose lock is already gone. */
const graceMs = { leftovers: 3_000, lost: 1_000 };
/** A process that survives this many rounds of SIGKILL belongs to another user, or is blocked in the kernel. */
const killsMax = 20;

function hasControllingTerminal(): boolean {
  try {
    closeSync(openSync("/dev/tty", constants.O_RDONLY | constants.O_NONBLOCK));
    return true;
  } catch {
    return false;
  }
}

/** Makes the command ignore SIGHUP, because Node does not pass on ignored signals. A missing program keeps its usual error. */
function ignoringHangUp(command: readonly string[], { PATH = "" }: NodeJS.ProcessEnv): readonly string[] {
  const exists = (name = ""): boolean =>
    (name.includes("/") ? [""] : PATH.split(":")).some((directory) => existsSync(resolve(directory, name)));
  if (!exists(command[0])) return command;
  // Linux's sh may drop variables with unusual names, and the nohup of macOS needs a console.
  const hasNohup = process.platform === "linux" && exists("nohup");
  return [...(hasNohup ? ["nohup"] : ["/bin/sh", "-c", 'trap "" HUP; exec "$@"', "sh"]), ...command];
}

function commandStdin(): CommandStdin {
  const shell = virtualProcess();
  // The stdin of a `litectl shell` script is the rest of the script.
  if (shell !== undefined && shell.input === undefined) return "ignore";
  // Reading a password from a pipe or a file also consumes some of the bytes after it.
  return standardInput.isOpen && !isatty(0) ? standardInput.chunks() : "inherit";
}

/** Resolves when the command has ended. Throws Failure if the command had to be stopped. */
export async function runWhileHeld(
  held: Held,
  command: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<CommandOutcome> {
  const marker = `LOCKED_BY_LITECTL_${held.lease.id.toString(16)}`;
  // Node can create a process group only with a new session, in which the command could not use the terminal.
  const sharesTerminal = hasControllingTerminal();
  const detached = !sharesTerminal && process.platform !== "win32";
  let forward: ((name: NodeJS.Signals) => void) | undefined;
  const listener = (name: NodeJS.Signals): void => forward?.(name);
  const names = ["SIGINT", "SIGTERM", "SIGQUIT", "SIGUSR1", "SIGUSR2", ...(hasTerminal ? ["SIGHUP"] : [])];
  // The listeners and the watchdog come first, so that the command never runs without them.
  for (const name of names) signalSource().on(name, listener);
  const setWatchdog = startWatchdog(marker);
  try {
    // Under nohup, a closing terminal sends SIGHUP to the whole process group.
    const words = sharesTerminal && !hasTerminal ? ignoringHangUp(command, env) : command;
    const { pid, ended } = startCommand(words, { ...env, [marker]: "1" }, { stdin: commandStdin(), detached });
    if (pid === undefined) return await ended;
    const root = detached ? -pid : pid;
    const list = trackProcesses(root, marker);
    const running: Running = {
      ended,
      list,
      isInterrupted: false,
      signalAll: (name) => list().forEach((each) => void sendSignal(each, name)),
      setWatchdog: (seconds) => setWatchdog(seconds, root),
    };
    forward = (name) => {
      if (name.startsWith("SIGUSR")) return void sendSignal(pid, name);
      running.isInterrupted = true;
      const { 2: group, 5: foreground } = statOf("self");
      // The terminal has already sent Ctrl-C and Ctrl-\ to the command, and many programs skip their cleanup on a second one.
      const isTyped = !detached && group === foreground && (name === "SIGINT" || name === "SIGQUIT");
      if (!isTyped) running.signalAll(name);
    };
    return await supervise(held, running);
  } finally {
    setWatchdog("off");
    for (const name of names) signalSource().off(name, listener);
  }
}

interface Running {
  readonly ended: Promise<CommandOutcome>;
  readonly list: () => number[];
  readonly signalAll: (name: NodeJS.Signals) => void;
  readonly setWatchdog: (seconds: number) => void;
  isInterrupted: boolean;
}

/** Waits for the command. Sends SIGTERM and then SIGKILL if the lock is lost or the lease is about to expire. */
async function supervise(held: Held, running: Running): Promise<CommandOutcome> {
  const { ended, list, signalAll, setWatchdog } = running;
  // Both margins count back from the earliest time at which the lease can expire. They leave most of the TTL for a leader election.
  const termMarginMs = Math.min(held.lease.ttl * 200, 10_000);
  const killMarginMs = Math.min(termMarginMs / 4, 1_000);
  let [expiryMs, killMs, kills] = [0, Number.POSITIVE_INFINITY, 0];
  let outcome: CommandOutcome | undefined;
  let loss: string | undefined;
  let wake: (() => void) | undefined;
  void ended.then((result) => {
    outcome = result;
    wake?.();
  });
  onAbort(held.signal, () => wake?.());
  for (;;) {
    const nowMs = performance.now();
    const { remainingMs } = held.lease;
    if (loss === undefined && remainingMs > 0 && nowMs + remainingMs > expiryMs + killMarginMs) {
      expiryMs = nowMs + remainingMs;
      setWatchdog(Math.max(0, Math.floor(remainingMs - killMarginMs)) / 1000);
    }
    if (loss === undefined && (held.signal.aborted || nowMs >= expiryMs - termMarginMs)) {
      loss = held.signal.aborted ? "the lock was lost" : "the lock's lease could not be renewed in time";
      killMs = Math.min(killMs, expiryMs - killMarginMs, held.signal.aborted ? nowMs + graceMs.lost : expiryMs);
      if (nowMs < killMs) signalAll("SIGTERM");
    }
    if (outcome !== undefined && loss === undefined) {
      // A command that ends by itself may leave a daemon behind on purpose.
      if (!running.isInterrupted || list().length === 0) return outcome;
      killMs = Math.min(killMs, nowMs + graceMs.leftovers);
    }
    if (loss !== undefined && outcome !== undefined && list().length === 0)
      throw new Failure(ExitCode.Error, `${loss}, so the command was stopped and may not have finished`);
    if (nowMs >= killMs) signalAll("SIGKILL");
    if (nowMs >= killMs && ++kills > killsMax)
      throw new Failure(
        ExitCode.Error,
        `${loss ?? "interrupted"}, and these processes could not be killed: ${list().join(" ")}`,
      );
    await new Promise<void>((next) => {
      wake = next;
      setTimeout(next, killMarginMs / 4);
    });
  }
}
