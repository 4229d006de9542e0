/** `revert`: restores a key, or all keys with a prefix, to the values at an earlier revision. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { State } from "../../admin/keys/compare-and-swap.js";
import { byteTextToBytes, goQuote } from "../../base/go/go-formats.js";
import type { BackupKeys } from "../backup/revert-from-backup.js";
import { BaseCommand, type Call } from "../base-command.js";
import { backupSourceFlags, tempDirFlag } from "../command-line/backup-flags.js";
import { atFlag, integer } from "../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import type { Session } from "../session/session.js";

export default class Revert extends BaseCommand<typeof Revert> {
  static override summary = "Restores keys to their values at an earlier revision";
  static override description =
    "Restores the key's value at the target revision. If the key did not exist then, it is deleted. Shows the diff at a\n" +
    "terminal or with --values, and otherwise the sizes.\n" +
    "Nothing is written if the key changes concurrently. The key keeps its current lease. A compacted revision needs --from-backup.\n\n" +
    "A key with a lease belongs to a running client, so it is neither deleted nor recreated. A key that now has a different\n" +
    "lease is skipped too. Without --prefix, the exit code is 1 if the key is skipped.\n\n" +
    "With --prefix, deleted keys are restored, and newer keys are kept unless you pass --delete-new. The revert is atomic\n" +
    "if the server accepts it as one transaction (by default 128 keys and 1.5 MiB), up to 16 MiB or the --max-request-bytes\n" +
    "that you pass. A larger revert runs in batches, and its summary shows the number of transactions. If keys change\n" +
    "concurrently, it skips them and exits with code 1.\n\n" +
    "With --from-backup, the old keys are read from a backup, which is first restored into --temp-dir. --to and --at then\n" +
    "name a point of the backup, and --until still names a revision of the cluster. The point is printed to stderr.\n\n" +
    '-w json prints {key, outcome, revision, dry_run}. "outcome" is written, deleted or unchanged. With --prefix it can also\n' +
    'be kept, conflict, released, held or taken. "revision" is the new revision (the key\'s mod revision in a dry run).';
  static override usage = "revert [options] <key> (--to <revision> | --at <time>)";
  static override category = "keyValue";
  static override examples = [
    "litectl revert config/colour --to 41",
    "litectl revert --prefix config/ --at 14:00 --dry-run",
    "litectl revert --prefix config/ --at 14:02 --from-backup s3://bucket/prod --identity key.txt",
  ];
  static override args = { key: Args.string({ required: true }) };
  static override flags = {
    at: atFlag,
    "delete-new": Flags.boolean({ summary: "with --prefix, also delete keys created after the target revision" }),
    "dry-run": Flags.boolean({ summary: "show the changes without writing" }),
    "from-backup": Flags.string({
      summary: "read the old keys from the backup at s3://BUCKET/PREFIX or file:///PATH",
      default: "",
    }),
    ...backupSourceFlags,
    "no-leases": Flags.boolean({
      summary: "also restore keys that had a lease; deleted keys get no lease and never expire",
    }),
    prefix: Flags.boolean({ summary: "revert all keys with this prefix" }),
    rev: integer({ summary: "same as --to" }),
    "temp-dir": tempDirFlag,
    to: integer({ summary: "revision to revert to" }),
    until: integer({
      summary: "with --prefix, revert only the changes up to this revision, and skip keys changed after it",
    }),
    values: Flags.boolean({ summary: "show a diff of the values; the default at a terminal" }),
  };

  protected async execute({ args, flags: values }: Call<typeof Revert>): Promise<void> {
    const [name] = args;
    const { prefix: isPrefix, "delete-new": deletesNew, at, until } = values;
    if (name === undefined || args.length !== 1 || (name === "" && !isPrefix))
      throw badArguments("'revert' takes one argument: the key or prefix");
    if (deletesNew && !isPrefix) throw badArguments("--delete-new requires --prefix");
    if (this.given.has("until") && !isPrefix) throw badArguments("--until requires --prefix");
    if (this.given.has("rev") && this.given.has("to"))
      throw badArguments("--rev is another name for --to: pass only one");
    const backupFlag = ["identity", "timeline", "temp-dir"].find((flag) => this.given.has(flag));
    if (backupFlag !== undefined && !this.given.has("from-backup"))
      throw badArguments(`--${backupFlag} requires --from-backup`);
    const flag = this.given.has("rev") ? "rev" : "to";
    const to = values[flag];
    const resolveRevision = await this.revisionResolver({ revision: to, at, flag: `--${flag}` });
    if (at === "" && to <= 0n)
      throw badArguments("'revert' needs --to with a revision of 1 or more, or --at with a time");
    const key = byteTextToBytes(name);
    if (this.given.has("from-backup")) return await this.revertFromBackup(key, { ...values, to });
    await using session = await this.connectForRevert();
    const revision = await resolveRevision(session);
    if (this.given.has("until") && until <= revision)
      throw badArguments(`--until must be later than revision ${revision}`);
    await revert(session, { key, revision }, values);
  }

  private async revertFromBackup(key: Uint8Array, values: RevertFlags): Promise<void> {
    const {
      "from-backup": url,
      "temp-dir": tempDir,
      identity,
      timeline,
      at,
      to: rev,
      prefix: isPrefix,
      until,
    } = values;
    // The cluster may have been restored since, so its revisions cannot be compared with those of the backup.
    if (this.given.has("until") && until <= 0n) throw badArguments("--until needs a revision of 1 or more");
    const { parseRevertSource, withBackupKeys } = await import("../backup/revert-from-backup.js");
    const source = parseRevertSource({ url, tempDir, identity, timeline, at, rev });
    await using session = await this.connectForRevert();
    await withBackupKeys(session, { source, scope: { key, isPrefix, until } }, (backup) =>
      revert(session, { key, revision: backup.revision, backup }, values),
    );
  }

  private async connectForRevert(): Promise<Session> {
    return await this.connect("report", { ...(await this.sessionConfig("report")), sendsLargeRequests: true });
  }
}

type RevertFlags = Call<typeof Revert>["flags"];

interface RevertTarget {
  /** The key or the prefix. */
  readonly key: Uint8Array;
  readonly revision: bigint;
  /** The source of the old keys. By default, they are read from the cluster's history. */
  readonly backup?: BackupKeys;
}

