/** `backup restore`: restores a point of a backup into a data directory or a snapshot file. */
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { backupPointFlags, backupSourceFlags, backupUrl } from "../../command-line/backup-flags.js";
import { integer } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";
import { newMemberFlags, parseNewMember } from "../../snapshot/new-member-flags.js";

export default class BackupRestore extends BaseCommand<typeof BackupRestore> {
  static override summary = "Restores a backup to its latest state, a time or a revision";
  static override description =
    "Downloads a snapshot from s3://BUCKET/PREFIX or file:///PATH and replays the log that follows it. Needs no cluster. Creates the\n" +
    "data directory of one member, as 'snapshot restore' does. With --output, writes a snapshot file instead, for\n" +
    "'litecd init --snapshot' or for 'snapshot restore' on each member.\n\n" +
    "Certificates that were revoked after the point stay revoked, and users that were deleted after it stay deleted.\n" +
    "Always prints the point that was reached. Check it: a backup whose newest objects were deleted looks like an idle cluster.\n\n" +
    "The revision is raised above every revision in the backup, so that clients notice the restore. --bump-revision=0 keeps it.\n" +
    "Exits with code 2 if the store cannot be read.";
  static override examples = [
    "litectl backup restore s3://bucket/prod --identity key.txt --data-dir new",
    "litectl backup restore s3://bucket/prod --identity key.txt --at 14:02 --output restored.db",
  ];
  static override isDestructive = false;
  static override args = { url: Args.string({ required: true }) };
  static override flags = {
    ...backupSourceFlags,
    ...backupPointFlags,
    ...newMemberFlags,
    "allow-uncertain": Flags.boolean({ summary: "restore even if the state may not be the requested one" }),
    "bump-revision": integer({
      summary: "add exactly this amount to the revision, and mark all history as compacted",
      sign: "unsigned",
    }),
    "mark-compacted": Flags.boolean({
      summary: "mark all history as compacted; implied by --bump-revision",
    }),
    output: Flags.string({ summary: "snapshot file to write instead of a data directory", default: "" }),
    "revive-credentials": Flags.boolean({
      summary: "also undo the later revocations of certificates and deletions of users",
    }),
  };

  protected async execute({ args, flags }: Call<typeof BackupRestore>): Promise<void> {
    const url = backupUrl("backup restore", args);
    const bumpRevision = this.given.has("bump-revision") ? flags["bump-revision"] : undefined;
    const { "mark-compacted": marksCompacted, "allow-uncertain": allowsUncertain } = flags;
    if (this.given.has("mark-compacted") && bumpRevision !== undefined && marksCompacted === (bumpRevision === 0n))
      throw badArguments("--bump-revision marks the history as compacted unless it is 0: omit --mark-compacted");
    const destination = this.given.has("output") ? this.outputFile(flags.output) : parseNewMember(flags);
    const printer = await this.reportPrinter();
    const { parseTarget } = await import("../../backup/backup-source.js");
    const { restoreBackup } = await import("../../backup/backup-restore.js");
    const source = {
      url,
      identity: flags.identity,
      timeline: flags.timeline,
      target: parseTarget(flags, this.given),
      revivesCredentials: flags["revive-credentials"],
    };
    await printer.write(await restoreBackup(source, destination, { bumpRevision, marksCompacted, allowsUncertain }));
  }

  private outputFile(path: string): string {
    const other = Object.keys(newMemberFlags).find((name) => this.given.has(name));
    if (other !== undefined)
      throw badArguments(`--${other} cannot be used with --output, which writes no data directory`);
    if (path === "" || path === "-") throw badArguments("--output needs the name of a file");
    return path;
  }
}
