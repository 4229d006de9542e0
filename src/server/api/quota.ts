/**
 * Checks the space quota in the API layer, before a request is validated, as etcd does. The state machine also rejects writes while a
 * NOSPACE alarm is raised. Checking here keeps those writes out of the Raft log.
 */
import {
  AlarmRequest_AlarmAction,
  AlarmType,
  type PutRequest,
  type RequestOp,
  type TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Replica } from "../replica/types.js";
import { serverCaller } from "../state/auth/auth-types.js";
import { countedBytes, quotaBytes } from "../state/quota-size.js";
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

/** How long the cached database size is reused, provided that the estimate stays below the quota. */
const sizeAgeMsMax = 1000;

/** The quota check, shared by all services of a server. Caches the database size, which is slow to read. */
export class Quota {
  private readonly deps: GuardedDependencies;
  private readAtMs = Number.NEGATIVE_INFINITY;
  /** The last size read, plus the cost of all writes admitted since. */
  private estimateBytes = 0;

  constructor(deps: GuardedDependencies) {
    this.deps = deps;
  }

  /**
   * Checks whether a write of `costBytes` fits within the quota. If not, raises this member's NOSPACE alarm and rejects with NoSpace. A
   * cost of 0 always passes. With auto-maintenance, the write first waits for compaction to free space.
   */
  async check(costBytes: number, context: CallContext): Promise<void> {
    if (costBytes === 0) return;
    const { replica, guard, logger } = this.deps;
    if (replica.managedQuota !== undefined) {
      if (replica.managedQuota.tryAdmit(costBytes)) return;
      // A waiting write holds memory and causes compaction, which an unauthenticated client must not be able to do.
      await guard.user(context);
      return replica.managedQuota.admit(costBytes, context);
    }
    if (this.passes(costBytes)) return;
    if (!isSpaceAlarmRaised(replica)) {
      logger.warn("quota exceeded, raising the NOSPACE alarm", { sizeBytes: this.estimateBytes, costBytes });
      try {
        await raiseSpaceAlarm(replica, context.signal);
      } catch (error) {
        // The write is rejected anyway, and the next write tries to raise the alarm again.
        logger.warn("failed to raise the NOSPACE alarm", { error });
      }
    }
    throw new WireError(status.NoSpace);
  }

  private passes(costBytes: number): boolean {
    const quota = quotaBytes(this.deps.limits.quotaBackendBytes);
    if (quota < 0) return true;
    const nowMs = this.deps.clock.monotonicMs();
    if (nowMs - this.readAtMs > sizeAgeMsMax || this.estimateBytes + costBytes >= quota) {
      this.estimateBytes = countedBytes(this.deps.replica.state.size());
      this.readAtMs = nowMs;
    }
    if (this.estimateBytes + costBytes >= quota) return false;
    this.estimateBytes += costBytes;
    return true;
  }
}

type AlarmingReplica = Pick<Replica, "status" | "state" | "propose">;

/** Whether this member's own NOSPACE alarm is raised. */
export function isSpaceAlarmRaised(replica: AlarmingReplica): boolean {
  const { memberId } = replica.status();
  return replica.state.alarms().some((alarm) => alarm.memberId === memberId && alarm.type === "NOSPACE");
}

/** Raises this member's NOSPACE alarm. Can reject like any other proposal. */
export async function raiseSpaceAlarm(replica: AlarmingReplica, signal: AbortSignal): Promise<void> {
  const { memberId: memberID } = replica.status();
  const value = { action: AlarmRequest_AlarmAction.ACTIVATE, memberID, alarm: AlarmType.NOSPACE };
  await replica.propose<"alarm">({ $case: "alarm", value }, { signal, caller: serverCaller });
}
