/** `tree`: shows the key hierarchy with key counts. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { Branch, OmittedBranches, Order, Tree, TreePlan } from "../../admin/keys/tree.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { type KeyText, keyBytes, keyText, prefixInterval } from "../../base/keys/keys.js";
import { formatCount, humanSize } from "../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../base-command.js";
import { copyFlags, copyText } from "../command-line/backup-flags.js";
import { atFlag, type FlagValues, integer } from "../command-line/flags.js";
import { badArguments, badFeature } from "../failure.js";
import type { ReportItem, TextFormatter } from "../output/report.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";
import { writeError } from "../terminal/streams.js";

const orders: readonly Order[] = ["name", "count", "size", "history", "changes"];

export default class TreeCommand extends BaseCommand<typeof TreeCommand> {
  static override summary = "Shows the key hierarchy with key counts";
  static override description =
    "Shows the top level of the keyspace, or the level below a prefix, with the number of keys in each entry. All keys\n" +
    "are read at a single revision. Unless sorted by name, a level shows at most 10000 entries.\n\n" +
    "Use --sort history when space runs low. It shows each entry's live size and its size with all uncompacted history,\n" +
    "also of deleted keys, and the number of changes. --sort changes puts the entries that change most first. litecd counts\n" +
    "these sizes as stored, after compression. On etcd, a watch replays the history, and the sizes are as read.\n\n" +
    '-w json prints one object per line, with "key" or "prefix", and the count in "keys". --sizes adds {bytes, largest_key,\n' +
    "largest_bytes}, as read. --sort history and --sort changes add {live_bytes, history_bytes, measure, changes, busiest_key,\n" +
    'busiest_changes}. "history_bytes" includes "live_bytes", and "measure" is stored or read.\n' +
    `A level's omitted entries are totalled in {below, parts, keys, bytes}.\n\n${copyText}`;
  static override category = "keyValue";
  static override isDestructive = false;
  static override examples = ["litectl tree", "litectl tree /registry/ --depth 2", "litectl tree --sort size config/"];
  static override args = { prefix: Args.string() };
  static override flags = {
    at: atFlag,
    ...copyFlags,
    depth: integer({ summary: "number of levels to show", default: 1n }),
    rev: integer({ summary: "read at this revision; 0 is the latest" }),
    separator: Flags.string({ summary: "separator between the levels of a key", default: "/" }),
    sizes: Flags.boolean({ summary: "show key and value sizes, and the largest key; reads all values" }),
    sort: Flags.string({
      summary: "sort by name, count, size, history or changes; the last three imply --sizes",
      default: "name",
    }),
  };

  protected async execute({ args, flags: values }: Call<typeof TreeCommand>): Promise<void> {
    const plan = parsePlan(args, values);
    const resolveRevision = await this.revisionResolver({ revision: values.rev, at: values.at });
    await using session = await this.connectOrOpenCopy("report");
    const { Tree: TreeClass } = await import("../../admin/keys/tree.js");
    const revision = await resolveRevision(session);
    const { clipIntervals, readerOf } = await import("../../admin/keys/readable-keys.js");
    const { readableIntervals } = await import("../session/readable-keys.js");
    const [{ client }, options, wanted] = [session, session.longDeadline(), prefixInterval(plan.prefix)];
    const readable = await readableIntervals(session, wanted);
    const { openUsage } = await import("../../admin/keys/usage.js");
    const open = () => openUsage({ client, intervals: clipIntervals(readable, wanted), options }, revision);
    const countsHistory = plan.order === "history" || plan.order === "changes";
    const usage = countsHistory ? await ProgressLine.during(() => "reading the history", open) : undefined;
    const tree = new TreeClass(readerOf(client, readable), { ...plan, usage }, { ...options, revision });
    await print(session, tree, { ...plan, usage });
  }
}

function parsePlan(args: readonly string[], values: FlagValues<typeof TreeCommand.flags>): TreePlan {
  const [prefix = ""] = args;
  if (args.length > 1) throw badArguments("'tree' takes at most one prefix");
  if (values.depth < 1n) throw badArguments("--depth must be at least 1");
  if (values.separator === "") throw badArguments("--separator must not be empty: use a separator such as / or .");
  const order = orders.find((known) => known === values.sort);
  if (order === undefined)
    throw badFeature(`unknown --sort "${values.sort}": expected name, count, size, history or changes`);
  return {
    prefix: keyText(byteTextToBytes(prefix)),
    separator: keyText(byteTextToBytes(values.separator)),
    depth: Number(values.depth),
    order,
    withSizes: values.sizes || (order !== "name" && order !== "count"),
  };
}

/** Number of lines to buffer before each write. On a terminal, each line is written immediately. */
const linesPerWrite = 256;

