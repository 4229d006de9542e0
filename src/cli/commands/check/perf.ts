/** `check perf`: checks whether a cluster sustains a write load. */

import { BaseCommand, type Call } from "../../base-command.js";
import { checkFlags, perfLoad } from "../../check/check-workloads.js";
import { ExitCode, quietFailure } from "../../failure.js";

const flags = checkFlags("perf");

export default class CheckPerf extends BaseCommand<typeof CheckPerf> {
  static override strict = true;
  static override summary = "Checks the performance of the etcd cluster";
  static override description =
    "Writes at the workload's rate for one minute, deletes the keys, and reports whether the cluster kept up.";
  static override examples = ["litectl check perf --load=m --auto-compact"];
  static override flags = flags;

  protected async execute({ flags: values }: Call<typeof CheckPerf>): Promise<void> {
    const load = perfLoad(values.load);
    await using session = await this.connect();
    const { checkPerf } = await import("../../check/performance-check.js");
    if (!(await checkPerf(session, load, values))) throw quietFailure(ExitCode.Error);
  }
}
