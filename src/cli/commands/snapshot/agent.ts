/** `snapshot agent`: takes and verifies snapshots on a schedule and removes old ones. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { milliseconds } from "../../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { acceptLossFlag, duration, integer, list, seconds } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";
import type { StorePlan } from "../../snapshot/agent/store-destination.js";

export default class SnapshotAgentCommand extends BaseCommand<typeof SnapshotAgentCommand> {
  static override summary = "Takes snapshots on a schedule, verifies them and removes old ones";
  static override isDestructive = false;
  static override description =
    "Saves a snapshot from the first member that is up to date, verifies it, and then removes snapshots beyond --keep or\n" +
    "older than --keep-for. The newest is always kept. A failed snapshot is retried without waiting for --interval.\n" +
    "If the revision falls or the cluster ID changes, the agent warns, and keeps earlier snapshots until you delete them.\n" +
    "Use --after-save to copy snapshots elsewhere. If that command fails or times out, it is retried while the snapshot\n" +
    "exists. --keep also removes snapshots that were not copied. With --once, a failure gives exit code 5.\n" +
    "Prints one line per event (an object with -w json) and exits on SIGTERM or SIGINT. Other files in the directory are\n" +
    "left alone. Use a separate directory for each cluster.\n\n" +
    "Instead of a directory, you can pass s3://bucket/prefix or file:///dir. The agent then verifies each snapshot in\n" +
    "--temp-dir, compresses it, encrypts it if you pass --recipient, and uploads it. 'backup list', 'backup verify',\n" +
    "'backup restore' and 'revert --from-backup' read such snapshots. S3 is configured with the AWS_* variables.";
  static override examples = [
    "litectl snapshot agent --interval 1h --keep 48 /var/backups/etcd",
    "litectl snapshot agent --after-save 'aws s3 cp \"$1\" s3://backups/etcd/' /var/backups/etcd",
    "litectl snapshot agent --once --keep-for 30d /var/backups/etcd",
    "litectl snapshot agent --recipient age1... s3://backups/etcd",
  ];
  static override args = { directory: Args.string({ required: true }) };
  static override flags = {
    "accept-loss": acceptLossFlag,
    "after-save": Flags.string({
      summary: "shell command to run for each new snapshot; $1 is the file or its URL",
      default: "",
    }),
    "after-save-timeout": duration({ summary: "timeout for --after-save", default: seconds(600n), days: true }),
    interval: duration({ summary: "time between snapshots", default: seconds(3600n), days: true }),
    keep: integer({ summary: "snapshots to keep; 0 is no limit", default: 24n, sign: "unsigned" }),
    "keep-for": duration({
      summary: "remove snapshots older than this, regardless of --keep; 0 is no limit",
      days: true,
    }),
    once: Flags.boolean({ summary: "take one snapshot and exit, for cron" }),
    recipient: list({ summary: "with a URL, encrypt for this age public key; can be repeated" }),
    "temp-dir": Flags.string({
      summary: "with a URL, where a snapshot is stored until it is uploaded; by default $TMPDIR",
      default: "",
    }),
  };

  protected async execute({ args, flags: values }: Call<typeof SnapshotAgentCommand>): Promise<void> {
    const directory = singleArgument(args, "snapshot agent expects one argument <directory>");
    if (values.interval <= 0n) throw badArguments("--interval must be longer than 0s");
    const command = values["after-save"];
    if (values["after-save-timeout"] <= 0n) throw badArguments("--after-save-timeout must be longer than 0s");
    const destination = await this.destination(directory, values);
    const sessionConfig = await this.sessionConfig("event");
    const { startAgent } = await import("../../snapshot/snapshot-agent.js");
    await startAgent(sessionConfig, {
      destination,
      intervalMs: milliseconds(values.interval),
      retention: { countMax: Number(values.keep), ageMsMax: milliseconds(values["keep-for"]) },
      afterSave: command === "" ? undefined : { command, timeoutMs: milliseconds(values["after-save-timeout"]) },
      span: values.once ? "one snapshot" : "until interrupted",
    });
  }

  private async destination(
    argument: string,
    { recipient: recipients, "temp-dir": tempDir }: Call<typeof SnapshotAgentCommand>["flags"],
  ): Promise<string | StorePlan> {
    // Any scheme counts, so that an unsupported one is refused instead of becoming the name of a directory.
    if (/^(?:[a-z][a-z0-9+.-]*:\/|s3:|file:)\//i.test(argument)) {
      if (this.given.has("recipient") && recipients.length === 0)
        throw badArguments(
          "--recipient is empty: pass an age public key, or omit the flag to upload without encryption",
        );
      return { url: argument, recipients, tempDir };
    }
    const flag = ["recipient", "temp-dir"].find((name) => this.given.has(name));
    if (flag === undefined) return argument;
    throw badArguments(`--${flag} requires a URL: use file:///dir for a directory, or s3://bucket/prefix`);
  }
}
