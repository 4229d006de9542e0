/** The metrics from which `doctor` recognizes members that have moved, copies of a member, and a slow name server. */

import { parseHost } from "../../serving/listen/urls.js";
import type { Metrics } from "../../serving/metrics/definitions.js";
import { hostNames } from "../peer/host-names.js";
import type { Member } from "./member.js";
import { presenceGauges } from "./metrics.js";

export function readAddressMetrics(metrics: Metrics, { peers, replica }: Member): void {
  const problems = () =>
    peers
      .addressProblems()
      .map(({ id, kind, urls }) => ({ Remote: id.toString(16), problem: kind, urls: urls.join(",") }));
  metrics.beforeScrape(presenceGauges(metrics.peerAddressProblem, problems));
  metrics.peerLookupSeconds.readFrom(() => {
    const urls = replica.state.members().flatMap(({ peerUrls }) => peerUrls);
    return Math.max(0, ...urls.map((url) => hostNames.durationMs(parseHost(url) ?? "") ?? 0)) / 1000;
  });
}
