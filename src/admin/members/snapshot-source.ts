/** Chooses the member to take a snapshot from. A member that is cut off from its peers still sends one, without the latest writes. */
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import type { CallOptions } from "../../client/index.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { deadlineCause, errorText } from "../error-text.js";

export interface Source {
  readonly endpoint: string;
  readonly status: StatusResponse;
  /** Why the member's data may be stale. Undefined if it has every write that was acknowledged before the search. */
  readonly doubt: string | undefined;
}

/** Describes why a snapshot from a member without a leader may be stale. */
export function staleSource(endpoint: string): string {
  return `${endpoint} has no leader or is paused for lack of disk space, so its data may lack the latest writes`;
}

/**
 * Returns the first endpoint that serves a linearizable read. If there is none, returns the one that has applied the most entries.
 * Propagates an RPC error if no endpoint reports its status.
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
    if (source.doubt === undefined && !status.isLearner) return source;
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

async function findDoubt(
  { client }: ConnectedCluster,
  { endpoint, status }: Omit<Source, "doubt">,
  call: CallOptions,
): Promise<string | undefined> {
  if (status.leader === 0n) return staleSource(endpoint);
  // A learner serves no linearizable reads, so it is only the last resort.
  if (status.isLearner) return undefined;
  try {
    // etcd 3.4 ignores `linearizable` in MemberList.
    if (status.version.startsWith("3.4.")) await client.raw.kv.range({ key: Uint8Array.of(0), countOnly: true }, call);
    else await client.raw.cluster.memberList({ linearizable: true }, call);
    return undefined;
  } catch (error) {
    const reason = deadlineCause(error) ?? errorText(error);
    return `a linearizable read at ${endpoint} failed (${reason}), so its data may lack the latest writes`;
  }
}
