/** Warnings that an application must see even if it has not given the client a logger. */
import { globalSingleton } from "./global-singleton.js";
import { logCallback } from "./option-names.js";

type WarningLog = (entry: { readonly level: "warn"; readonly message: string }) => void;

/** The default logger, which discards all entries. */
export const silent = globalSingleton("silentLog", () => (): void => {});

/** Logs the message, or emits a process warning if there is no logger. */
export function warn(
  log: WarningLog | undefined,
  message: string,
  options: { readonly code: string; readonly type?: string },
): void {
  if (log === undefined || log === silent) process.emitWarning(message, options);
  else log({ level: "warn", message });
}

/** Whether a long-running part of the SDK waits after this error. An operator can clear an alarm, although a single call fails with it. */
export function isTemporary({ code, retryable }: { readonly code: string; readonly retryable: boolean }): boolean {
  return retryable || code === "NoSpace" || code === "Corrupt";
}

/** A long-running part reports an alarm at once, and any other wait that lasts longer than this. */
export const silentMsMax = 5_000;
const waitReportMs = 30_000;

/** Returns a function that reports a wait for the cluster, at most every 30 s. */
export function waitReporter(report: (error: Error) => void): (cause?: Error) => void {
  let reportedMs = Number.NEGATIVE_INFINITY;
  return (cause) => {
    if (performance.now() - reportedMs < waitReportMs) return;
    reportedMs = performance.now();
    report(new Error(`waiting for the cluster: ${cause?.message ?? "no response"}`, { cause }));
  };
}

/** Like {@link waitReporter}, for a part that has no `onError` option. */
export function waitWarner(client: object, what: string): (cause?: Error) => void {
  const log = Reflect.get(client, logCallback) as WarningLog | undefined;
  return waitReporter(({ message }) => warn(log, `${what}: ${message}`, { code: "LITECD_WORK" }));
}
