/** `backup verify`: checks the objects of a backup, and restores it on trial. */
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { backupPointFlags, backupSourceFlags, backupUrl, tempDirFlag } from "../../command-line/backup-flags.js";
import { duration, list } from "../../command-line/flags.js";
import { badArguments, ExitCode, quietFailure } from "../../failure.js";

export default class BackupVerify extends BaseCommand<typeof BackupVerify> {
  static override summary = "Verifies a backup with a trial restore";
  static override description =
    "Checks that no object of a timeline is missing, and downloads each to check its checksum. Restores the latest state into a\n" +
    "temporary directory, and compares it with the hashes that the cluster recorded. Needs no cluster. Without --timeline,\n" +
    "checks every timeline, and fails if any of them fails. Pass the timeline of a retired cluster as --skip-timeline.\n\n" +
    "Exits with code 0 if the backup is sound, even with warnings, and with code 1 if it has a problem. A higher code means that\n" +
    "the check could not be made, for example 2 if the store cannot be read.";
  static override examples = [
    "litectl backup verify s3://bucket/prod --identity key.txt",
    "litectl backup verify s3://bucket/prod --skip-restore --max-age 1h",
  ];
  static override isDestructive = false;
  static override args = { url: Args.string({ required: true }) };
  static override flags = {
    ...backupSourceFlags,
    ...backupPointFlags,
    "max-age": duration({
      summary: "fail if a timeline's newest point is older than this; an idle cluster adds no points; 0 is no limit",
      days: true,
    }),
    "skip-older": Flags.boolean({ summary: "download only the objects that the trial restore needs" }),
    "skip-restore": Flags.boolean({ summary: "check only the listing and the checksums, which needs no identity" }),
    "skip-timeline": list({ summary: "timeline that is not checked, or a unique prefix of its ID; repeatable" }),
    "temp-dir": tempDirFlag,
  };

  protected async execute({ args, flags }: Call<typeof BackupVerify>): Promise<void> {
    const url = backupUrl("backup verify", args);
    const unused = ["at", "rev", "skip-older"].find((name) => this.given.has(name));
    if (flags["skip-restore"] && unused !== undefined)
      throw badArguments(`--${unused} cannot be used with --skip-restore`);
    if (flags.timeline !== "" && this.given.has("skip-timeline"))
      throw badArguments("--skip-timeline cannot be used with --timeline");
    if (flags["max-age"] < 0n) throw badArguments("--max-age must not be negative");
    const printer = await this.reportPrinter();
    const { parseTarget } = await import("../../backup/backup-source.js");
    const { verifyBackup } = await import("../../backup/backup-verify.js");
    const source = { url, identity: flags.identity, timeline: flags.timeline, target: parseTarget(flags, this.given) };
    const { report, isSound } = await verifyBackup(source, {
      restores: !flags["skip-restore"],
      checksAll: !flags["skip-older"],
      skipped: flags["skip-timeline"],
      tempDir: flags["temp-dir"],
      ageNsMax: flags["max-age"],
    });
    await printer.write(report);
    if (!isSound) throw quietFailure(ExitCode.Error);
  }
}
