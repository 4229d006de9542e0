/** `put --ttl`: puts a key with a new lease, and revokes the lease if the put fails. */
import { randomBytes } from "node:crypto";
import type { PutRequest, PutResponse } from "../../../proto/gen/etcd/rpc.js";
import { errorText } from "../../admin/error-text.js";
import { abortOnInterrupt, reraiseSignal } from "../../base/signals.js";
import { leaseId } from "../../base/text/format-numbers.js";
import { isEtcdError } from "../../client/index.js";
import type { Session } from "../session/session.js";
import { writeLog } from "../terminal/streams.js";

interface LeasedPut {
  readonly response: PutResponse;
  readonly lease: bigint;
  /** The TTL that the server granted, in seconds. */
  readonly ttl: bigint;
}

/** Puts the key with a new lease of `ttl` seconds. Rejects with the client's error. On a signal, revokes the lease and then exits. */
export async function putWithLease(session: Session, request: PutRequest, ttl: bigint): Promise<LeasedPut> {
  // Choose the lease ID on the client, so that the lease can be revoked even if the grant's response is lost.
  const lease = BigInt.asUintN(63, randomBytes(8).readBigUInt64BE()) || 1n;
  const signal = abortOnInterrupt();
  const remaining = session.remaining();
  let mayExist = true;
  try {
    const granted = await session.raw.lease
      .leaseGrant({ ID: lease, TTL: ttl }, { ...remaining(), signal })
      .catch((error: unknown) => {
        mayExist = !isEtcdError(error) || error.outcome !== "not-applied";
        throw error;
      });
    const response = await session.raw.kv.put({ ...request, lease }, { ...remaining(), signal });
    return { response, lease, ttl: granted.TTL };
  } catch (error) {
    if (mayExist) await revokeLease(session, lease);
    if (signal.aborted) reraiseSignal(signal);
    throw error;
  }
}

/**
 * Revokes the lease. If the put was applied but its response was lost, this also deletes the key. Deleting the key is acceptable, because
 * it would have expired anyway.
 */
async function revokeLease(session: Session, lease: bigint): Promise<void> {
  try {
    await session.raw.lease.leaseRevoke({ ID: lease }, session.deadline());
  } catch (error) {
    if (session.isError(error, "LeaseNotFound")) return;
    const logFields = { lease: leaseId(lease), error: errorText(error) };
    await writeLog("warn", "failed to revoke the lease; it will expire after its TTL", logFields);
  }
}
