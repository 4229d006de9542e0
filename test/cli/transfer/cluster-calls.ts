/** Wraps a client in the `ClusterCalls` interface that the transfer functions take. */

import type { ClusterCalls } from "../../../src/admin/connected-cluster.js";
import type { EtcdClient } from "../../../src/client/index.js";

const deadline = () => ({ timeoutMs: 60_000 });

export function toClusterCalls(client: EtcdClient): ClusterCalls {
  return { client, deadline, longDeadline: deadline };
}
