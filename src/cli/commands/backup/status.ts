/** `backup status`: reports how far the cluster's continuous backup reaches. etcdctl has no such command. */
import { BaseCommand, type Call } from "../../base-command.js";
import { duration } from "../../command-line/flags.js";
import { badArguments, ExitCode, Failure, quietFailure } from "../../failure.js";

export default class BackupStatus extends BaseCommand<typeof BackupStatus> {
  static override summary = "Shows how far the continuous backup is behind, and its problems";
  static override description =
    "Shows the newest write that can be restored, the lag, the last snapshot and the last error, as the leader reports them. The\n" +
    "lag is the age of the oldest change that cannot be restored yet, so it is 0 in an idle cluster. The leader also lists the\n" +
    "object store to find missing and unreadable objects, which can take several seconds. With authentication enabled, the root\n" +
    "role is required.\n\n" +
    "The exit code is 0 if the backup is healthy. It is 1 if the backup is not configured, is failing, has an unresolved problem,\n" +
    "cannot restore anything yet, or lags by more than --max-lag. A warning does not change the exit code.\n\n" +
    "-w json prints {healthy, reasons, url, timeline, encrypted, revision, safe_revision, safe_time, lag_ms, snapshot_time,\n" +
    "uploading_snapshot, failing, last_error, last_error_time, problems: [{message, resolved}]}. Unknown values are null. Where they\n" +
    "apply, it also has warnings and unbroken_since: {revision, time}.";
  static override isDestructive = false;
  static override examples = ["litectl backup status", "litectl backup status --max-lag 5m -w json"];
  static override flags = {
    "max-lag": duration({
      summary: "maximum lag of a healthy backup; 0 means 30s plus the server's --backup-interval",
    }),
  };

  protected async execute({ args, flags }: Call<typeof BackupStatus>): Promise<void> {
    if (args.length > 0) {
      throw badArguments(
        "'backup status' takes no arguments: select the cluster with --endpoints, or use 'backup list URL' to inspect a backup",
      );
    }
    if (flags["max-lag"] < 0n) throw badArguments("--max-lag must not be negative");
    const [{ fetchBackupState, findBackupFaults }, { backupStatusReport }] = await Promise.all([
      import("../../../admin/health/backup-status.js"),
      import("../../backup/backup-status-report.js"),
    ]);
    await using session = await this.connect("report");
    // The first call fails within the usual timeout if the cluster is down. Only the listing needs the longer one.
    const state =
      (await fetchBackupState(session.raw, false, session.deadline())) &&
      (await fetchBackupState(session.raw, true, session.longDeadline()));
    if (state === undefined) {
      throw new Failure(
        ExitCode.Error,
        "this server has no continuous backup: it is etcd. " +
          "To back it up with periodic snapshots, see 'litectl help snapshot agent'",
      );
    }
    const faults = findBackupFaults(state, Number(flags["max-lag"]) / 1e6 || undefined);
    await session.print(backupStatusReport(state, faults, Date.now()));
    if (faults.length > 0) throw quietFailure(ExitCode.Error);
  }
}