async function print(session: Session, tree: Tree, plan: TreePlan): Promise<void> {
  const { printNote, printReport } = await import("../output/report.js");
  using progress = new ProgressLine(keyProgress("scanning", () => tree.state));
  let lines: ReportItem[] = [];
  const flush = async (): Promise<void> => {
    progress.clear();
    await printReport(session, lines);
    lines = [];
  };
  for await (const branch of tree.branches()) {
    lines.push(formatBranch(branch, plan, String(tree.state.total).length));
    if (session.isHumanReadable || lines.length >= linesPerWrite) await flush();
  }
  await flush();
  const { total, revision } = tree.state;
  await printNote(session, `${formatCount(total, "key")} at revision ${revision}`);
  if (plan.usage === undefined || session.printer.format !== "simple") return;
  const { liveBytes, historyBytes, changes } = tree.sum;
  const sizes = `${humanSize(BigInt(liveBytes))} live and ${humanSize(BigInt(historyBytes))} with the history of ${formatCount(changes, "change")}`;
  const store = plan.prefix === "" ? await describeStore(session) : "";
  await writeError(`The sizes are as ${plan.usage.measure}: ${sizes}.${store}`);
}

/** Returns "" if the user may not see the status. */
async function describeStore(session: Session): Promise<string> {
  const { ignoreError } = await import("../../admin/ignore-error.js");
  const status = await ignoreError(session.raw.maintenance.status({}, session.deadline()), "PermissionDenied");
  return status ? ` With its index and partly filled pages, the store uses ${humanSize(status.dbSizeInUse)}.` : "";
}

/** Formats one entry: its key count, sizes and name, and for a prefix, its largest key or, with the history, its busiest key. */
function formatBranch(branch: Branch | OmittedBranches, { withSizes, usage }: TreePlan, width: number): ReportItem {
  const { keys, bytes, liveBytes, historyBytes, changes } = branch;
  const sizes = usage ? [liveBytes, historyBytes] : withSizes ? [bytes] : [];
  const columns = sizes.map((size) => `${humanSize(BigInt(size)).padStart(7)}  `).join("");
  const start = `${String(keys).padStart(width)}  ${columns}`;
  const sums = {
    keys,
    bytes: withSizes ? bytes : undefined,
    ...(usage && { live_bytes: liveBytes, history_bytes: historyBytes, measure: usage.measure, changes }),
  };
  if (branch.kind === "rest") {
    const { branches: parts, below } = branch;
    const data = { below: keyBytes(below), parts, ...sums };
    return { text: (pen) => `${start}${pen(`(${formatCount(parts, "other")})`, "dim")}\n`, data };
  }
  const largest = withSizes ? branch.largest : undefined;
  const data = {
    [branch.kind]: keyBytes(branch.name),
    ...sums,
    largest_key: largest && keyBytes(largest.key),
    largest_bytes: largest?.bytes,
    busiest_key: branch.busiest && keyBytes(branch.busiest.key),
    busiest_changes: branch.busiest?.changes,
  };
  const largestKeyText = (pen: TextFormatter): string => {
    if (largest === undefined || branch.kind === "key") return "";
    return `  ${pen("(largest: ", "dim")}${pen(keyBytes(largest.key))}${pen(`, ${humanSize(BigInt(largest.bytes))})`, "dim")}`;
  };
  const changesText = (pen: TextFormatter): string => {
    const { busiest, kind } = branch;
    if (changes === 0) return "";
    const most =
      kind === "key" || !busiest ? "" : `${pen(`, ${busiest.changes} of `, "dim")}${pen(keyBytes(busiest.key))}`;
    return `  ${pen(`(${formatCount(changes, "change")}`, "dim")}${most}${pen(")", "dim")}`;
  };
  return { text: (pen) => `${start}${nameText(pen, branch)}${usage ? changesText(pen) : largestKeyText(pen)}\n`, data };
}

function nameText(
  pen: TextFormatter,
  { kind, name }: { readonly kind: "key" | "prefix"; readonly name: KeyText },
): string {
  return pen(keyBytes(name), kind === "prefix" ? "blue" : undefined);
}
