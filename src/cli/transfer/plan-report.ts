/** Formats the plan of `apply`. Control characters are escaped even in a pipe, because a plan is usually read in the log of a CI job. */
import type { PlanCounts } from "../../admin/config/plan.js";
import { type Config, describeBlanks } from "../../admin/config/read-config.js";
import type { ReadOptions } from "../../admin/config/read-options.js";
import type { KeyChange } from "../../admin/keys/compare-and-swap.js";
import { keyBytes } from "../../base/keys/keys.js";
import { formatCount } from "../../base/text/format-numbers.js";
import type { OutputSettings, ReportItem, TextFormatter } from "../output/report.js";
import { diffValues, indentedDiff, shownLines, sizeChange, type ValueText } from "../output/value-diff.js";
import { escapeToOneLine } from "../terminal/control-characters.js";

const marks = { create: ["+", "green"], change: ["~", "yellow"], delete: ["-", "red"] } as const;

/** Values are shown only if `toText` is given. */
export function changeReport(
  output: OutputSettings,
  { key, before, after }: KeyChange,
  toText: ValueText | undefined,
): ReportItem {
  const action = after === undefined ? "delete" : before === undefined ? "create" : "change";
  const text = (pen: TextFormatter): string => {
    if (output.printer.format === "json") return "";
    const [mark, colour] = marks[action];
    const lease = before?.lease === undefined ? "" : " (keeps its lease)";
    const heading = `${pen(mark, colour)} ${pen(output.values.hex ? key : escapeToOneLine(key), "bold")}${lease}`;
    if (toText === undefined) return `${heading} ${sizeChange(before?.value, after)}\n`;
    const diff = diffValues(toText, key, { before: before?.value, after }, { hasDecodeFlag: false });
    return `${heading}\n${indentedDiff(pen, shownLines(diff), diff.note)}`;
  };
  const sizes = { before_size: before?.value.length, after_size: after?.length };
  return { text, data: { key, action, ...sizes, ...(toText && { before: before?.value, after }) } };
}

/** Returns the lines on what the files have besides keys with a written value. */
export function omissionsText(config: Config, options: ReadOptions, pen: TextFormatter): string {
  const { emptyMaps } = config;
  const advice = options.isTraefik ? "" : " (Traefik needs --layout traefik)";
  return [
    ...(emptyMaps.length === 0 ? [] : [`Left out: ${formatCount(emptyMaps.length, "empty map")}${advice}`]),
    ...emptyMaps.map((name) => `  ${pen(escapeToOneLine(keyBytes(name)))}`),
    ...describeBlanks(config, options).map((line) => `In the file: ${line}`),
  ]
    .map((line) => `${line}\n`)
    .join("");
}

/** Returns the lines that end a plan. */
export function planText(
  { created, changed, deleted, unchanged, kept }: PlanCounts,
  { transactions, prunes }: { readonly transactions: number; readonly prunes: boolean },
): string {
  const reason = prunes ? "with a lease, never pruned" : "below the prefix, kept without --prune";
  const others = kept === 0 ? "" : `Not in the file: ${formatCount(kept, "key")} ${reason}\n`;
  if (transactions === 0) return `${others}No changes: ${formatCount(unchanged, "key")} unchanged\n`;
  const atomicity =
    transactions === 1
      ? "in one transaction"
      : `in ${transactions} transactions (not atomic, so it needs --non-atomic)`;
  return `${others}Plan: ${created} to create, ${changed} to change, ${deleted} to delete, ${unchanged} unchanged, ${atomicity}\n`;
}

export function resultText(changes: number, revision: bigint): string {
  return `Applied ${formatCount(changes, "change")} at revision ${revision}\n`;
}
