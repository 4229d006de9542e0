/** `snapshot agent`: takes and verifies snapshots on schedule and removes old ones. etcdctl has no such command. */
import { milliseconds } from "../../../base/go.js";
import { badArguments } from "../../../explore/failure.js";
import { BaseCommand, type Call, oclifFlags } from "../../command.js";
import { boolean, durationWithDays, integer, text } from "../../command-line/flags.js";

const flags = {
  "after-save": text("shell command to run for each new snapshot, whose file is $1 in it"),
  "after-save-timeout": durationWithDays("time that this command may take", 600n),
  interval: durationWithDays("time from one snapshot to the next", 3600n),
  keep: integer("snapshots to keep; 0 is any number", { initial: 24n, sign: "unsigned" }),
  "keep-for": durationWithDays("age at which a snapshot goes, whatever --keep says; 0 is any age", 0n),
  once: boolean("take one snapshot now and end, for cron"),
} as const;

export default class SnapshotAgentCommand extends BaseCommand<typeof flags> {
  static override summary = "Takes snapshots on schedule, verifies them and removes old ones";
  static override usage = "snapshot agent [options] <directory>";
  static override description =
    "Saves a snapshot of the first endpoint that answers into the directory, checks it, and only then removes what is more\n" +
    "than --keep or older than --keep-for; the newest one always stays. What fails is tried again, sooner than --interval.\n" +
    "--after-save is for a copy on another machine. While it fails, or has not ended in --after-save-timeout, it is tried\n" +
    "again, until the snapshot is gone; --keep holds for snapshots that were not sent, too. With --once the exit code is 5.\n" +
    "Prints a line for each event (-w json: an object), and ends when it gets SIGTERM or SIGINT. Other files in the\n" +
    "directory are left alone; every cluster needs a directory of its own.";
  static override examples = [
    "litectl snapshot agent --interval 1h --keep 48 /var/backups/etcd",
    "litectl snapshot agent --after-save 'aws s3 cp \"$1\" s3://backups/etcd/' /var/backups/etcd",
    "litectl snapshot agent --once --keep-for 30d /var/backups/etcd",
  ];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: values }: Call<typeof flags>): Promise<void> {
    const [directory] = args;
    if (directory === undefined || args.length !== 1)
      throw badArguments("snapshot agent expects one argument <directory>");
    if (values.interval <= 0n) throw badArguments("--interval must be longer than 0s");
    const command = values["after-save"];
    if (values["after-save-timeout"] <= 0n) throw badArguments("--after-save-timeout must be longer than 0s");
    const facts = await this.sessionFacts("event");
    const { startAgent } = await import("../../tasks/snapshot-agent.js");
    await startAgent(facts, {
      directory,
      intervalMs: milliseconds(values.interval),
      retention: { countMax: Number(values.keep), ageMsMax: milliseconds(values["keep-for"]) },
      afterSave: command === "" ? undefined : { command, timeoutMs: milliseconds(values["after-save-timeout"]) },
      span: values.once ? "one snapshot" : "until interrupted",
    });
  }
}
