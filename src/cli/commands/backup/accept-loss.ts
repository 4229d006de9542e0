/** `backup accept-loss`: records that a backup's older restore points are lost for good. */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { backupUrl, timelineFlag } from "../../command-line/backup-flags.js";
import { integer } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";

export default class BackupAcceptLoss extends BaseCommand<typeof BackupAcceptLoss> {
  static override summary = "Accepts that older restore points of a backup are lost";
  static override description =
    "A backup is unhealthy while an object that its retention period needs is missing or unreadable. If the object cannot be\n" +
    "recovered, run this command as 'backup status' prints it. Losses before the given snapshot then no longer fail the status or\n" +
    "'backup verify'. The command writes a small marker to the store and deletes nothing, so intact points stay restorable\n" +
    "until retention deletes them.";
  static override examples = ["litectl backup accept-loss s3://bucket/prod --before-rev 5120"];
  static override isDestructive = false;
  static override args = { url: Args.string({ required: true }) };
  static override flags = {
    "before-rev": integer({ summary: "revision of the first snapshot after the loss; required", sign: "unsigned" }),
    index: integer({ summary: "log index of that snapshot, if several have the revision", sign: "unsigned" }),
    timeline: timelineFlag,
  };

  protected async execute({ args, flags }: Call<typeof BackupAcceptLoss>): Promise<void> {
    const url = backupUrl("backup accept-loss", args);
    const revision = Number(flags["before-rev"]);
    if (revision === 0) throw badArguments("--before-rev is required: 'litectl backup status' prints its value");
    const printer = await this.reportPrinter();
    const { acceptLoss } = await import("../../backup/backup-accept-loss.js");
    await printer.write(await acceptLoss(url, { prefix: flags.timeline, revision, index: Number(flags.index) }));
  }
}
