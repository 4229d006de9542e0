/**
 * Keeps the console's login valid while no page is open. A simple auth token expires on a member after five minutes without use, and a new
 * login needs a quorum. Without this refresh, an idle console would lose its token and then be unable to read keys during an outage.
 */

import { type Probe, timeRead, tryFetch } from "../../admin/members/member-reachability.js";

const intervalMs = 60_000;

/**
 * Sends a serializable read to each endpoint every minute, until the returned object is disposed. Does nothing if the console is not logged
 * in.
 */
export function keepTokenAlive({ cluster, grants }: Omit<Probe, "timeoutMs">): Disposable {
  const probeOptions = { cluster, grants, timeoutMs: cluster.deadline().timeoutMs };
  const refresh = (): void => {
    // Errors are ignored here, since the cluster view reports failing endpoints.
    for (const endpoint of cluster.endpoints) void tryFetch(timeRead(probeOptions, endpoint, { serializable: true }));
  };
  const timer = cluster.user === "" ? undefined : setInterval(refresh, intervalMs).unref();
  return { [Symbol.dispose]: () => clearInterval(timer) };
}
