/** Refuses a mirror that would watch its own writes, and so rewrite the source's keys without end. */
import { badArguments } from "../../explore/failure.js";
import type { ClusterCalls } from "../../explore/reached-cluster.js";
import type { KeyMove } from "../../explore/transfer/moved-keys.js";
import { withoutLimit } from "../session/each-endpoint.js";

export interface Ends {
  readonly source: ClusterCalls;
  readonly destination: ClusterCalls;
}

/** Seconds after which the lease ends by itself if the command is killed. */
const probeTtl = 60;

/** Throws Failure (128). */
export async function refuseMirrorOntoItself(ends: Ends, { prefix, destPrefix }: KeyMove): Promise<void> {
  const isWatched = Buffer.compare(destPrefix.subarray(0, prefix.length), prefix) === 0;
  if (!isWatched || !(await isSameCluster(ends))) return;
  throw badArguments(
    "the destination is the source cluster, so the mirror would copy its own writes: name another cluster, or a --dest-prefix outside --prefix",
  );
}

/** Cluster ids prove nothing, since clusters with default flags have the same. A lease with a random id does. */
async function isSameCluster({ source, destination }: Ends): Promise<boolean> {
  const { leases } = destination.client;
  const lease = await leases.grant(probeTtl, { ...withoutLimit, keepAlive: false });
  try {
    return (await source.client.leases.timeToLive(lease.id, withoutLimit)) !== undefined;
  } finally {
    await leases.revoke(lease.id, withoutLimit);
  }
}
