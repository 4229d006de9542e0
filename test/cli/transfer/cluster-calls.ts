/** Wraps a client in the `ClusterCalls` interface that the transfer functions take. */
import type { EtcdClient } from "../../../src/client/index.js";
import type { ClusterCalls } from "../../../src/explore/reached-cluster.js";

const deadline = () => ({ timeoutMs: 60_000 });

export function callsOf(client: EtcdClient): ClusterCalls {
  return { client, deadline, longDeadline: deadline };
}
