/** Checks whether members have a leader, using their metrics. Logins fail without a quorum, but metrics can be read without a login. */
import type { Fetched } from "../health/types.js";
import { type HttpTarget, readPage } from "./http-pages.js";
import { tryFetch } from "./member-reachability.js";
import { Metrics } from "./parse-metrics.js";

export interface EndpointMetrics {
  /** The endpoint as the user wrote it. */
  readonly endpoint: string;
  readonly metrics: Fetched<Metrics>;
}

export async function metricsAt(endpoint: string, web: HttpTarget, timeoutMs: number): Promise<EndpointMetrics> {
  const metrics = readPage(web, "/metrics", timeoutMs).then(({ text }) => new Metrics(text));
  return { endpoint, metrics: await tryFetch(metrics) };
}

/** Whether the member at an endpoint has a leader. Returns undefined if the endpoint did not respond or is not a member. */
export function hasLeader({ metrics }: EndpointMetrics): boolean | undefined {
  const value = metrics.kind === "known" ? metrics.value.sum("etcd_server_has_leader") : undefined;
  return value === undefined ? undefined : value > 0;
}

/** Returns a message about the lost quorum if at least one endpoint responds and no endpoint has a leader. Returns undefined otherwise. */
export function describeLostQuorum(reports: readonly EndpointMetrics[]): string | undefined {
  const leaderless = reports.filter((report) => hasLeader(report) === false).map(({ endpoint }) => endpoint);
  if (leaderless.length === 0 || reports.some((report) => hasLeader(report) === true)) return undefined;
  const [have, reach] = leaderless.length === 1 ? ["has", "it cannot"] : ["have", "they cannot"];
  return `No quorum: ${leaderless.join(", ")} ${have} no leader, because ${reach} reach a majority of the members`;
}
