/** Adds one job per period. Every replica runs this loop, and one transaction adds the job and moves the schedule's time forward. */
import { getViewInternals } from "../../../base/client-internals.js";
import { type Bytes, cmp, isEtcdError, op, utf8 } from "../../index.js";
import { errorReporter, pauseAfterErrorMs } from "../report-error.js";
import { WaitScope } from "../wait-scope.js";
import { sleepUntil } from "./delays.js";
import { type QueueStore, requestMsMax } from "./store.js";
import type { ScheduleOptions } from "./types.js";

export interface Schedule {
  readonly name: string;
  /** Returns the first time after the given one, or undefined if there is none. */
  readonly next: (afterMs: number) => number | undefined;
  readonly encode: (time: Date) => Promise<Bytes>;
}

/** A stored time that is further ahead is reported, because no job is added until then. */
const skewMsMax = 60_000;

export async function runSchedule(
  store: QueueStore,
  schedule: Schedule,
  { signal, onError }: ScheduleOptions,
): Promise<void> {
  const what = `schedule ${schedule.name} of queue ${store.name}`;
  const report = errorReporter(store.kv, what, onError);
  const scope = new WaitScope(what, { signal }, report);
  const { closing } = getViewInternals(store.kv);
  if (closing !== undefined) scope.abortOn(closing);
  try {
    while (await addNext(store, schedule, scope, report));
  } catch (error) {
    if (!scope.signal.aborted && !isEtcdError(error, "ClientClosed")) throw error;
  } finally {
    scope.dispose();
  }
}

/** Returns false if the schedule has no further time. */
async function addNext(
  store: QueueStore,
  { name, next, encode }: Schedule,
  scope: WaitScope,
  report: (error: unknown) => void,
): Promise<boolean> {
  const key = store.key("schedule", name);
  const stored = await scope.callWithRetry((call) => store.kv.get(key, call));
  const advance = async (timeMs: number, job?: { readonly id: string; readonly data: Bytes }): Promise<true> => {
    await scope.callWithRetry(async ({ signal }) => {
      const call = { signal, timeoutMs: requestMsMax };
      const adding = job && op.txn(store.insertion(store.newTicket(await store.readRevision(call), job.id), job.data));
      const then = [op.put(key, new Date(timeMs).toISOString()), ...(adding === undefined ? [] : [adding])];
      await store.kv.txn({ if: [cmp.modRevision(key).equal(stored?.modRevision ?? 0n)], then }, call);
    });
    return true;
  };
  // With its start on record, a schedule misses no first run during a deploy.
  if (stored === undefined) return await advance(Date.now());
  const lastMs = Date.parse(utf8.decode(stored.value));
  if (Number.isNaN(lastMs)) throw new Error(`${key} holds no time: delete that key`);
  if (lastMs > Date.now() + skewMsMax)
    report(
      new Error(
        `${key} is ahead of this machine's clock, so no job is added before ${new Date(lastMs).toISOString()}: correct the clocks, and delete that key if it is wrong`,
      ),
    );
  const dueMs = next(lastMs);
  if (dueMs === undefined) return false;
  // Reading the key again takes up a reset, and a change of what `next` returns.
  const wakeMs = Math.min(dueMs, Date.now() + skewMsMax);
  await sleepUntil(wakeMs, scope.signal);
  if (wakeMs < dueMs || scope.signal.aborted) return true;
  const time = new Date(dueMs);
  const data = await encode(time).catch((error: unknown) => void report(error));
  if (data === undefined) return await scope.sleep(pauseAfterErrorMs).then(() => true);
  // This job also stands for the later periods that were missed.
  const nowMs = Date.now();
  return await advance((next(dueMs) ?? Infinity) <= nowMs ? nowMs : dueMs, {
    id: `${name}@${time.toISOString()}`,
    data,
  });
}