async function revert(session: Session, { key, revision, backup }: RevertTarget, values: RevertFlags): Promise<void> {
  const { "dry-run": isDryRun, "delete-new": deletesNew, "no-leases": ignoresLeases, until } = values;
  const { readKeyState, revertPrefix } = await import("../keys/key-change-report.js");
  if (!values.prefix) {
    const old = backup === undefined ? await readKeyState(session, key, revision) : backup.one();
    if (old === undefined) await (await import("../session/readable-keys.js")).checkKnown(session, key);
    return await revertOne(session, { key, old, isDryRun, ignoresLeases });
  }
  await revertPrefix(session, {
    prefix: key,
    revision,
    backupKeys: backup?.pages(),
    ...(until > 0n ? { until } : {}),
    deletesNew,
    ignoresLeases,
    isDryRun,
    options: session.longDeadline(),
  });
}

interface RevertOptions {
  readonly key: Uint8Array;
  readonly old: State;
  readonly isDryRun: boolean;
  readonly ignoresLeases: boolean;
}

async function revertOne(session: Session, { key, old, isDryRun, ignoresLeases }: RevertOptions): Promise<void> {
  const { apply, isSameValue } = await import("../../admin/keys/compare-and-swap.js");
  const { skipReason } = await import("../../admin/keys/revert-leases.js");
  const { reportChange, skipTexts, readKeyState } = await import("../keys/key-change-report.js");
  const before = await readKeyState(session, key);
  const change = { key, before, after: old?.value, lease: ignoresLeases ? undefined : old?.lease };
  const modRevision = before?.modRevision ?? 0n;
  if (isSameValue(before?.value, change.after))
    return await reportChange(session, change, { revision: modRevision, mode: "done" });
  const reason = skipReason(change);
  if (reason !== undefined) {
    const remedy = reason === "held" ? "use 'del' to delete it anyway" : "use --no-leases to restore the value anyway";
    throw new Failure(ExitCode.Error, `${goQuote(key)} was not reverted, because ${skipTexts[reason]}: ${remedy}`);
  }
  if (isDryRun) return await reportChange(session, change, { revision: modRevision, mode: "dry-run" });
  const revision = await apply(session.store, change, session.deadline()).catch((error: unknown) => {
    if (!session.isError(error, "Conflict")) throw error;
    const problem = `${goQuote(key)} was changed concurrently, so nothing was written: check its value and try again`;
    throw new Failure(ExitCode.Error, problem, { cause: error });
  });
  await reportChange(session, change, { revision, mode: "done" });
}
