/** Ends a test process that is stuck in a loop. vitest's timeouts need the event loop, so the run would never end. */
import { Worker } from "node:worker_threads";

const checkEveryMs = 1000;

// It counts CPU time, so that a busy machine, a debugger or a synchronous child process does not trigger it.
const watcher = `
  const { parentPort, workerData: { beats, limitSeconds } } = require("node:worker_threads");
  let seen, since, file;
  parentPort.on("message", (next) => (file = next));
  setInterval(() => {
    const { user, system } = process.cpuUsage();
    const seconds = (user + system) / 1e6;
    const count = Atomics.load(beats, 0);
    if (count !== seen) [seen, since] = [count, seconds];
    if (seconds - since < limitSeconds) return;
    require("node:fs").writeSync(2, file + " blocked the event loop for " + limitSeconds + " s of CPU time\\n");
    process.kill(process.pid, "SIGKILL");
  }, ${checkEveryMs});`;

let thread: Worker | undefined;

/**
 * Kills this process, and names the file on stderr, if the event loop does not run for `limitSeconds` of CPU time. Later calls change only
 * the file.
 */
export function killIfBlocked(file: string, limitSeconds: number): void {
  if (thread === undefined) {
    const beats = new Int32Array(new SharedArrayBuffer(4));
    thread = new Worker(watcher, { eval: true, execArgv: [], workerData: { beats, limitSeconds } });
    thread.unref();
    setInterval(() => Atomics.add(beats, 0, 1), checkEveryMs / 2).unref();
  }
  thread.postMessage(file, []);
}
