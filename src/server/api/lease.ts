/** The Lease service. Grants and revocations go through the Raft log. Renewals and TTL queries use the leader's lease timers. */

import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Mutex } from "../../base/async/mutex.js";
import type { CallContext, Encoded } from "../../serving/grpc/handler-types.js";
import { orderLeases } from "../state/kv/long-read-estimate.js";
import { CallOptions } from "./call-options.js";
import type { GuardedDependencies } from "./dependencies.js";
import { type LongReadDependencies, runOnWorkerIfLong } from "./local-reads.js";
import { assertNotMoved } from "./move.js";
import { checkQuota, leaseGrantCostBytes } from "./quota.js";
import { decoded, headerAt, headerNow, type LeaseHandlers, withEncoded } from "./types.js";

export function createLease(dependencies: GuardedDependencies): LeaseHandlers {
  const deps = { ...dependencies, workerMutex: new Mutex(dependencies.clock) };
  return {
    leaseGrant: async (request, context) => {
      await checkQuota(dependencies, leaseGrantCostBytes, context);
      return grant(deps, request, context);
    },
    leaseRevoke: (request, context) => revoke(deps, request, context),
    leaseKeepAlive: (requests, context) => keepAlive(deps, requests, context),
    leaseTimeToLive: async (request, context) =>
      decoded(rpc.LeaseTimeToLiveResponse, await timeToLive(deps, request, context)),
    leaseTimeToLiveEncoded: (request, context) => timeToLive(deps, request, context),
    leaseLeases: async (_request, context) => decoded(rpc.LeaseLeasesResponse, await leases(deps, context)),
    leaseLeasesEncoded: (_request, context) => leases(deps, context),
  };
}

/**
 * Grants a lease. The id and the effective TTL are chosen before the proposal, so that all members store the same values. As in etcd, a
 * duplicate id or an excessive TTL is detected only when the Raft entry is applied, after the check for alarms.
 */
async function grant(
  deps: GuardedDependencies,
  request: rpc.LeaseGrantRequest,
  context: CallContext,
): Promise<rpc.LeaseGrantResponse> {
  const { replica, guard, onCall } = deps;
  const id = request.ID === 0n ? replica.leases.nextId() : request.ID;
  const ttlMin = BigInt(replica.leases.ttlSecondsMin);
  const ttlSeconds = request.TTL < ttlMin ? ttlMin : request.TTL;
  const body = { $case: "leaseGrant", value: { id, ttlSeconds } } as const;
  const options = new CallOptions(context, await guard.caller(context));
  const { revision, response } = await replica.propose<"leaseGrant">(body, options);
  onCall?.("leaseGrant");
  // A revocation may have been applied in the same batch.
  if (context.account !== undefined && replica.state.lease(id) !== undefined) context.account.leaseGranted(id);
  return { header: headerAt(replica, revision), ID: response.id, TTL: BigInt(response.ttlSeconds), error: "" };
}

async function revoke(
  { replica, guard, onCall }: GuardedDependencies,
  request: rpc.LeaseRevokeRequest,
  context: CallContext,
): Promise<rpc.LeaseRevokeResponse> {
  const body = { $case: "leaseRevoke", value: { id: request.ID, onlyInTerm: 0n } } as const;
  const options = new CallOptions(context, await guard.caller(context));
  const { revision } = await replica.propose<"leaseRevoke">(body, options);
  onCall?.("leaseRevoke");
  return { header: headerAt(replica, revision) };
}

/**
 * Sends one response per request, in order. An unknown lease gets TTL 0 and the stream stays open. The stream fails if the caller lacks
 * write permission on the lease's keys.
 */
async function* keepAlive(
  { replica, guard, onCall }: GuardedDependencies,
  requests: AsyncIterable<rpc.LeaseKeepAliveRequest>,
  context: CallContext,
): AsyncGenerator<rpc.LeaseKeepAliveResponse> {
  for await (const { ID } of requests) {
    // Build the header first, so that its revision is not later than the renewal.
    const header = headerNow(replica);
    const caller = await guard.caller(context);
    if (replica.state.auth().isEnforcedFor(caller))
      replica.state.assertLeaseAllowed({ caller, accessType: "write" }, ID);
    assertNotMoved(replica, context);
    const ttlSeconds = replica.leases.renewAtOnce(ID) ?? (await replica.leases.renew(ID, context));
    if (ttlSeconds > 0) onCall?.("leaseRenew");
    yield { header, ID, TTL: BigInt(ttlSeconds) };
  }
}

/**
 * Returns a lease's remaining TTL, which only the leader tracks. If the request asks for the lease's keys, this member waits for ReadIndex
 * and then reads the keys locally. The caller needs read permission on those keys.
 */
async function timeToLive(
  deps: LongReadDependencies,
  { ID, keys: withKeys }: rpc.LeaseTimeToLiveRequest,
  context: CallContext,
): Promise<rpc.LeaseTimeToLiveResponse | Encoded> {
  const { replica, guard } = deps;
  const header = headerNow(replica);
  const caller = await (withKeys ? guard.caller(context) : guard.user(context));
  if (withKeys) replica.state.assertLeaseAllowed({ caller, accessType: "read" }, ID);
  const time = await replica.leases.timeToLive(ID, context);
  if (time === undefined) return { header, ID, TTL: -1n, grantedTTL: 0n, keys: [] };
  const response = {
    header,
    ID,
    TTL: BigInt(time.remainingSeconds),
    grantedTTL: BigInt(time.grantedSeconds),
    keys: [],
  };
  if (!withKeys) return response;
  await replica.linearizableRead(context);
  const workerResult = await runOnWorkerIfLong({ deps, context, caller }, { kind: "leaseKeys", id: ID });
  if (workerResult !== undefined) return withEncoded(rpc.LeaseTimeToLiveResponse, response, workerResult);
  return { ...response, keys: [...replica.state.leaseKeys(ID, { caller, accessType: "read" })] };
}

/**
 * Lists the stored leases. On the leader, the list is sorted by remaining TTL, using the leader's lease timers. The timers are used only
 * for sorting, because they can lag behind the stored leases.
 */
async function leases(deps: LongReadDependencies, context: CallContext): Promise<rpc.LeaseLeasesResponse | Encoded> {
  const { replica, guard } = deps;
  const caller = await guard.caller(context);
  // Reject unauthenticated clients before the expensive sort.
  if (caller.kind === "anonymous") replica.state.auth().assertUser(caller);
  const order = new BigInt64Array(replica.leases.ordered());
  const workerResult = await runOnWorkerIfLong({ deps, context, caller }, { kind: "leases", order });
  if (workerResult !== undefined)
    return withEncoded(rpc.LeaseLeasesResponse, { header: headerNow(replica), leases: [] }, workerResult);
  return { header: headerNow(replica), leases: orderLeases(replica.state.leases(caller), order) };
}
