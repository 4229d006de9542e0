/** `diff`: compares the keys of two clusters, or two revisions or prefixes of one cluster. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { Comparison, KeyDifference } from "../../admin/keys/compare-keys.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../base-command.js";
import { copyFlags, copyText } from "../command-line/backup-flags.js";
import { atFlag, integer } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import { decodeFlags, parseDecoding } from "../output/decode-flag.js";
import type { ValueText } from "../output/value-diff.js";
import type { Session } from "../session/session.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";
import {
  checkEvenPrefixes,
  createComparison,
  destinationAddress,
  destinationFlags,
  moveFlags,
  openDestination,
  parseKeyMove,
} from "../transfer/destination.js";

export default class DiffCommand extends BaseCommand<typeof DiffCommand> {
  static override summary = "Compares the keys of two clusters, or two revisions or prefixes of one cluster";
  static override description =
    'Lists every key that differs: "-" if missing at the destination, "+" if only there, "~" if the value differs.\n' +
    "The exit code is 0 if there are no differences, 1 if there are some, and 2 or more on error.\n" +
    "Each side is read at a single revision, so concurrent writes may show up as differences.\n" +
    "With --at or --rev and no destination, compares the cluster's past state with its current state.\n" +
    "With only --dest-prefix or --no-dest-prefix, compares two prefixes of one cluster, both at the same revision.\n\n" +
    '--values adds a line diff below each key: "-" lines are from the source, and "+" lines are from the destination. JSON is\n' +
    "indented, and a binary value is described. With -w json, --values adds {source_value, dest_value} in base64,\n" +
    `{source_value_text, dest_value_text} for readable values, and {diff}.\n\n${copyText}\n` +
    "The snapshot or backup is the source. Without a destination, it is compared with the cluster's current state.";
  static override category = "transfer";
  static override isDestructive = false;
  static override examples = [
    "litectl diff --endpoints 10.0.0.7:2379 127.0.0.1:2379",
    "litectl diff --at 14:00 --prefix config/",
    "litectl diff --prefix staging/ --dest-prefix prod/ --values",
  ];
  static override args = { destination: Args.string() };
  static override flags = {
    "allow-empty": Flags.boolean({ summary: "succeed even if no key has or had the prefix" }),
    at: atFlag,
    ...copyFlags,
    ...decodeFlags,
    ...destinationFlags,
    ...moveFlags,
    leases: Flags.boolean({ summary: "also compare lease IDs" }),
    prefix: Flags.string({ summary: "compare only keys with this prefix", default: "" }),
    rev: integer({ summary: "read the source at this revision; 0 is the latest" }),
    values: Flags.boolean({ summary: "show a line diff of the values" }),
  };

  protected override readonly exitsLikeDiff = true;

  protected async execute({ args, flags: values }: Call<typeof DiffCommand>): Promise<void> {
    const isHistorical = values.at !== "" || values.rev !== 0n || this.readsCopy;
    const move = parseKeyMove(values);
    const isRenamed = Buffer.compare(move.prefix, move.destPrefix) !== 0;
    const hasDestination = args.length > 0 || values["dest-context"] !== "" || !(isHistorical || isRenamed);
    if (args.length > 1) throw badArguments(missingSideText);
    const address = hasDestination ? destinationAddress(args[0], values, missingSideText) : undefined;
    if (!hasDestination) this.refuseDestinationFlags();
    const decoding = parseDecoding(values.decode);
    if (decoding !== undefined && !values.values) throw badArguments("--decode needs --values");
    const resolveRevision = await this.revisionResolver({ revision: values.rev, at: values.at });
    await using source = await this.connectOrOpenCopy("difference");
    const toText = values.values
      ? await (await import("../output/value-diff.js")).valueTextFor(source, decoding)
      : undefined;
    const openCluster = () => (this.readsCopy ? this.connect("difference") : undefined);
    await using other = await (hasDestination ? openDestination(source, address, values) : openCluster());
    const plan = { ...move, withLeases: values.leases, revision: await resolveRevision(source), destRevision: 0n };
    const { checkKnown, checkReadable } = await import("../session/readable-keys.js");
    await checkReadable(source, move.prefix, "--prefix");
    if (other !== undefined || isRenamed)
      await checkReadable(other ?? source, move.destPrefix, isRenamed ? "--dest-prefix" : "--prefix");
    if (!hasDestination && !isHistorical) {
      checkEvenPrefixes(move);
      const { scanRange } = await import("../../admin/keys/ranges.js");
      const reading = { ...source.longDeadline(), limit: 1, keysOnly: true };
      plan.revision = plan.destRevision = (await source.client.list(scanRange(move.prefix), reading)).header.revision;
    }
    const diff = await createComparison(source, other ?? source, plan);
    await report(source, diff, toText);
    if (diff.done === 0 && !values["allow-empty"])
      await checkKnown(source, move, "correct --prefix, or pass --allow-empty");
    const { state } = diff;
    await source.print({ kind: "summary", message: formatSummary(diff), counts: { ...state } });
    this.isResultNegative = state.missing + state.surplus + state.changed > 0;
  }

  private refuseDestinationFlags(): void {
    const flag = Object.keys(destinationFlags).find((name) => name !== "dest-context" && this.given.has(name));
    if (flag !== undefined) throw badArguments(`--${flag} needs a destination: add its address or --dest-context`);
  }
}

const missingSideText =
  "'diff' needs one destination argument, --at or --rev to compare with an earlier revision, " +
  "or a --dest-prefix that differs from --prefix";

/** Prints the differences as they are found, and shows progress on a terminal. `toText` is set if values are shown. */
async function report(session: Session, diff: Comparison, toText: ValueText | undefined): Promise<void> {
  using progress = new ProgressLine(keyProgress("comparing", () => diff));
  for await (const differences of diff.run()) {
    if (differences.length > 0) progress.clear();
    for (const difference of differences) await printDifference(session, difference, toText);
  }
}

async function printDifference(session: Session, found: KeyDifference, toText: ValueText | undefined): Promise<void> {
  const { difference, key, here, there } = found;
  const isEscaped = session.isHumanReadable && !session.values.hex;
  const result = { kind: "difference", difference, key: isEscaped ? Buffer.from(escapeToOneLine(key)) : key } as const;
  if (toText === undefined) return await session.print(result);
  const { diffValues, indentedDiff, shownLines } = await import("../output/value-diff.js");
  const { printReport } = await import("../output/report.js");
  const diff = diffValues(toText, key, { before: here?.value, after: there?.value });
  await session.print({ ...result, values: { source: here?.value, dest: there?.value, diff: diff.lines } });
  if (session.printer.format !== "simple") return;
  const note = diff.summary ?? diff.note;
  await printReport(session, [{ text: (formatter) => indentedDiff(formatter, shownLines(diff), note), data: {} }]);
}

function formatSummary({ state, done }: Comparison): string {
  const { same, missing, surplus, changed } = state;
  if (done === same) return `${formatCount(same, "key")} compared, all identical`;
  const parts = [`${missing} missing`, `${surplus} surplus`, `${changed} changed`];
  return `${formatCount(done, "key")} compared: ${same} identical, ${parts.join(", ")}`;
}
