/** Refuses a mirror that would watch its own writes, and so rewrite the source's keys without end. */
import { isEtcdError } from "../../client/index.js";
import { badArguments } from "../../explore/failure.js";
import type { ClusterCalls } from "../../explore/reached-cluster.js";
import type { KeyMove } from "../../explore/transfer/moved-keys.js";
import { withoutLimit } from "../session/each-endpoint.js";
import { untilDone } from "./mirror-writer.js";

export interface Ends {
  readonly source: ClusterCalls;
  readonly destination: ClusterCalls;
}

/** Seconds after which the lease ends by itself if the command is killed. */
const probeTtl = 60;
const probesMax = 5;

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
  for (let attempt = 1; ; attempt++) {
    let isAtSource = false;
    try {
      const { id } = await leases.grant(probeTtl, { ...untilDone, keepAlive: false });
      try {
        isAtSource = (await source.client.leases.timeToLive(id, withoutLimit)) !== undefined;
      } finally {
        await leases.revoke(id, untilDone);
      }
      return isAtSource;
    } catch (error) {
      // The lease may have expired during an outage, before the source was asked for it.
      if (!isEtcdError(error, "LeaseNotFound")) throw error;
      if (isAtSource) return true;
      if (attempt === probesMax) throw error;
    }
  }
}
