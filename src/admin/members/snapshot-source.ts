/** Chooses the member to take a snapshot from. A member that is cut off from its peers still sends one, without the latest writes. */
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { type CallOptions, isEtcdError } from "../../client/index.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { deadlineCause, errorText } from "../error-text.js";
import { readPage } from "./http-pages.js";

export interface Source {
  readonly endpoint: string;
  readonly status: StatusResponse;
  /** Why the member's data may be stale. Undefined if it has every write that was acknowledged before the search. */
  readonly doubt: string | undefined;
}

const healthPath = "/health?exclude=NOSPACE&exclude=CORRUPT";

/**
 * Returns the first endpoint that serves a linearizable read. If there is none, returns the one that has applied the most entries.
 * Propagates an RPC error if no endpoint reports its status, or if the user lacks a permission.
 */
export async function findSource(
  cluster: ConnectedCluster,
  endpoints: readonly string[],
  signal?: AbortSignal,
): Promise<Source> {
  const decided = new AbortController();
  const call = {
    ...cluster.deadline(),
    signal: AbortSignal.any([...(signal === undefined ? [] : [signal]), decided.signal]),
  };
  const others: Source[] = [];
  const probe = async (endpoint: string): Promise<Source> => {
    const status = await cluster.client.raw.maintenance.status({}, cluster.at(endpoint, call));
    const source = {
      endpoint,
      status,
      doubt: await findDoubt(cluster, { endpoint, status }, cluster.at(endpoint, call)),
    };
    if (source.doubt === undefined) return source;
    others.push(source);
    throw new Error(source.doubt);
  };
  try {
    return await Promise.any(endpoints.map(probe));
  } catch (error) {
    signal?.throwIfAborted();
    const [newest] = others.toSorted((one, other) =>
      Number(other.status.raftAppliedIndex - one.status.raftAppliedIndex),
    );
    if (newest === undefined) throw (error as AggregateError).errors[0];
    return newest;
  } finally {
    decided.abort();
  }
}

/** A member that reports no leader is asked too, because an election may be about to end. */
async function findDoubt(
  cluster: ConnectedCluster,
  { endpoint, status }: Omit<Source, "doubt">,
  call: CallOptions,
): Promise<string | undefined> {
  const { raw } = cluster.client;
  try {
    // A learner refuses linearizable RPCs, but its health check makes such a read.
    if (status.isLearner) await readPage(cluster.web(endpoint), healthPath, cluster.deadline().timeoutMs);
    // etcd 3.4 ignores `linearizable` in MemberList.
    else if (status.version.startsWith("3.4.")) await raw.kv.range({ key: Uint8Array.of(0), countOnly: true }, call);
    else await raw.cluster.memberList({ linearizable: true }, call);
    return undefined;
  } catch (error) {
    if (isEtcdError(error, "PermissionDenied") || isEtcdError(error, "UserEmpty")) throw error;
    const read = status.isLearner
      ? `the /health check of the learner ${endpoint}`
      : `a linearizable read at ${endpoint}`;
    const problem =
      status.leader === 0n
        ? `${endpoint} has no leader or is paused for lack of disk space`
        : `${read} failed (${deadlineCause(error) ?? errorText(error)})`;
    return `${problem}, so its data may lack the latest writes`;
  }
}
