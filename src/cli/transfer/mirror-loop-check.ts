/** Rejects a mirror whose destination is inside the range that it watches. Such a mirror would copy its own writes in an endless loop. */

import type { ClusterCalls } from "../../admin/connected-cluster.js";
import type { PrefixMapping } from "../../admin/transfer/prefix-mapping.js";
import { isEtcdError } from "../../client/index.js";
import { badArguments } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import { retryUntilDone } from "./mirror-writer.js";

export interface MirrorClusters {
  readonly source: ClusterCalls;
  readonly destination: ClusterCalls;
}

/** TTL of the probe lease that `isSameCluster` grants, in seconds. If the command is killed, the lease is left to expire. */
const probeTtl = 60;
const probesMax = 5;

/** Throws Failure (exit code 128) if the destination is the source cluster and the destination prefix is inside the watched prefix. */
export async function refuseMirrorOntoItself(
  ends: MirrorClusters,
  { prefix, destPrefix }: PrefixMapping,
): Promise<void> {
  const isWatched = Buffer.compare(destPrefix.subarray(0, prefix.length), prefix) === 0;
  if (!isWatched || !(await isSameCluster(ends))) return;
  throw badArguments(
    "the destination is the source cluster, so the mirror would copy its own writes: " +
      "specify another cluster, or a --dest-prefix outside --prefix",
  );
}

/**
 * Whether source and destination are the same cluster. Grants a lease with a random ID at the destination and looks it up at the source.
 * Comparing cluster IDs would not work, because all clusters started with default flags have the same ID.
 */
async function isSameCluster({ source, destination }: MirrorClusters): Promise<boolean> {
  const { leases } = destination.client;
  for (let attempt = 1; ; attempt++) {
    let isAtSource = false;
    try {
      const { id } = await leases.grant(probeTtl, { ...retryUntilDone, keepAlive: false });
      try {
        isAtSource = (await source.client.leases.timeToLive(id, noDeadline)) !== undefined;
      } finally {
        await leases.revoke(id, retryUntilDone);
      }
      return isAtSource;
    } catch (error) {
      // LeaseNotFound means that the probe lease expired, for example during an outage. Not finding the lease at the source then proves
      // nothing, so try again.
      if (!isEtcdError(error, "LeaseNotFound")) throw error;
      if (isAtSource) return true;
      if (attempt === probesMax) throw error;
    }
  }
}
