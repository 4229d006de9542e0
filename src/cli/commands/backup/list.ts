/** `backup list`: shows what a backup can restore. */
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { backupUrl, timelineFlag } from "../../command-line/backup-flags.js";

export default class BackupList extends BaseCommand<typeof BackupList> {
  static override summary = "Lists the times and revisions that a backup can restore";
  static override description =
    "Shows each timeline at s3://BUCKET/PREFIX or file:///PATH, with the most recent one last. A timeline is the history of one\n" +
    "cluster, and each restore starts a new one. Names the cluster and the member that wrote its newest snapshot. Needs no cluster\n" +
    "and no identity. To check the content, use 'backup verify'.";
  static override examples = [
    "litectl backup list s3://bucket/prod",
    "litectl backup list file:///mnt/backup --objects",
  ];
  static override isDestructive = false;
  static override args = { url: Args.string({ required: true }) };
  static override flags = {
    objects: Flags.boolean({ summary: "also list each snapshot and log segment" }),
    timeline: timelineFlag,
  };

  protected async execute({ args, flags }: Call<typeof BackupList>): Promise<void> {
    const url = backupUrl("backup list", args);
    const printer = await this.reportPrinter();
    const { listBackup } = await import("../../backup/backup-list.js");
    await printer.write(await listBackup(url, flags));
  }
}
