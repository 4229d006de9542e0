/** Error reporting for the loops that keep running after an error: `runWhileLeading` and the workers of a queue. */
import { toError } from "../../base/error-values.js";
import { logCallback } from "../../base/option-names.js";
import { warn } from "../../base/warnings.js";
import type { LogEntry } from "../index.js";

export const pauseAfterErrorMs = 1_000;

/** Returns a function that never throws. An error that `onError` throws is an uncaught exception. */
export function errorReporter(
  client: object,
  what: string,
  onError: ((error: Error) => void) | undefined,
): (error: unknown) => void {
  if (onError !== undefined && typeof onError !== "function") throw new TypeError("onError must be a function");
  const log = Reflect.get(client, logCallback) as ((entry: LogEntry) => void) | undefined;
  const report = onError ?? (({ message }: Error): void => warn(log, `${what}: ${message}`, { code: "LITECD_WORK" }));
  return (error) => queueMicrotask(() => report(toError(error)));
}
