/** `tree`: shows the key hierarchy with key counts. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { intervalToKeyRange } from "../../admin/keys/ranges.js";
import type { Branch, OmittedBranches, Order, Tree, TreePlan } from "../../admin/keys/tree.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { type KeyText, keyBytes, keyText, prefixInterval } from "../../base/keys/keys.js";
import { formatCount, humanSize } from "../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../base-command.js";
import { atFlag, type FlagValues, integer } from "../command-line/flags.js";
import { badArguments, badFeature } from "../failure.js";
import type { ReportItem, TextFormatter } from "../output/report.js";
import type { Session } from "../session/session.js";
import { keyProgress, ProgressLine } from "../terminal/progress-line.js";

const orders: readonly Order[] = ["name", "count", "size", "history"];

export default class TreeCommand extends BaseCommand<typeof TreeCommand> {
  static override summary = "Shows the key hierarchy with key counts";
  static override description =
    "Shows the top level of the keyspace, or the level below a prefix, with the number of keys in each entry. All keys\n" +
    "are read at a single revision. Unless sorted by name, a level shows at most 10000 entries.\n\n" +
    "Use --sort history when space runs low: it adds each entry's size including old revisions. Servers do not report\n" +
    "that size, so it is estimated from the versions and sizes of the current keys.\n\n" +
    '-w json prints one object per line, with "key" or "prefix", and the count in "keys". --sizes adds {bytes, largest_key,\n' +
    'largest_bytes}. --sort history adds "history_bytes".\n' +
    "A level's omitted entries are totalled in {below, parts, keys, bytes}.";
  static override category = "keyValue";
  static override isDestructive = false;
  static override examples = ["litectl tree", "litectl tree /registry/ --depth 2", "litectl tree --sort size config/"];
  static override args = { prefix: Args.string() };
  static override flags = {
    at: atFlag,
    depth: integer({ summary: "number of levels to show", default: 1n }),
    rev: integer({ summary: "read at this revision; 0 is the latest" }),
    separator: Flags.string({ summary: "separator between the levels of a key", default: "/" }),
    sizes: Flags.boolean({ summary: "show key and value sizes, and the largest key; reads all values" }),
    sort: Flags.string({
      summary: "sort by name, count, size or history; size and history imply --sizes",
      default: "name",
    }),
  };

  protected async execute({ args, flags: values }: Call<typeof TreeCommand>): Promise<void> {
    const plan = parsePlan(args, values);
    const resolveRevision = await this.revisionResolver({ revision: values.rev, at: values.at });
    await using session = await this.connect("report");
    const { Tree: TreeClass } = await import("../../admin/keys/tree.js");
    const revision = await resolveRevision(session);
    const revisionOption = revision === 0n ? {} : { revision };
    const { readerForPrefix } = await import("../session/readable-keys.js");
    const reader = await readerForPrefix(session, keyBytes(plan.prefix));
    const options = { ...session.longDeadline(), ...revisionOption };
    const { fetchCompactRevision } = await import("../../admin/keys/history-size.js");
    const range = intervalToKeyRange(prefixInterval(plan.prefix));
    const fullPlan =
      plan.order === "history"
        ? { ...plan, compactRevision: await fetchCompactRevision(reader, range, session.longDeadline()) }
        : plan;
    await print(session, new TreeClass(reader, fullPlan, options), fullPlan);
  }
}

function parsePlan(args: readonly string[], values: FlagValues<typeof TreeCommand.flags>): TreePlan {
  const [prefix = ""] = args;
  if (args.length > 1) throw badArguments("'tree' takes at most one prefix");
  if (values.depth < 1n) throw badArguments("--depth must be at least 1");
  if (values.separator === "") throw badArguments("--separator must not be empty: use a separator such as / or .");
  const order = orders.find((known) => known === values.sort);
  if (order === undefined) throw badFeature(`unknown --sort "${values.sort}": expected name, count, size or history`);
  return {
    prefix: keyText(byteTextToBytes(prefix)),
    separator: keyText(byteTextToBytes(values.separator)),
    depth: Number(values.depth),
    order,
    withSizes: values.sizes || order === "size" || order === "history",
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
}

/** Formats one entry: its key count, size, name and, for a prefix, its largest key. */
function formatBranch(
  branch: Branch | OmittedBranches,
  { withSizes, compactRevision }: TreePlan,
  width: number,
): ReportItem {
  const { keys, bytes, historyBytes } = branch;
  const withHistory = compactRevision !== undefined;
  const sizes = [...(withSizes ? [bytes] : []), ...(withHistory ? [historyBytes] : [])];
  const columns = sizes.map((size) => `${humanSize(BigInt(size)).padStart(7)}  `).join("");
  const start = `${String(keys).padStart(width)}  ${columns}`;
  const sums = {
    keys,
    bytes: withSizes ? bytes : undefined,
    history_bytes: withHistory ? historyBytes : undefined,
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
  };
  const largestKeyText = (pen: TextFormatter): string => {
    if (largest === undefined || branch.kind === "key") return "";
    return `  ${pen("(largest: ", "dim")}${pen(keyBytes(largest.key))}${pen(`, ${humanSize(BigInt(largest.bytes))})`, "dim")}`;
  };
  return { text: (pen) => `${start}${nameText(pen, branch)}${largestKeyText(pen)}\n`, data };
}

function nameText(
  pen: TextFormatter,
  { kind, name }: { readonly kind: "key" | "prefix"; readonly name: KeyText },
): string {
  return pen(keyBytes(name), kind === "prefix" ? "blue" : undefined);
}
