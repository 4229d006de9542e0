/**
 * Runs one read of the local state, either inline (on the main thread) or on a worker thread, and reports its duration for metrics and
 * tracing. Used by ranges, read-only transactions, lease queries and the measuring of writes.
 */

import { WireError } from "../../../proto/status.js";
import { abortError } from "../../base/async/cancellation.js";
import type { Mutex } from "../../base/async/mutex.js";
import { invariant } from "../../base/invariant.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Caller } from "../state/auth/auth-types.js";
import type { EncodedRead, ReadOutcome, StateReader, WholeRead } from "../state/types.js";
import { callerOwner } from "./call-options.js";
import type { GuardedDependencies, ObservedRead } from "./dependencies.js";
import type { ReadSlices } from "./read-slices.js";

export interface LongReadDependencies extends GuardedDependencies {
  /** Runs a service's long reads one at a time, because building many large responses at once could exhaust memory. */
  readonly workerMutex: Mutex;
}

export interface SlicedReadDependencies extends LongReadDependencies {
  readonly readSlices: ReadSlices;
}

export interface ReadCall {
  readonly deps: LongReadDependencies;
  readonly context: Pick<CallContext, "signal" | "remote" | "metadata" | "account">;
  readonly caller: Caller;
}

/** Runs `work` inline. `describe` receives the result, or undefined if `work` throws. */
export function measureRead<T>(
  {
    deps: { clock, onRead, readSlices },
    context,
  }: Pick<ReadCall, "context"> & { readonly deps: SlicedReadDependencies },
  work: () => T,
  describe: (result: T | undefined) => ObservedRead,
): T {
  const startedMs = clock.monotonicMs();
  let result: T | undefined;
  try {
    result = work();
    return result;
  } finally {
    const durationMs = clock.monotonicMs() - startedMs;
    readSlices.count(durationMs);
    context.account?.addReadTime(durationMs);
    onRead?.(describe(result), durationMs);
  }
}

/** Whether the read would block the event loop, and the member has a range thread. */
export function needsWorker(state: StateReader, read: WholeRead): boolean {
  return state.readOnWorker !== undefined && state.isLongRead(read);
}

/** Returns undefined if the caller must read inline. */
export function runOnWorkerIfLong(call: ReadCall, read: WholeRead): Promise<EncodedRead | undefined> | undefined {
  return needsWorker(call.deps.replica.state, read) ? runOnWorker(call, read) : undefined;
}

/** Runs the read on a worker thread. Resolves with undefined if the thread is closed; the caller must then read inline. */
export function runOnWorker({ deps, context, caller }: ReadCall, read: WholeRead): Promise<EncodedRead | undefined> {
  const { replica, workerMutex, clock, onRead } = deps;
  const { readOnWorker } = replica.state;
  invariant(readOnWorker !== undefined, "a read on the range thread needs a reader that has one");
  const work = async (): Promise<EncodedRead | undefined> => {
    if (context.signal.aborted) throw abortError(context.signal);
    const startedMs = clock.monotonicMs();
    const outcome = await new Promise<ReadOutcome | undefined>((resolve) =>
      readOnWorker(read, caller, resolve, context.signal),
    );
    if (outcome === undefined) return undefined;
    const result = outcome.kind === "read" ? outcome.result : undefined;
    const durationMs = clock.monotonicMs() - startedMs;
    context.account?.addReadTime(durationMs);
    if (read.kind === "txn") onRead?.({ ...read, result }, durationMs);
    else if (read.kind === "range" || read.kind === "chunk")
      onRead?.({ kind: "range", request: read.request, result }, durationMs);
    if (outcome.kind === "refused")
      throw context.signal.aborted ? abortError(context.signal) : new WireError(outcome.status);
    return result;
  };
  return workerMutex.run(work, context.signal, callerOwner(context, caller));
}
