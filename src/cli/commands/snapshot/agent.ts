/** `snapshot agent`: takes and verifies snapshots on a schedule and removes old ones. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { milliseconds } from "../../../base/go-formats.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { duration, integer, seconds } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";

export default class SnapshotAgentCommand extends BaseCommand<typeof SnapshotAgentCommand> {
  static override summary = "Takes snapshots on a schedule, verifies them and removes old ones";
  static override isDestructive = false;
  static override description =
    "Saves a snapshot from the first endpoint that responds, verifies it, and then removes snapshots beyond --keep or\n" +
    "older than --keep-for. The newest is always kept. A failed snapshot is retried without waiting for --interval.\n" +
    "Use --after-save to copy snapshots elsewhere. If that command fails or times out, it is retried while the snapshot\n" +
    "exists. --keep also removes snapshots that were not copied. With --once, a failure gives exit code 5.\n" +
    "Prints one line per event (an object with -w json) and exits on SIGTERM or SIGINT. Other files in the directory are\n" +
    "left alone. Use a separate directory for each cluster.";
  static override examples = [
    "litectl snapshot agent --interval 1h --keep 48 /var/backups/etcd",
    "litectl snapshot agent --after-save 'aws s3 cp \"$1\" s3://backups/etcd/' /var/backups/etcd",
    "litectl snapshot agent --once --keep-for 30d /var/backups/etcd",
  ];
  static override args = { directory: Args.string({ required: true }) };
  static override flags = {
    "after-save": Flags.string({ summary: "shell command to run for each new snapshot; $1 is the file", default: "" }),
    "after-save-timeout": duration({ summary: "timeout for --after-save", default: seconds(600n), days: true }),
    interval: duration({ summary: "time between snapshots", default: seconds(3600n), days: true }),
    keep: integer({ summary: "snapshots to keep; 0 is no limit", default: 24n, sign: "unsigned" }),
    "keep-for": duration({
      summary: "remove snapshots older than this, regardless of --keep; 0 is no limit",
      days: true,
    }),
    once: Flags.boolean({ summary: "take one snapshot and exit, for cron" }),
  };

  protected async execute({ args, flags: values }: Call<typeof SnapshotAgentCommand>): Promise<void> {
    const [directory] = args;
    if (directory === undefined || args.length !== 1)
      throw badArguments("snapshot agent expects one argument <directory>");
    if (values.interval <= 0n) throw badArguments("--interval must be longer than 0s");
    const command = values["after-save"];
    if (values["after-save-timeout"] <= 0n) throw badArguments("--after-save-timeout must be longer than 0s");
    const sessionConfig = await this.sessionConfig("event");
    const { startAgent } = await import("../../tasks/snapshot-agent.js");
    await startAgent(sessionConfig, {
      directory,
      intervalMs: milliseconds(values.interval),
      retention: { countMax: Number(values.keep), ageMsMax: milliseconds(values["keep-for"]) },
      afterSave: command === "" ? undefined : { command, timeoutMs: milliseconds(values["after-save-timeout"]) },
      span: values.once ? "one snapshot" : "until interrupted",
    });
  }
}
