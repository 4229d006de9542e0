/**
 * Checks the space quota in the API layer, before a request is validated, as etcd does. The state machine also rejects writes while a
 * NOSPACE alarm is raised. Checking here keeps those writes out of the Raft log.
 */
import type { PutRequest, RequestOp, TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { GuardedDependencies } from "./dependencies.js";

/** Bytes that a lease grant counts against the quota. */
export const leaseGrantCostBytes = 64;
const putOverheadBytes = 256;

export function putCostBytes(put: PutRequest): number {
  return putOverheadBytes + put.key.length + put.value.length;
}

/**
 * Returns the bytes that a transaction counts against the quota: the larger total of its two branches, including nested transactions.
 * Transactions nested deeper than `depthMax` are not counted, because validation rejects them later.
 */
export function txnCostBytes(txn: TxnRequest, depthMax: number): number {
  return Math.max(opsCostBytes(txn.success, depthMax), opsCostBytes(txn.failure, depthMax));
}

function opsCostBytes(ops: readonly RequestOp[], depthMax: number): number {
  return ops.reduce((sum, op) => sum + opCostBytes(op, depthMax), 0);
}

function opCostBytes({ request }: RequestOp, depthMax: number): number {
  switch (request?.$case) {
    case "requestPut":
      return putCostBytes(request.value);
    case "requestTxn":
      return depthMax > 0 ? txnCostBytes(request.value, depthMax - 1) : 0;
    case "requestRange":
    case "requestDeleteRange":
    case undefined:
      return 0;
  }
}

/** Resolves when a write of `costBytes` may be proposed; see `Quota.admit`. A cost of 0 always passes. */
export async function checkQuota(deps: GuardedDependencies, costBytes: number, context: CallContext): Promise<void> {
  const { space } = deps.replica;
  if (costBytes === 0 || space.tryAdmit(costBytes)) return;
  // A waiting write holds memory and causes compaction, which an unauthenticated client must not be able to do.
  if (space.delaysWrites) await deps.guard.user(context);
  await space.admit(costBytes, context);
}
