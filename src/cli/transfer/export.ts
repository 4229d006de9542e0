/** Writes the output of `export` to a file or a pipe. */

import type { Sink } from "../../admin/transfer/export.js";
import { writeAtomically } from "../../base/files/atomic-write.js";
import { fileName } from "../../base/files/file-names.js";
import { isSystemError, systemErrorMessage } from "../../base/go/system-errors.js";
import { aborted, abortOnInterrupt, reraiseSignal } from "../../base/signals.js";
import { ExitCode, Failure, quietFailure } from "../failure.js";

/**
 * Calls `work` and writes its output to `path`. A regular file appears only when it is complete, and a signal leaves no partial file
 * behind. A pipe receives lines as they are produced. Throws Failure (exit code 1) if the file cannot be written.
 */
export async function writeLines<T>(path: string, work: (sink: Sink) => Promise<T>): Promise<T> {
  let stop: AbortSignal | undefined;
  try {
    return await writeAtomically(fileName(path), ".part", async ({ tempPath, write }) => {
      if (tempPath === undefined) return work(write); // no temporary file to clean up on a signal
      stop = abortOnInterrupt();
      const outcome = await Promise.race([work(write).then((result) => ({ result })), aborted(stop)]);
      if (outcome === "interrupted") throw quietFailure(ExitCode.Interrupted);
      return outcome.result;
    });
  } catch (error) {
    if (stop?.aborted === true) reraiseSignal(stop);
    throw toFailure(error, path);
  }
}

/** Converts a system error to a Failure (exit code 1). Returns any other error unchanged. */
export function toFailure(error: unknown, given: string): unknown {
  if (!isSystemError(error)) return error;
  const { syscall, path = given, dest } = error;
  const where = dest === undefined ? path : `${path} to ${dest}`;
  return new Failure(ExitCode.Error, `${syscall} ${where}: ${systemErrorMessage(error)}`, { cause: error });
}
