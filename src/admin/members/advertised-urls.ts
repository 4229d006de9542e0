/** Decides whether a URL from the member list leads to the cluster that the user chose. */
import {
  emptyEntry,
  matchStore,
  mismatchTexts,
  type StoreCalls,
  type StoreMatch,
} from "../../base/revisions/separate-stores.js";
import { type CallOptions, type EtcdClient, isEtcdError } from "../../client/index.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { type Connection, httpTarget } from "../connection/connection.js";
import { OperationError } from "../operation-error.js";

/** It is short so that a check does not wait long for an endpoint that is down or has no quorum. */
export const storeCallMsMax = 1_000;
/** A comparison adds entries to the Raft log, so one without a result is repeated only after this time. */
const unknownMsMax = 10_000;

type Known = { readonly match: StoreMatch; readonly untilMs: number };
const matches = new WeakMap<EtcdClient, Map<string, Known>>();

/** A result holds for as long as the client, so it outlasts an outage of the configured endpoints. */
export async function matchAdvertised(
  cluster: Pick<ConnectedCluster, "client" | "endpoints" | "at" | "web">,
  url: string,
  {
    timeoutMs = storeCallMsMax,
    beforeEntries,
  }: { timeoutMs?: number; beforeEntries?: (() => Promise<unknown>) | undefined } = {},
): Promise<StoreMatch> {
  if (isConfigured(cluster, url)) return "same";
  const { client } = cluster;
  const known = matches.get(client) ?? new Map<string, Known>();
  matches.set(client, known);
  const earlier = known.get(url);
  if (earlier !== undefined && performance.now() < earlier.untilMs) return earlier.match;
  await beforeEntries?.();
  const options = { timeoutMs };
  const match = await matchStore(storeCalls(client, options), storeCalls(client, cluster.at(url, options)));
  known.set(url, { match, untilMs: match === "unknown" ? performance.now() + unknownMsMax : Infinity });
  return match;
}

/** Throws OperationError if another store responds at the URL. A member that is down or cut off cannot be compared, and passes. */
export async function refuseOtherStore(cluster: ConnectedCluster, url: string): Promise<void> {
  if (isConfigured(cluster, url)) return;
  const calls = storeCalls(cluster.client, cluster.at(url, { ...cluster.deadline(), retry: "none" }));
  const isOther =
    (await calls.status()) !== undefined && (await matchAdvertised(cluster, url, cluster.deadline())) === "other";
  if (isOther) throw unusable(url, "other");
}

/** Throws unless the URL is proven to lead to the cluster: the error of its Status call, or an OperationError. */
export async function requireSameStore(cluster: ConnectedCluster, url: string): Promise<void> {
  if (isConfigured(cluster, url)) return;
  await cluster.client.raw.maintenance.status({}, cluster.at(url, cluster.deadline()));
  const match = await matchAdvertised(cluster, url, cluster.deadline());
  if (match !== "same") throw unusable(url, match);
}

function unusable(url: string, match: keyof typeof mismatchTexts): OperationError {
  const advice = "list the members' own addresses as endpoints, and omit --cluster if it is set";
  return new OperationError("failed", `a member advertises ${url}, but ${mismatchTexts[match]}: ${advice}`);
}

export function isConfigured(cluster: Pick<ConnectedCluster, "endpoints" | "web">, url: string): boolean {
  return cluster.endpoints.some((own) => cluster.web(own).url === cluster.web(url).url);
}

/** The part of a ConnectedCluster that {@link matchAdvertised} needs, for a client without a session. */
export function clusterAt(connection: Connection, client: EtcdClient): Parameters<typeof matchAdvertised>[0] {
  return {
    client,
    endpoints: connection.endpoints,
    at: (endpoint, call) => ({ ...call, target: { endpoint: connection.address(endpoint) } }),
    web: (endpoint) => httpTarget(connection, endpoint),
  };
}

export function storeCalls({ raw }: EtcdClient, options: CallOptions): StoreCalls {
  return {
    status: () => raw.maintenance.status({}, options).catch(ignoreEtcdError),
    memberList: (linearizable) => raw.cluster.memberList({ linearizable }, options).catch(ignoreEtcdError),
    advanceLog: () => raw.lease.leaseRevoke(emptyEntry, options).catch(ignoreEtcdError),
  };
}

function ignoreEtcdError(error: unknown): undefined {
  if (!isEtcdError(error)) throw error;
}
