/** Detects endpoints that report the same cluster ID but are separate stores, meaning that they do not replicate to each other. */
import { proveSeparate, type StoreCalls, separateStoresMessage } from "../../base/revisions/separate-stores.js";
import type { EtcdClient } from "../../client/index.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { storeCallMsMax, storeCalls } from "../members/advertised-urls.js";
import { withLookupTime } from "../members/host-lookup.js";
import { responseOrUndefined } from "../members/member-reachability.js";
import type { SeparateStores } from "./types.js";

/** Timeout of the first call if it includes a login. */
const loginMsMax = 3_000;

interface ReachedEndpoint {
  readonly endpoint: string;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly calls: StoreCalls;
}

/**
 * Compares every pair of responding endpoints. Pairs with different cluster IDs are not reported. The comparison waits for `otherCalls`,
 * because their logins append log entries, which can hide a difference between the Raft indexes.
 */
export async function findSeparateStores(
  cluster: ConnectedCluster,
  endpoints: readonly string[],
  otherCalls?: Promise<unknown>,
): Promise<readonly SeparateStores[]> {
  const distinct = [...new Set(endpoints)];
  if (distinct.length < 2) return [];
  // Log in at each endpoint, because a store rejects tokens issued by another store.
  const clients = distinct.map((endpoint) => cluster.loginAt?.(endpoint));
  try {
    const reached = await Promise.all(distinct.map((endpoint, at) => reach(cluster, endpoint, clients[at])));
    await otherCalls;
    const responding = reached.filter((one) => one !== undefined);
    const proofs = responding.flatMap((one, at) => responding.slice(at + 1).map((other) => compare(one, other)));
    return (await Promise.all(proofs)).filter((proof) => proof !== undefined);
  } finally {
    await Promise.all(clients.filter((client) => client !== undefined).map((client) => client.close()));
  }
}

/** Returns an error message if two of the endpoints are proven to be separate stores, and undefined otherwise. */
export async function separateStoresProblem(
  cluster: ConnectedCluster,
  endpoints: readonly string[],
): Promise<string | undefined> {
  const [first] = await findSeparateStores(cluster, endpoints);
  return first && separateStoresMessage(first.endpoints, first.reason);
}

async function reach(
  cluster: ConnectedCluster,
  endpoint: string,
  ownClient: EtcdClient | undefined,
): Promise<ReachedEndpoint | undefined> {
  const client = ownClient ?? cluster.client;
  const callOptions = (msMax: number) =>
    cluster.at(endpoint, { timeoutMs: Math.min(cluster.deadline().timeoutMs, msMax) });
  const { url } = cluster.web(endpoint);
  const firstMs = await withLookupTime(
    ownClient === undefined ? storeCallMsMax : loginMsMax,
    [url],
    cluster.deadline().timeoutMs,
  );
  const first = await responseOrUndefined(client.raw.maintenance.status({}, callOptions(firstMs)));
  if (first?.header === undefined) return undefined;
  const calls = storeCalls(client, callOptions(storeCallMsMax));
  return { endpoint, clusterId: first.header.clusterId, memberId: first.header.memberId, calls };
}

async function compare(one: ReachedEndpoint, other: ReachedEndpoint): Promise<SeparateStores | undefined> {
  if (one.clusterId !== other.clusterId) return undefined;
  const reason = await proveSeparate([one.calls, other.calls], one.memberId !== other.memberId);
  return reason === undefined ? undefined : { endpoints: [one.endpoint, other.endpoint], reason };
}
