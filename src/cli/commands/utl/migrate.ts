/** `utl migrate`: converts a stopped member's data to the format of an older litecd. */
import * as Flags from "@oclif/core/flags";
import type { Call } from "../../base-command.js";
import { targetVersion } from "../../command-line/argument-checks.js";
import { withOfflineTools } from "../../snapshot/offline-tools.js";
import { writeLog } from "../../terminal/streams.js";
import { UtlCommand } from "../../utl-command.js";

export default class UtlMigrate extends UtlCommand<typeof UtlMigrate> {
  static override strict = true;
  static override summary =
    "Migrates schema of etcd data dir files to make them compatible with different etcd version";
  static override usage = "utl migrate --data-dir <directory> --target-version <X.Y>";
  static override description =
    "Converts the files to the format of an older litecd, as a member does when it stops during a downgrade. Exits with\n" +
    "code 4 if no litecd release used the target version, or if the cluster was not prepared for the downgrade. To upgrade\n" +
    "older files, just start the member.";
  static override flags = {
    "data-dir": Flags.string({ summary: "data directory of a stopped member (required)", required: true }),
    force: Flags.boolean({
      summary: "has no effect: log entries that the older version cannot read are always dropped",
    }),
    "target-version": Flags.string({ summary: "storage version to migrate to, X.Y (required)", required: true }),
  };

  protected async execute({ flags: values }: Call<typeof UtlMigrate>): Promise<void> {
    const target = targetVersion(values["target-version"]);
    const version = await withOfflineTools((tools) => tools.migrateDirectory(values["data-dir"], target));
    await writeLog("info", "storage version up-to-date", { "storage-version": version });
  }
}
