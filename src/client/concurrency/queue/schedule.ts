/** Adds one job per period. Every replica runs this loop, and one transaction adds the job and moves the schedule's time forward. */
import { unlessAborted } from "../../../base/async/abort.js";
import { getViewInternals } from "../../../base/client-internals.js";
import { type Bytes, cmp, isEtcdError, json, op } from "../../index.js";
import { errorReporter, pauseAfterErrorMs } from "../report-error.js";
import { WaitScope } from "../wait-scope.js";
import { sleepUntil } from "./delays.js";
import { type QueueStore, requestMsMax, type ScheduleRecord } from "./store.js";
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
    const replica = { scope, report, idleMs: Date.now() };
    while (await addNext(store, schedule, replica));
  } catch (error) {
    if (!scope.signal.aborted && !isEtcdError(error, "ClientClosed")) throw error;
  } finally {
    scope.dispose();
  }
}

interface Replica {
  readonly scope: WaitScope;
  readonly report: (error: unknown) => void;
  /** When this replica started, or last found that no job was due. */
  idleMs: number;
}

/** Returns false if the schedule has no further time. */
async function addNext(store: QueueStore, { name, next, encode }: Schedule, replica: Replica): Promise<boolean> {
  const { scope, report } = replica;
  const key = store.key("schedule", name);
  const stored = await scope.callWithRetry((call) => store.kv.as(json<ScheduleRecord>()).get(key, call));
  const advance = async (timeMs: () => number, job?: { readonly id: string; readonly data: Bytes }): Promise<true> => {
    await scope.callWithRetry(async ({ signal }) => {
      const call = { signal, timeoutMs: requestMsMax };
      const adding = job && op.txn(store.insertion(store.newTicket(await store.readRevision(call), job.id), job.data));
      const untilMs = timeMs();
      const record = JSON.stringify({ until: toText(untilMs), next: toText(next(untilMs)) });
      const then = [op.put(key, record), ...(adding === undefined ? [] : [adding])];
      await store.kv.txn({ if: [cmp.modRevision(key).equal(stored?.modRevision ?? 0n)], then }, call);
    });
    return true;
  };
  // With its start on record, a schedule misses no first run during a deploy.
  if (stored === undefined) return await advance(Date.now);
  const { until, next: planned = "" } = stored.value;
  const lastMs = Date.parse(until);
  if (Number.isNaN(lastMs)) throw new Error(`${key} holds no time: delete that key`);
  if (lastMs > Date.now() + skewMsMax) {
    const advice = "correct the clocks, and delete that key if it is wrong";
    report(new Error(`${key} is ahead of this machine's clock, so no job is added before ${until}: ${advice}`));
  }
  // If the schedule was changed, its times before the change were not missed.
  const isChanged = toText(next(lastMs)) !== planned && !(Date.parse(planned) <= Date.now());
  const firstMs = next(isChanged ? Math.max(lastMs, replica.idleMs) : lastMs);
  if (firstMs === undefined) return false;
  // Reading the key again takes up a reset, and a change of what `next` returns.
  const wakeMs = Math.min(firstMs, Date.now() + skewMsMax);
  if (wakeMs < firstMs) replica.idleMs = Date.now();
  await sleepUntil(wakeMs, scope.signal);
  if (wakeMs < firstMs || scope.signal.aborted) return true;
  const dueMs = latestDue(next, firstMs);
  const data = await unlessAborted(encode(new Date(dueMs)).catch(report), scope.signal);
  if (data === undefined) return await scope.sleep(pauseAfterErrorMs).then(() => true);
  // The job also stands for the periods that pass while the cluster refuses it.
  return await advance(() => latestDue(next, dueMs), { id: `${name}@${toText(dueMs)}`, data });
}

/** Returns the last time that has passed, from `firstMs` on. It searches back from now, because millions of periods may have been missed. */
function latestDue(next: Schedule["next"], firstMs: number): number {
  const nowMs = Date.now();
  const dueAfter = (afterMs: number): number | undefined => {
    const timeMs = next(afterMs);
    return timeMs !== undefined && timeMs <= nowMs ? timeMs : undefined;
  };
  if (dueAfter(firstMs) === undefined) return firstMs;
  let timeMs: number | undefined;
  for (let spanMs = 1; timeMs === undefined; spanMs *= 2) timeMs = dueAfter(Math.max(firstMs, nowMs - spanMs));
  return latestDue(next, timeMs);
}

function toText(timeMs: number | undefined): string | undefined {
  return timeMs === undefined ? undefined : new Date(timeMs).toISOString();
}
