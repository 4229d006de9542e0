/** `check datascale`: measures how much memory a server needs for a data set. */

import { BaseCommand, type Call } from "../../base-command.js";
import { checkFlags, dataLoad } from "../../check/check-workloads.js";
import { ExitCode, quietFailure } from "../../failure.js";

const flags = checkFlags("datascale");

export default class CheckDatascale extends BaseCommand<typeof CheckDatascale> {
  static override strict = true;
  static override summary =
    "Checks the memory usage of holding data for different workloads on a given server endpoint";
  static override description =
    "Writes the workload's keys, deletes them, and reports how much memory the first endpoint needed.";
  static override examples = ["litectl check datascale --load=m --auto-compact"];
  static override flags = flags;

  protected async execute({ flags: values }: Call<typeof CheckDatascale>): Promise<void> {
    const load = dataLoad(values.load);
    await using session = await this.connect();
    const { checkDatascale } = await import("../../check/performance-check.js");
    if (!(await checkDatascale(session, load, values))) throw quietFailure(ExitCode.Error);
  }
}
