/** Writes the output of `export` to a file or a pipe. */
import { fileName } from "../../base/file-names.js";
import { aborted, dieOf, interruption } from "../../base/signals.js";
import { isSystemError, systemText } from "../../base/system-errors.js";
import { writeWhole } from "../../base/whole-file.js";
import { ExitCode, Failure, quietFailure } from "../../explore/failure.js";
import type { Sink } from "../../explore/transfer/export.js";

/**
 * Writes everything that `work` passes to its sink. A file appears only when complete, and a signal leaves no partial file. A pipe receives
 * lines as they are produced. Throws Failure (1) if the file cannot be written.
 */
export async function writeLines<T>(path: string, work: (sink: Sink) => Promise<T>): Promise<T> {
  let stop: AbortSignal | undefined;
  try {
    return await writeWhole(fileName(path), ".part", async ({ part, write }) => {
      if (part === undefined) return work(write); // a signal can end the process, since there is nothing to clean up
      stop = interruption();
      const outcome = await Promise.race([work(write).then((result) => ({ result })), aborted(stop)]);
      if (outcome === "interrupted") throw quietFailure(ExitCode.Interrupted);
      return outcome.result;
    });
  } catch (error) {
    if (stop?.aborted === true) dieOf(stop);
    throw inWords(error, path);
  }
}

function inWords(error: unknown, given: string): unknown {
  if (!isSystemError(error)) return error;
  const { syscall, path = given, dest } = error;
  const where = dest === undefined ? path : `${path} to ${dest}`;
  return new Failure(ExitCode.Error, `${syscall} ${where}: ${systemText(error)}`, { cause: error });
}
