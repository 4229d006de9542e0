/** `history`: prints the changes of a key, or of all keys with a prefix, that have not been compacted. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { HistoryEntry } from "../../admin/keys/key-history.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { singleArgument } from "../command-line/argument-checks.js";
import { backupPointFlags, checkPointFlags, copyFlags, copyText } from "../command-line/backup-flags.js";
import { integer } from "../command-line/flags.js";
import { badArguments, badFeature } from "../failure.js";
import { decodeFlags, decodeText, pairView, parseDecoding } from "../output/decode-flag.js";
import type { ReportItem } from "../output/report.js";
import type { Session } from "../session/session.js";

export default class History extends BaseCommand<typeof History> {
  static override summary = "Shows the changes of a key, or of all keys with a prefix";
  static override description =
    "Shows every uncompacted revision of a key, oldest first. On a terminal, also shows the time and user of each change\n" +
    "(litecd only). With --prefix, lists the changes of all keys with the prefix, each with its time, its user and its\n" +
    "size. A terminal, --values or --diff shows a diff instead of the size. --since needs litecd; with etcd, use --from-rev.\n" +
    `${decodeText}\n\n` +
    '-w json prints {revision, change} per line. "change" is created, changed, deleted or compacted (older history is gone).\n' +
    'Puts add {version, value, lease}. If known, "time" (UTC) and "user" are included. "expired_lease" is the lease whose\n' +
    'expiry deleted the key. "uncertain" means that the leader\'s clock was wrong. --prefix adds {key, size, previous_size}.\n' +
    `It has {value, previous_value, diff, summary} only with --values.\n\n${copyText}`;
  static override category = "keyValue";
  static override isDestructive = false;
  static override examples = [
    "litectl history config/colour",
    "litectl history config/colour --diff",
    "litectl history --prefix config/ --since 1d",
  ];
  static override args = { key: Args.string({ required: true }) };
  static override flags = {
    ...backupPointFlags,
    ...copyFlags,
    ...decodeFlags,
    diff: Flags.boolean({ summary: "show a full line diff between consecutive values" }),
    "from-rev": integer({ summary: "show only the changes in this revision and later ones" }),
    prefix: Flags.boolean({ summary: "show the changes of all keys with this prefix" }),
    since: Flags.string({
      summary: "show only the changes since a time: 1d, 14:00, 'yesterday 14:00' or 2026-12-21T14:00:30Z",
      default: "",
    }),
    values: Flags.boolean({ summary: "with --prefix, show the values; the default at a terminal" }),
  };

  protected async execute({ args, flags }: Call<typeof History>): Promise<void> {
    const name = singleArgument(args, `'history' takes one argument: the ${flags.prefix ? "prefix" : "key"}`);
    if (name === "" && !flags.prefix) throw badArguments("the key is empty: to show all keys, add --prefix");
    if (this.given.has("values") && !flags.prefix) throw badArguments("--values requires --prefix");
    const decoding = parseDecoding(flags.decode);
    const findStart = await this.startResolver(flags);
    checkPointFlags(this.given);
    await using session = await this.connectOrOpenCopy("report");
    if (flags.diff && session.printer.format !== "simple") throw badFeature("--diff is only for `--write-out=simple`");
    const { historyReport, prefixHistoryReport } = await import("../output/change-lines.js");
    const { printNote } = await import("../output/report.js");
    const { keyAfter, keyText, prefixInterval } = await import("../../base/keys/keys.js");
    const { valueTextFor, withFailuresDescribed } = await import("../output/value-diff.js");
    const { printChanges } = await import("../keys/change-history.js");
    const key = byteTextToBytes(name);
    const style = { withDifferences: flags.diff, isHumanReadable: session.isHumanReadable };
    const from = await findStart?.(session);
    const noneSince = `no changes since ${flags.since === "" ? `revision ${from}` : "that time"}`;
    if (flags.prefix) {
      const showsValues = this.given.has("values") ? flags.values : flags.diff || session.isHumanReadable;
      const toText = showsValues ? await valueTextFor(session, decoding) : undefined;
      const plan = { ...style, toText, isHex: session.values.hex };
      const report = (entry: HistoryEntry, changed: Uint8Array) => prefixHistoryReport(entry, changed, plan);
      if (!(await printChanges(session, { keys: prefixInterval(keyText(key)), from: from ?? 1n, report })))
        await printNote(session, from === undefined ? "no changes under this prefix" : noneSince);
      return;
    }
    const view = withFailuresDescribed(await pairView(session, decoding, flags.diff ? "always" : "on-terminal"));
    const report = (entry: HistoryEntry) => historyReport(entry, { ...style, key, view });
    if (from === undefined) return await printWholeHistory(session, key, report);
    const keys = { start: keyText(key), end: keyAfter(keyText(key)) };
    if (!(await printChanges(session, { keys, from, report }))) await printNote(session, noneSince);
  }

  /**
   * Returns a function that determines the first revision to show, or undefined if the whole history is wanted. Throws Failure (exit code
   * 128) if the flags are invalid.
   */
  private async startResolver({
    since,
    "from-rev": revision,
  }: Call<typeof History>["flags"]): Promise<((session: Session) => Promise<bigint>) | undefined> {
    if (!this.given.has("from-rev")) {
      return this.given.has("since")
        ? (await import("../session/revision-at-time.js")).sinceResolver(since)
        : undefined;
    }
    if (this.given.has("since"))
      throw badArguments("`--since` and `--from-rev` cannot be set at the same time, choose one");
    if (revision < 1n) throw badArguments(`invalid revision ${revision} for --from-rev: use 1 or more`);
    return async () => revision;
  }
}

async function printWholeHistory(
  session: Session,
  key: Uint8Array,
  report: (entry: HistoryEntry) => ReportItem,
): Promise<void> {
  const { readWholeHistory } = await import("../../admin/changes/whole-history.js");
  const { printNote, printReport } = await import("../output/report.js");
  let isEmpty = true;
  for await (const entry of readWholeHistory(session.client, key, session.longDeadline())) {
    await printReport(session, [report(entry)]);
    isEmpty = false;
  }
  if (isEmpty) await printNote(session, "the key has no history: it never existed, or was deleted and compacted");
}
