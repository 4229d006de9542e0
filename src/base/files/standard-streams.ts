/** Undoes two effects of the JavaScript runtime that a shell script does not expect of a program. */
import { closeSync, constants, fstatSync, openSync } from "node:fs";
import { isatty } from "node:tty";
import { isSystemError } from "../go/system-errors.js";

/** Call it before `process.stdout` or `process.stderr` is first used. */
export function prepareStandardStreams(): void {
  // Node discards the disposition that `nohup` has set.
  if (![0, 1, 2].some((fd) => isatty(fd))) process.on("SIGHUP", () => undefined);
  if (process.platform === "linux") for (const fd of [1, 2]) reopenPipe(fd);
}

const open = (from: number): number => openSync(`/proc/self/fd/${from}`, constants.O_WRONLY | constants.O_NONBLOCK);

/**
 * The runtime makes a pipe non-blocking. That flag is shared with the other programs of a script, whose writes would then fail whenever the
 * pipe is full. A pipe that is opened again has flags of its own.
 */
function reopenPipe(fd: number): void {
  if (!fstatSync(fd).isFIFO()) return;
  let spare: number;
  try {
    spare = open(fd);
  } catch (error) {
    if (isSystemError(error)) return; // there is no /proc, or the pipe belongs to another user or has no reader
    throw error;
  }
  closeSync(fd);
  open(spare); // takes the lowest free descriptor
  closeSync(spare);
}
