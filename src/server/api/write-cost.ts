/** Measures how much stored data a write processes, before the write is proposed. */
import type { TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { linkSignals } from "../../base/abort.js";
import { deadline, orAborted } from "../../base/cancellation.js";
import type { Mutex } from "../../base/mutex.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Caller } from "../state/auth-types.js";
import { costMin, mayBeExpensive } from "../state/txn-cost.js";
import { hasManyScans } from "../state/txn-scans.js";
import type { ApiDependencies } from "./dependencies.js";
import { type ReadCall, runOnWorkerIfLong, type SlicedReadDependencies } from "./local-reads.js";

/** A member with more unapplied entries than this has a backlog. */
const backlogEntriesMin = 500;

/** The time limit for measuring one write, including the waits for other writes and for the range thread. */
const measureMsMax = 5000;

/** During a long read, the main thread checks transactions up to this cost, so that they do not wait for the range thread. */
const busyInlineCostMax = 0.3;

/** Measurements have a `workerMutex` of their own, so that a write does not wait for a queue of long reads. */
export interface MeasureDependencies extends SlicedReadDependencies {
  readonly longReads: Pick<Mutex, "isTaken">;
}

interface WriteCall extends ReadCall {
  readonly deps: MeasureDependencies;
  readonly request: TxnRequest;
  /** True until a transaction with many scans has been checked against the scan limits. */
  needsCheck: boolean;
}

function hasBacklog({ replica }: ApiDependencies): boolean {
  const { committedIndex, appliedIndex } = replica.status();
  return committedIndex - appliedIndex > backlogEntriesMin;
}

export function needsMeasuring(deps: ApiDependencies, request: TxnRequest): boolean {
  return mayBeExpensive(request, hasBacklog(deps));
}

/**
 * Returns the cost of a write. Rejects a transaction that scans too much, or could not be checked for that in time. Any other write that
 * is not measured in time gets the highest cost.
 */
export async function measureWrite(
  deps: MeasureDependencies,
  request: TxnRequest,
  context: CallContext,
  caller: Caller,
): Promise<number> {
  const { replica, readSlices, clock } = deps;
  const needsCheck = hasManyScans(request);
  // A member that lags would measure old data, and check old permissions.
  const hasNewerToken = caller.kind === "user" && caller.authRevision > replica.state.auth().revision;
  if (needsCheck || hasNewerToken) await replica.linearizableRead(context);
  const mustWait = readSlices.isUsedUp;
  const cost = mustWait ? undefined : measureIfCheap({ deps, request, context, caller, needsCheck });
  if (cost !== undefined) return cost;

  const timeout = deadline(clock, measureMsMax);
  const linked = linkSignals(context.signal, timeout.signal);
  const call = { deps, request, context: linked, caller, needsCheck };
  try {
    return await orAborted(mustWait ? measureInNextSlice(call) : measureExpensive(call), linked.signal);
  } catch (error) {
    if (error !== timeout.signal.reason) throw error;
    if (call.needsCheck) throw new WireError(status.TooManyRequests);
    return 1;
  } finally {
    timeout.cancel();
    linked.dispose();
  }
}

async function measureInNextSlice(call: WriteCall): Promise<number> {
  await call.deps.readSlices.next(call.context);
  return measureIfCheap(call) ?? measureExpensive(call);
}

/** Measures on the main thread. Returns undefined as soon as the write is known to be too expensive for that. */
function measureIfCheap({ deps, request, caller, needsCheck }: WriteCall): number | undefined {
  const { replica, readSlices, clock } = deps;
  const costMax = needsCheck && deps.longReads.isTaken ? busyInlineCostMax : costMin.expensive;
  const startedMs = clock.monotonicMs();
  try {
    const cost = replica.state.estimateCost(request, caller, costMax, hasBacklog(deps));
    if (cost >= costMax) return undefined;
    // A denied write is cheap too. It must not skip the check, because it could be permitted by the time it is applied.
    if (needsCheck) replica.state.assertScansFit(request, caller);
    return cost;
  } finally {
    readSlices.count(clock.monotonicMs() - startedMs);
  }
}

async function measureExpensive(call: WriteCall): Promise<number> {
  const { deps, request, caller } = call;
  if (call.needsCheck) {
    const checked = await runOnWorkerIfLong(call, { kind: "scans", request });
    if (checked === undefined) deps.replica.state.assertScansFit(request, caller);
    call.needsCheck = false;
  }
  // The exact cost only lets several writes share a window, which is not worth waiting for another client's read.
  if (deps.longReads.isTaken) return 1;
  const measured = await runOnWorkerIfLong(call, { kind: "cost", request });
  return measured?.cost ?? deps.replica.state.estimateCost(request, caller);
}
