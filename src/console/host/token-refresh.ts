/**
 * Keeps the console's login valid while no page is open. A member forgets a simple token that it has not seen for five minutes, and a
 * new login needs a quorum, so an idle console could otherwise read nothing during an outage.
 */
import { answerOf, timeRead } from "../../explore/members/survey.js";
import type { ReachedCluster } from "../../explore/reached-cluster.js";

const intervalMs = 60_000;

/** Sends a serializable read to each endpoint every minute, until the result is disposed of. Does nothing without a login. */
export function keepTokenAlive(cluster: ReachedCluster): Disposable {
  const look = { cluster, timeoutMs: cluster.deadline().timeoutMs };
  const refresh = (): void => {
    // The cluster view reports an endpoint that fails.
    for (const endpoint of cluster.endpoints) void answerOf(timeRead(look, endpoint, { serializable: true }));
  };
  const timer = cluster.user === "" ? undefined : setInterval(refresh, intervalMs).unref();
  return { [Symbol.dispose]: () => clearInterval(timer) };
}
