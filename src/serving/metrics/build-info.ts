/** The metric that identifies the build of a member or a gRPC proxy. */
import { litecdCommit, litecdVersion } from "../../base/versions.js";
import { gauges, type Metrics, register } from "./definitions.js";

const definitions = {
  buildInfo: gauges(
    "litecd_build_info",
    ["version", "commit"],
    "Always 1. The labels are the litecd version and the commit of this build.",
  ),
};

export function addBuildInfo(metrics: Pick<Metrics, "add">): void {
  register(definitions, metrics.add).buildInfo.labels({ version: litecdVersion, commit: litecdCommit }).set(1);
}
