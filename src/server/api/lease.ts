/** The Lease service: grants and revocations go through the log, renewals and times come from the lease clock. */
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { CallOptions } from "../replica/waiting.js";
import { orderLeases } from "../state/long-reads.js";
import type { GuardedDependencies } from "./dependencies.js";
import { type LongReadDependencies, readIfLong, Turns } from "./long-reads.js";
import { leaseGrantCostBytes, type Quota } from "./quota.js";
import {
  type CallContext,
  decoded,
  type Encoded,
  headerAt,
  headerNow,
  type LeaseHandlers,
  withEncoded,
} from "./types.js";

export function createLease(dependencies: GuardedDependencies, quota: Quota): LeaseHandlers {
  const deps = { ...dependencies, wholeReads: new Turns() };
  return {
    leaseGrant: async (request, context) => {
      await quota.check(leaseGrantCostBytes, context);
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
 * The id and the effective time to live are chosen here, so that every member agrees on them. A time that is too long and
 * an id in use are found when the entry is applied, after the alarms, as in etcd.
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
 * One answer a request, in order; an unknown lease answers TTL 0 and the stream goes on. A caller that may
 * not write the keys of a lease may not keep them alive either: its stream ends.
 */
async function* keepAlive(
  { replica, guard, onCall }: GuardedDependencies,
  requests: AsyncIterable<rpc.LeaseKeepAliveRequest>,
  context: CallContext,
): AsyncGenerator<rpc.LeaseKeepAliveResponse> {
  for await (const { ID } of requests) {
    // Sampled before the renewal: by the time the lease lives on, the store may have moved.
    const header = headerNow(replica);
    const caller = await guard.caller(context);
    if (replica.state.auth().guards(caller)) replica.state.assertLeaseAllowed({ caller, right: "write" }, ID);
    const ttlSeconds = replica.leases.renewAtOnce(ID) ?? (await replica.leases.renew(ID, context));
    if (ttlSeconds > 0) onCall?.("leaseRenew");
    yield { header, ID, TTL: BigInt(ttlSeconds) };
  }
}

/**
 * The remaining time comes from the leader, which alone knows it. The keys come from this member, once it has applied all that
 * was acknowledged before the call; the caller needs the right to read them.
 */
async function timeToLive(
  deps: LongReadDependencies,
  { ID, keys: withKeys }: rpc.LeaseTimeToLiveRequest,
  context: CallContext,
): Promise<rpc.LeaseTimeToLiveResponse | Encoded> {
  const { replica, guard } = deps;
  const header = headerNow(replica);
  const caller = await (withKeys ? guard.caller(context) : guard.user(context));
  if (withKeys) replica.state.assertLeaseAllowed({ caller, right: "read" }, ID);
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
  const long = await readIfLong({ deps, context, caller }, { kind: "leaseKeys", id: ID });
  if (long !== undefined) return withEncoded(rpc.LeaseTimeToLiveResponse, response, long);
  return { ...response, keys: [...replica.state.leaseKeys(ID, { caller, right: "read" })] };
}

/**
 * Lists the stored leases. The leader orders them by remaining time; its expiry heap can lag behind the state, so the
 * heap decides the order only.
 */
async function leases(deps: LongReadDependencies, context: CallContext): Promise<rpc.LeaseLeasesResponse | Encoded> {
  const { replica, guard } = deps;
  const caller = await guard.caller(context);
  // Before the leases are sorted, which takes time that an unauthenticated client must not cause.
  if (caller.kind === "nobody") replica.state.auth().assertUser(caller);
  const order = new BigInt64Array(replica.leases.ordered());
  const long = await readIfLong({ deps, context, caller }, { kind: "leases", order });
  if (long !== undefined) return withEncoded(rpc.LeaseLeasesResponse, { header: headerNow(replica), leases: [] }, long);
  return { header: headerNow(replica), leases: orderLeases(replica.state.leases(caller), order) };
}
