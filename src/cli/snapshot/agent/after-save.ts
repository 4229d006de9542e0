/** Runs the `--after-save` command of `snapshot agent`. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after } from "../../../base/async/timers.js";
import { isSystemError, systemErrorMessage } from "../../../base/go/system-errors.js";
import { snapshotFailure } from "../save-snapshot.js";

/** The command to run for each new snapshot, such as an upload. It is killed on timeout or when the agent stops. */
export interface AfterSave {
  /** A shell command, which gets the snapshot's path or URL as $1. */
  readonly command: string;
  readonly timeoutMs: number;
}

/** Grace period between SIGTERM and SIGKILL. */
const graceMs = 5_000;

/**
 * Runs the after-save command and returns its duration in ms. Rejects with Failure (exit code 5) if the command fails or times out. The
 * command's output goes to stderr, so that it does not mix with the events on stdout.
 */
export async function runAfterSave(file: string, plan: AfterSave, signal: AbortSignal): Promise<number> {
  const startedMs = performance.now();
  const child = spawn("/bin/sh", ["-c", plan.command, "sh", file], {
    stdio: ["ignore", 2, 2],
    detached: true, // start a process group, so that the command's children can be killed too
  });
  let isTimedOut = false;
  const end = (name: NodeJS.Signals): void => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, name);
    } catch (error) {
      if (!isSystemError(error) || error.code !== "ESRCH") throw error; // ESRCH: the whole group has exited
    }
  };
  const stop = (): void => {
    end("SIGTERM");
    kill ??= setTimeout(() => end("SIGKILL"), graceMs);
  };
  let kill: NodeJS.Timeout | undefined;
  const timer = after(plan.timeoutMs, () => {
    isTimedOut = true;
    stop();
  });
  signal.addEventListener("abort", stop, { once: true });
  try {
    const [code, endedBy] = (await once(child, "close")) as [number | null, NodeJS.Signals | null];
    if (isTimedOut) throw snapshotFailure(`the after-save command timed out after ${plan.timeoutMs / 1000} s`);
    if (code !== 0)
      throw snapshotFailure(`the after-save command failed with ${code === null ? endedBy : `exit code ${code}`}`);
    return performance.now() - startedMs;
  } catch (error) {
    throw error instanceof Error && "syscall" in error
      ? snapshotFailure(`failed to start the shell: ${systemErrorMessage(error)}`, error)
      : error;
  } finally {
    timer.cancel();
    clearTimeout(kill);
    if (kill !== undefined) end("SIGKILL"); // the shell's children may have outlived it
    signal.removeEventListener("abort", stop);
  }
}
