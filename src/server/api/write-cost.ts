/** Measures how much stored data a write processes, before the write is proposed. */
import type { TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { linkSignals } from "../../base/abort.js";
import { deadline, orAborted } from "../../base/cancellation.js";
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

interface WriteCall extends ReadCall {
  readonly deps: SlicedReadDependencies;
  readonly request: TxnRequest;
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
  deps: SlicedReadDependencies,
  request: TxnRequest,
  context: CallContext,
  caller: Caller,
): Promise<number> {
  let needsCheck = hasManyScans(request);
  // A member that lags would measure old data, and check old permissions.
  if (needsCheck) await deps.replica.linearizableRead(context);
  const quick = needsCheck || deps.readSlices.isUsedUp ? undefined : quickCost({ deps, request, context, caller });
  if (quick !== undefined && quick < costMin.expensive) return quick;

  const timeout = deadline(deps.clock, measureMsMax);
  const linked = linkSignals(context.signal, timeout.signal);
  const { signal } = linked;
  const call = { deps, request, context: { signal }, caller };
  try {
    if (needsCheck) await orAborted(assertScansFit(call), signal);
    needsCheck = false;
    return await orAborted(quick === undefined ? costInNextSlice(call) : fullCost(call), signal);
  } catch (error) {
    if (error !== timeout.signal.reason) throw error;
    if (needsCheck) throw new WireError(status.TooManyRequests);
    return 1;
  } finally {
    timeout.cancel();
    linked.dispose();
  }
}

async function assertScansFit(call: WriteCall): Promise<void> {
  const { deps, request, caller } = call;
  const checked = await runOnWorkerIfLong(call, { kind: "scans", request });
  if (checked === undefined) deps.replica.state.assertScansFit(request, caller);
}

async function costInNextSlice(call: WriteCall): Promise<number> {
  const { readSlices } = call.deps;
  if (readSlices.isUsedUp) await readSlices.next(call.context);
  const cost = quickCost(call);
  return cost < costMin.expensive ? cost : fullCost(call);
}

/** Measures on the main thread, and stops once the write is known to be expensive. */
function quickCost({ deps, request, caller }: WriteCall): number {
  const { replica, readSlices, clock } = deps;
  const startedMs = clock.monotonicMs();
  const cost = replica.state.estimateCost(request, caller, costMin.expensive, hasBacklog(deps));
  readSlices.count(clock.monotonicMs() - startedMs);
  return cost;
}

async function fullCost(call: WriteCall): Promise<number> {
  const { deps, request, caller } = call;
  const measured = await runOnWorkerIfLong(call, { kind: "cost", request });
  return measured?.cost ?? deps.replica.state.estimateCost(request, caller);
}
