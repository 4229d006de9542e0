/** `utl snapshot status`: prints the hash, revision, size and version of a snapshot. */

import * as Args from "@oclif/core/args";
import { utf8Path } from "../../../../base/files/file-names.js";
import type { Call } from "../../../base-command.js";
import { singleArgument } from "../../../command-line/argument-checks.js";
import { checkComplete, stateFileFlags, withOfflineTools } from "../../../snapshot/offline-tools.js";
import { UtlCommand } from "../../../utl-command.js";

export default class UtlSnapshotStatus extends UtlCommand<typeof UtlSnapshotStatus> {
  static override summary = "Gets backend snapshot status of a given file";
  static override description =
    "Checks a snapshot and prints its hash, revision, key count, size and storage version. The hash depends only on the\n" +
    "data, not on the file layout. For an etcd snapshot, the output matches etcdutl's.";
  static override args = { filename: Args.string({ required: true }) };
  static override flags = { "accept-loss": stateFileFlags["accept-loss"] };

  protected async execute({ args, flags }: Call<typeof UtlSnapshotStatus>): Promise<void> {
    const path = singleArgument(args, "snapshot status requires exactly one argument");
    const printer = await this.printer("snapshotStatus");
    const status = await withOfflineTools((tools) => tools.snapshotStatus(utf8Path(path)), "stat");
    await checkComplete(path, flags);
    await printer.write({ kind: "snapshotStatus", status });
  }
}
