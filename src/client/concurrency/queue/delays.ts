/** Makes delayed jobs available when this machine's clock reaches their time. Every call of `work` does so, and the first one wins. */
import { sleep } from "../../../base/async/abort.js";
import { cmp, isEtcdError, isHistoryGone, op } from "../../index.js";
import type { WaitScope } from "../wait-scope.js";
import { type QueueStore, requestMsMax } from "./store.js";

/** Timers do not follow the clock when it is set, or while the machine sleeps. */
const clockCheckMs = 1_000;
/** Workers wake at different times, so that few of them send the same transaction. */
const jitterMsMax = 100;

/** Resolves once the clock has reached the time, or the signal has aborted. */
export async function sleepUntil(timeMs: number, signal: AbortSignal): Promise<void> {
  while (Date.now() < timeMs && !signal.aborted) await sleep(Math.min(timeMs - Date.now(), clockCheckMs), signal);
}

/** Always rejects, at the latest when `scope` aborts. */
export async function releaseDelayedJobs(store: QueueStore, scope: WaitScope): Promise<never> {
  const { kv, delays } = store;
  for (let limit = 64; ; ) {
    const { kvs, header } = await scope.callWithRetry((call) => kv.list({ prefix: delays }, { ...call, limit }));
    const jobs = kvs.map(({ key, value }) => ({ key, value, ...store.parseDelayed(key) }));
    const then = jobs
      .filter(({ dueMs }) => dueMs <= Date.now())
      .map(({ key, value, ticket }) =>
        op.txn({ if: [cmp.exists(key)], then: [op.delete(key), store.enqueue(ticket, value)] }),
      );
    try {
      if (then.length === 0) await waitForNext(store, jobs[0], header.revision, scope);
      else await scope.callWithRetry((call) => kv.txn({ then }, { ...call, timeoutMs: requestMsMax }));
    } catch (error) {
      if (isEtcdError(error, "TooManyOps") && limit > 1) limit >>= 1;
      else if (!isHistoryGone(error) && !isEtcdError(error, "TimedOut")) throw error;
    }
  }
}

/** Waits until `first` is due, or an earlier job is added. */
async function waitForNext(
  { kv, delays }: QueueStore,
  first: { readonly key: string; readonly dueMs: number } | undefined,
  revision: bigint,
  scope: WaitScope,
): Promise<void> {
  const range = first === undefined ? { prefix: delays } : { from: delays, to: first.key };
  const ended = new AbortController();
  await using watch = kv.watch(range, { from: revision + 1n, only: "put", ...scope.watchOptions });
  if (first !== undefined) void sleepUntil(first.dueMs, ended.signal).then(() => watch.close());
  try {
    for await (const { events } of watch) if (events.length > 0) break;
  } finally {
    ended.abort();
  }
  await scope.sleep(Math.random() * jitterMsMax);
}
