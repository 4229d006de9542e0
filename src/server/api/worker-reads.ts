/**
 * Runs long reads on the range worker thread, so that they do not block the event loop. Used for reads that cannot be split into chunks.
 */
import { status, WireError } from "../../../proto/status.js";
import { abortErrorOr } from "../../base/cancellation.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Caller } from "../state/auth-types.js";
import type { EncodedRead, ReadOutcome, WholeRead } from "../state/types.js";
import type { GuardedDependencies } from "./dependencies.js";

export interface LongReadDependencies extends GuardedDependencies {
  readonly workerReadQueue: ReadQueue;
}

export interface ReadCall<Dependencies extends LongReadDependencies = LongReadDependencies> {
  readonly deps: Dependencies;
  readonly context: CallContext;
  readonly caller: Caller;
}

/** Runs the read on the worker thread. Returns undefined if the read is short or there is no worker; the caller then reads inline. */
export async function readOnWorkerIfLong(
  { deps, context, caller }: ReadCall,
  read: WholeRead,
): Promise<EncodedRead | undefined> {
  const { replica, workerReadQueue, clock, onRead } = deps;
  const { readOnWorker } = replica.state;
  if (readOnWorker === undefined || !replica.state.isLongRead(read)) return undefined;
  return await workerReadQueue.run(async () => {
    if (context.signal.aborted) throw abortErrorOr(context.signal, status.Canceled);
    const startedMs = clock.monotonicMs();
    const outcome = await new Promise<ReadOutcome | undefined>((resolve) => readOnWorker(read, caller, resolve));
    if (outcome === undefined) return undefined;
    const result = outcome.kind === "read" ? outcome.result : undefined;
    const durationMs = clock.monotonicMs() - startedMs;
    if (read.kind === "txn") onRead?.({ ...read, result }, durationMs);
    else if ("request" in read) onRead?.({ kind: "range", request: read.request, result }, durationMs);
    if (outcome.kind === "refused") throw new WireError(outcome.status);
    return result;
  });
}

/** Runs long reads one at a time, because building many large responses at once could exhaust memory. */
export class ReadQueue {
  private last: Promise<unknown> = Promise.resolve();

  /** Runs `work` after all earlier work has finished. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    const result = this.last.then(work);
    // Drop the result. Otherwise a response of hundreds of megabytes could stay in memory until the next long read.
    this.last = result.then(ignore, ignore);
    return result;
  }
}

function ignore(): void {}
