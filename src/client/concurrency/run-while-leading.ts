/** The loop around `campaign` that a service with one leader needs. */
import { linkSignals, onAbort, sleep } from "../../base/async/abort.js";
import { after, type Timer } from "../../base/async/timers.js";
import { optionNames } from "../../base/option-names.js";
import { isEtcdError, type Kv } from "../index.js";
import { campaignIn } from "./election.js";
import { abandonLease, cleanupMs } from "./lease-session.js";
import { errorReporter, pauseAfterErrorMs } from "./report-error.js";
import type { Leadership, Name } from "./types.js";
import { keyToString, textView } from "./wait-scope.js";

/** Options of `runWhileLeading`. */
export interface LeadOptions {
  /** The value that observers of the election see, such as this process's address. Default: empty. */
  readonly value?: string | undefined;
  /** Session TTL, in seconds. If this process dies, the next candidate leads after this time. Default: 10. */
  readonly ttl?: number | undefined;
  /** Stops the campaign and the work. */
  readonly signal?: AbortSignal | undefined;
  /** Called if `work` fails or ignores its signal for a whole TTL, and while the campaign waits for the cluster. By default, the error is logged or becomes a process warning. */
  readonly onError?: ((error: Error) => void) | undefined;
}

const known = optionNames<LeadOptions>()("runWhileLeading()", ["value", "ttl", "signal", "onError"]);

/**
 * Campaigns, calls `work` once elected, and campaigns again after a loss. The signal of `work` aborts when the leadership is lost or the
 * loop is stopped. Unless the process is suspended, that happens before the lease can expire. Two calls of `work` never overlap.
 *
 * If `work` returns, this process remains the leader. If it throws, this process resigns, and campaigns again after a second.
 *
 * Resolves once `options.signal` has aborted or the client was closed, and `work` has ended. Rejects if the server refuses the campaign.
 */
export async function runWhileLeading(
  client: Kv<unknown>,
  election: Name,
  work: (leadership: Leadership, signal: AbortSignal) => unknown,
  options: LeadOptions = {},
): Promise<void> {
  known.check(options);
  if (typeof work !== "function") throw new TypeError("runWhileLeading() takes a function as its third argument");
  const { value = "", ttl, signal: stop } = options;
  const report = errorReporter(client, `leading ${keyToString(election)}`, options.onError);
  const isStopped = (): boolean => stop?.aborted === true;
  while (!isStopped()) {
    let leadership: Leadership;
    try {
      leadership = await campaignIn(textView(client), election, value, { ttl, signal: stop, report });
    } catch (error) {
      if (isStopped() || isEtcdError(error, "ClientClosed")) return;
      if (!isEtcdError(error, "LockLost") && !isEtcdError(error, "LeaseLost")) throw error;
      await sleep(pauseAfterErrorMs, stop);
      continue;
    }
    const hasFailed = await lead(leadership, work, { stop, report });
    await abandonLease(client, leadership.lease);
    // The key is gone or will expire, so this only has to stop its watch.
    await leadership.release({ timeoutMs: cleanupMs }).catch(() => {});
    if (hasFailed) await sleep(pauseAfterErrorMs, stop);
  }
}

/** Resolves with true if `work` failed, and with false once it has ended and its signal has aborted. */
async function lead(
  leadership: Leadership,
  work: Parameters<typeof runWhileLeading>[2],
  { stop, report }: { readonly stop: AbortSignal | undefined; readonly report: (error: unknown) => void },
): Promise<boolean> {
  const link = linkSignals(leadership.signal, stop);
  let overdue: Timer | undefined;
  const ended = new Promise<void>((resolve) => {
    onAbort(link.signal, () => {
      overdue = after(leadership.lease.ttl * 1000, () =>
        report(new Error("the work is still running, although its signal has aborted")),
      );
      resolve();
    });
  });
  try {
    if (!link.signal.aborted) await work(leadership, link.signal);
    await ended;
    return false;
  } catch (error) {
    // After an abort, the error is usually that of an aborted call.
    if (!link.signal.aborted) report(error);
    return !link.signal.aborted;
  } finally {
    link.dispose();
    overdue?.cancel();
  }
}
