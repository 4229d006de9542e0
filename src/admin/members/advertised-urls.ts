/** Decides whether a URL from the member list leads to the cluster that the user chose. */
import type { MemberListResponse } from "../../../proto/gen/etcd/rpc.js";
import {
  isReachedAsAdvertised,
  matchStore,
  type StoreCalls,
  type StoreMatch,
} from "../../base/revisions/separate-stores.js";
import { type CallOptions, type EtcdClient, isEtcdError } from "../../client/index.js";
import type { ConnectedCluster } from "../connected-cluster.js";

/** It is short so that a check does not wait long for an endpoint that is down or has no quorum. */
export const storeCallMsMax = 1_000;
/** A comparison adds entries to the Raft log, so one without a result is repeated only after this time. */
const unknownMsMax = 10_000;

type Known = { readonly match: StoreMatch; readonly untilMs: number };
const matches = new WeakMap<EtcdClient, Map<string, Known>>();

/** `list` is the response of a configured endpoint. A result holds for as long as the client, so it outlasts an outage of that endpoint. */
export async function matchAdvertised(
  cluster: Pick<ConnectedCluster, "client" | "endpoints" | "at" | "web">,
  list: MemberListResponse,
  url: string,
  beforeEntries?: () => Promise<unknown>,
): Promise<StoreMatch> {
  const { endpoints } = cluster;
  const isChosen = (one: string): boolean => endpoints.some((own) => cluster.web(own).url === cluster.web(one).url);
  if (isChosen(url)) return "same";
  await beforeEntries?.();
  const match = await compareOnce(cluster, url);
  return match === "unknown" && isReachedAsAdvertised(list, isChosen) ? "same" : match;
}

async function compareOnce(cluster: Pick<ConnectedCluster, "client" | "at">, url: string): Promise<StoreMatch> {
  const { client } = cluster;
  const known = matches.get(client) ?? new Map<string, Known>();
  matches.set(client, known);
  const earlier = known.get(url);
  if (earlier !== undefined && performance.now() < earlier.untilMs) return earlier.match;
  const options = { timeoutMs: storeCallMsMax };
  const match = await matchStore(storeCalls(client, options), storeCalls(client, cluster.at(url, options)));
  known.set(url, { match, untilMs: match === "unknown" ? performance.now() + unknownMsMax : Infinity });
  return match;
}

export function storeCalls({ raw }: EtcdClient, options: CallOptions): StoreCalls {
  return {
    status: () => raw.maintenance.status({}, options).catch(ignoreEtcdError),
    memberList: (linearizable) => raw.cluster.memberList({ linearizable }, options).catch(ignoreEtcdError),
    // No lease has ID 0, so this request adds an entry to the Raft log but changes no data.
    advanceLog: () => raw.lease.leaseRevoke({ ID: 0n }, options).catch(ignoreEtcdError),
  };
}

function ignoreEtcdError(error: unknown): undefined {
  if (!isEtcdError(error)) throw error;
}
