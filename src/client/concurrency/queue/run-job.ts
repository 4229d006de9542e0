/** Runs the handler for one claimed job, and decides what becomes of the job. */
import { linkSignals, onAbort } from "../../../base/async/abort.js";
import { after, type Timer } from "../../../base/async/timers.js";
import { errorMessage, isError } from "../../../base/error-values.js";
import { type Bytes, type Codec, isEtcdError, type Lease } from "../../index.js";
import { isLostToOutage } from "../lease-session.js";
import type { Attempt, Retention } from "./attempt.js";
import { takeSlot } from "./isolation.js";
import { type Job, NonRetryableError } from "./types.js";

export interface JobSettings<T> {
  readonly codec: Pick<Codec<T>, "decode">;
  readonly maxAttempts: number;
  readonly delaySeconds: (attempt: number) => number;
  readonly handler: (job: Job<T>) => unknown;
  readonly retention: Retention;
  readonly report: (error: unknown) => void;
  /** Aborts when the workers are stopped. */
  readonly stopped: AbortSignal;
  /** Aborts when the grace period after that is over. */
  readonly cancelled: AbortSignal;
}

const stallCheckMs = 250;
const overdueMs = 5_000;

/** If this resolves with the lease lost, the claim may still exist. */
export async function runJob<T>(
  settings: JobSettings<T>,
  attempt: Attempt,
  data: Bytes | undefined,
  lease: Lease,
): Promise<void> {
  const { maxAttempts, delaySeconds, report, stopped, cancelled } = settings;
  const { number, losses } = attempt;
  const job = `job ${JSON.stringify(attempt.id)}`;
  if (attempt.wasAlone && number > maxAttempts) {
    const error = new Error(`${job} is dead: its worker died or lost its lease while no other job was running`);
    report(error);
    return await attempt.bury(error, number - 1);
  }
  // A single loss is usually a deploy or a failed machine, and no reason to hold back the other jobs.
  const isSuspect = losses > 1 || (losses > 0 && number >= maxAttempts);
  if (isSuspect)
    report(new Error(`${job} runs alone in this process, because a worker died or lost its lease while it ran`));
  using slot = await takeSlot(isSuspect, stopped);
  if (slot === undefined || lease.signal.aborted) return await attempt.giveBack();
  if (slot.isAlone && !(await attempt.markAlone())) return;
  using stalls = watchEventLoop();
  const explain = (error: unknown): unknown => explainLoss(error, stalls.longestMs(), lease.ttl);
  try {
    await callHandler(settings, { attempt, data, lease, explain });
  } catch (thrown) {
    const isStalled = stalls.longestMs() > lease.ttl * 500;
    const isOutage = !isStalled && isLostToOutage({ lease, ownership: "own" });
    const isLost = lease.signal.aborted || (isEtcdError(thrown, "LockLost") && thrown.key === attempt.claimKey);
    if (cancelled.aborted && !isLost) return await attempt.giveBack();
    const cause = isLost ? explain(thrown) : thrown;
    const ending = isOutage ? "was interrupted by an outage, and does not count" : "failed";
    report(new Error(`attempt ${number} of ${job} ${ending}: ${errorMessage(cause)}`, { cause }));
    if (isOutage) return await attempt.giveBack();
    // Like the death of a worker, a blocked event loop may be the fault of another job.
    if (isLost) return;
    // The name also matches an error from another copy of this package.
    const isFinal = cause instanceof NonRetryableError || (isError(cause) && cause.name === "NonRetryableError");
    const isLast = isFinal || attempt.failures + 1 >= maxAttempts;
    await (isLast ? attempt.bury(cause, number) : attempt.retryLater(delaySeconds(number)));
  }
}

interface Run {
  readonly attempt: Attempt;
  readonly data: Bytes | undefined;
  readonly lease: Lease;
  readonly explain: (error: unknown) => unknown;
}

/** Resolves if the job was completed. */
async function callHandler<T>(settings: JobSettings<T>, { attempt, data, lease, explain }: Run): Promise<void> {
  const { codec, handler, retention, report, cancelled } = settings;
  if (data === undefined) throw new Error("the job's data was deleted");
  const link = linkSignals(lease.signal, cancelled);
  const state: { completing?: Promise<void>; isBusy: boolean; overdue?: Timer } = { isBusy: false };
  const complete: Job<T>["complete"] = (writes = { then: [] }) => {
    if (state.isBusy) return Promise.reject(new TypeError("job.complete() has already been called"));
    state.isBusy = true;
    state.completing = attempt.complete(writes, retention).catch((error: unknown) => {
      // After a false condition, the handler may try again.
      state.isBusy = false;
      throw isEtcdError(error, "LockLost") ? explain(error) : error;
    });
    state.completing.catch(() => {});
    return state.completing;
  };
  const unsubscribe = onAbort(cancelled, () => {
    const message = `job ${JSON.stringify(attempt.id)} delays the shutdown, although its signal has aborted`;
    state.overdue = after(overdueMs, () => report(new Error(message)));
  });
  try {
    const { id, number, fencingToken } = attempt;
    const guard = () => attempt.guard();
    await handler({
      id,
      data: codec.decode(data),
      attempt: number,
      fencingToken,
      signal: link.signal,
      guard,
      complete,
    });
    // The handler may have returned early because of the signal.
    if (state.completing === undefined) link.signal.throwIfAborted();
  } catch (error) {
    const [completion] = await Promise.allSettled(state.completing === undefined ? [] : [state.completing]);
    if (completion?.status !== "fulfilled") throw error;
    report(error);
  } finally {
    link.dispose();
    unsubscribe();
    state.overdue?.cancel();
  }
  // A handler that ignores the failure of `complete` must not complete the job without its writes.
  await (state.completing ?? complete());
}

/** Measures the longest time for which no timer could fire, and so no lease could be renewed. */
function watchEventLoop(): Disposable & { longestMs(): number } {
  let [tickMs, longestMs] = [performance.now(), 0];
  const measure = (): number => (longestMs = Math.max(longestMs, performance.now() - tickMs));
  const timer = setInterval(() => (measure(), (tickMs = performance.now())), stallCheckMs).unref();
  return { longestMs: measure, [Symbol.dispose]: () => clearInterval(timer) };
}

/** Adds the cause to the error of a lost claim, if the event loop was blocked for much of the TTL. */
function explainLoss(error: unknown, stallMs: number, ttl: number): unknown {
  if (stallMs <= ttl * 500) return error;
  const message = `the claim expired because the event loop was blocked, or the process suspended, for ${(stallMs / 1000).toFixed(1)} s: raise \`ttl\`, which is ${ttl} s, or move the work to a worker thread`;
  return isEtcdError(error, "LockLost") ? Object.assign(error, { message }) : new Error(message, { cause: error });
}
