/** Measures how much stored data a write processes, before the write is proposed. */

import type { TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { linkSignals } from "../../base/async/abort.js";
import { deadline, orAborted } from "../../base/async/cancellation.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Caller } from "../state/auth/auth-types.js";
import { costMin, mayBeExpensive } from "../state/kv/txn-cost.js";
import { hasManyScans } from "../state/kv/txn-scans.js";
import type { ApiDependencies } from "./dependencies.js";
import { type ReadCall, runOnWorkerIfLong, type SlicedReadDependencies } from "./local-reads.js";

/** A member with more unapplied entries than this has a backlog. */
const backlogEntriesMin = 500;

/** The time limit for measuring one write, including the waits for other writes. */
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
  const { replica, readSlices, clock } = deps;
  const needsCheck = hasManyScans(request);
  // A member that lags would measure old data, and check old permissions.
  const hasNewerToken = caller.kind === "user" && caller.authRevision > replica.state.auth().revision;
  if (needsCheck || hasNewerToken) await replica.linearizableRead(context);
  const mustWait = readSlices.isUsedUp;
  const cost = mustWait ? undefined : measureIfCheap({ deps, request, context, caller });
  if (cost !== undefined) return cost;

  const timeout = deadline(clock, measureMsMax);
  const linked = linkSignals(context.signal, timeout.signal);
  const { remote, metadata, account } = context;
  const call = {
    deps,
    request,
    context: { signal: linked.signal, remote, metadata, account },
    caller,
  };
  try {
    return await orAborted(mustWait ? measureInNextSlice(call) : measureExpensive(call), linked.signal);
  } catch (error) {
    if (error !== timeout.signal.reason) throw error;
    if (needsCheck) throw new WireError(status.TooManyRequests);
    return 1;
  } finally {
    timeout.cancel();
    linked.dispose();
  }
}

async function measureInNextSlice(call: WriteCall): Promise<number> {
  await call.deps.readSlices.next(call, "writes");
  return measureIfCheap(call) ?? measureExpensive(call);
}

/** Measures on the main thread. Returns undefined as soon as the write is known to be too expensive for that. */
function measureIfCheap({ deps, request, context, caller }: WriteCall): number | undefined {
  const { replica, readSlices, clock } = deps;
  const startedMs = clock.monotonicMs();
  try {
    const cost = replica.state.measureWrite(request, caller, costMin.expensive, hasBacklog(deps));
    return cost < costMin.expensive ? cost : undefined;
  } finally {
    const durationMs = clock.monotonicMs() - startedMs;
    readSlices.count(durationMs);
    context.account?.addReadTime(durationMs);
  }
}

async function measureExpensive(call: WriteCall): Promise<number> {
  const { deps, request, caller } = call;
  const measured = await runOnWorkerIfLong(call, { kind: "cost", request });
  return measured?.cost ?? deps.replica.state.measureWrite(request, caller);
}
