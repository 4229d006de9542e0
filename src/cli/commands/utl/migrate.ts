/** `utl migrate`: converts a stopped member's data to the format of an older litecd. */
import { type Call, oclifFlags } from "../../base-command.js";
import { targetVersion } from "../../command-line/argument-checks.js";
import { boolean, text } from "../../command-line/flags.js";
import { withOfflineTools } from "../../tasks/offline-tools.js";
import { writeLog } from "../../terminal/streams.js";
import { UtlCommand, utlGlobalFlags } from "../../utl-command.js";

const flags = {
  "data-dir": text("data directory of a stopped member (required)"),
  force: boolean("has no effect: log entries that the older version cannot read are always dropped"),
  "target-version": text("storage version to migrate to, X.Y (required)"),
} as const;

export default class UtlMigrate extends UtlCommand<typeof flags> {
  static override summary =
    "Migrates schema of etcd data dir files to make them compatible with different etcd version";
  static override usage = "utl migrate --data-dir <directory> --target-version <X.Y>";
  static override description =
    "Converts the files to the format of an older litecd, as a member does when it stops during a downgrade. Exits with\n" +
    "code 4 if no litecd release used the target version, or if the cluster was not prepared for the downgrade. To upgrade\n" +
    "older files, just start the member.";
  static override flags = oclifFlags({ ...utlGlobalFlags, ...flags });
  protected readonly tables = { own: flags };

  protected async execute({ flags: values }: Call<typeof flags>): Promise<void> {
    await this.requireFlags("data-dir", "target-version");
    const target = targetVersion(values["target-version"]);
    const version = await withOfflineTools((tools) => tools.migrateDirectory(values["data-dir"], target));
    await writeLog("info", "storage version up-to-date", { "storage-version": version });
  }
}
