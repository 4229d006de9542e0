/** A client in the form that transfers take. */
import type { EtcdClient } from "../../../src/client/index.js";
import type { ClusterCalls } from "../../../src/explore/reached-cluster.js";

export function callsOf(client: EtcdClient): ClusterCalls {
  const deadline = () => ({ timeoutMs: 60_000 });
  return { client, deadline, longDeadline: deadline };
}
