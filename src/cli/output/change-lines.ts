/**
 * Human-readable output of key changes for `watch` and `history`: a line with the time and kind of change, followed by the value or a diff.
 */
import type { WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import type { ChangeKind, HistoryEntry } from "../../admin/keys/key-history.js";
import { intervalToKeyRange } from "../../admin/keys/ranges.js";
import { changeSummary, summarizeDiff } from "../../admin/values/change-summary.js";
import type { Pair } from "../../admin/values/decode-for-display.js";
import type { ReportData } from "../../admin/values/report-json.js";
import { rangeToInterval } from "../../base/keys/keys.js";
import { formatCount, formatUtc, leaseId } from "../../base/text/format-numbers.js";
import { type CallOptions, type EtcdClient, isEtcdError, type Moment } from "../../client/index.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { writeStyled } from "../terminal/streams.js";
import type { PairView } from "./decode-flag.js";
import { shortTimeText, timeText } from "./format-time.js";
import { createFormatter, type OutputSettings, type ReportItem, type TextFormatter } from "./report.js";
import {
  diffValues,
  indentedDiff,
  paintLine,
  shownLines,
  sizeChange,
  textInView,
  type ValueDiff,
  type ValueText,
} from "./value-diff.js";

interface KeyChange {
  readonly kind: ChangeKind;
  readonly revision: bigint;
  /** The key's lease ID, or 0n if it has no lease. */
  readonly lease: bigint;
  readonly author?: string | undefined;
}

const changeStyles = { created: "green", changed: "yellow", deleted: "red" } as const;

/** Formats the heading of a change. Callers omit `key` if all their output is about one key. */
function changeLine(formatter: TextFormatter, { kind, revision, lease, author }: KeyChange, key?: Uint8Array): string {
  const name = key === undefined ? "" : ` ${formatter(key, "bold")}`;
  const leaseText = lease === 0n ? "" : formatter(`, lease ${leaseId(lease)}`, "dim");
  const by = author === undefined ? "" : `, by ${formatter(Buffer.from(author))}`;
  return `revision ${revision}: ${formatter(kind, changeStyles[kind])}${name}${by}${leaseText}\n`;
}

/** Formats a line diff between two values, after decoding both for display. With `isShort`, a summary of the fields may replace it. */
function valueChange(
  formatter: TextFormatter,
  view: PairView,
  { before, after, isShort = false }: { before: Pair; after: Pair; isShort?: boolean },
): string {
  const diff = diffValues(textInView(view), after.key, { before: before.value, after: after.value });
  if (isShort && diff.summary !== undefined) return formatter.block(Buffer.from(diff.summary));
  const lines = shownLines(diff).map((line) => paintLine(formatter, line));
  if (lines.length === 0 || diff.suggestsDecoding === true)
    lines.push(formatter(escapeToOneLine(Buffer.from(diff.note)), "dim"));
  return lines.map((line) => `${line}\n`).join("");
}

type Event = WatchResponse["events"][number];

/**
 * The time and author of an event, if known. If `seen` is set, the server has no timestamp, and `time` is when litectl received the event.
 */
export type EventTimestamp = Moment & { readonly seen?: true };

interface WatchedRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  /** The store revision when the watch started. Events with a higher revision are live rather than replayed from history. */
  readonly beganAt: bigint;
  readonly options: CallOptions;
}

/** Fetches the revision timestamps of events. If the server cannot provide timestamps, uses the current time for live events. */
export async function fetchEventTimestamps(
  client: EtcdClient,
  events: readonly Event[],
  { key, rangeEnd, beganAt, options }: WatchedRange,
): Promise<readonly EventTimestamp[]> {
  const revisions = events.map(({ kv }) => kv?.modRevision ?? 0n);
  const range = rangeEnd.length === 0 ? key : intervalToKeyRange(rangeToInterval(key, rangeEnd));
  try {
    const known = await client.moments(range, revisions, options);
    return revisions.map((revision) => known.get(revision) ?? {});
  } catch (error) {
    // An etcd error is not fatal: print the events without server timestamps.
    if (!isEtcdError(error)) throw error;
    const now: EventTimestamp = { time: new Date(), seen: true };
    return revisions.map((revision) => (revision > beganAt ? now : {}));
  }
}

/** Formats an event. If the event includes the previous value, shows a diff instead of the new value. */
function eventText(
  formatter: TextFormatter,
  view: PairView,
  { type, kv, prevKv }: Event,
  timestamp: EventTimestamp,
): string {
  if (kv === undefined) return "";
  const { time } = timestamp;
  const clock =
    time === undefined ? "" : `${timestamp.seen ? "seen " : ""}${shortTimeText(time)}${uncertaintySuffix(timestamp)}`;
  const kind = type !== 0 ? "deleted" : kv.version === 1n ? "created" : "changed";
  const change = { kind, revision: kv.modRevision, lease: kv.lease, author: formatAuthor(timestamp) } as const;
  const line = `${clock === "" ? "" : `${formatter(clock, "dim")}  `}${changeLine(formatter, change, kv.key)}`;
  if (kind === "deleted") return line;
  const isDifference = prevKv !== undefined;
  return (
    line +
    (isDifference
      ? valueChange(formatter, view, { before: prevKv, after: kv, isShort: true })
      : formatter.block(view(kv).value))
  );
}

/** Writes events in human-readable form. */
export async function writeEvents(
  output: OutputSettings,
  view: PairView,
  events: readonly (readonly [event: Event, timestamp: EventTimestamp])[],
): Promise<void> {
  const formatter = createFormatter(output);
  await writeStyled(events.map(([event, timestamp]) => eventText(formatter, view, event, timestamp)).join(""));
}

function uncertaintySuffix({ uncertain }: Moment): string {
  return uncertain === true ? " (uncertain)" : "";
}

function formatAuthor({ user, expired }: Moment): string | undefined {
  return user ?? (expired === undefined ? undefined : `the expiry of lease ${leaseId(expired)}`);
}

interface HistoryView {
  readonly key: Uint8Array;
  readonly view: PairView;
  /** Whether to show each value as a diff against the previous value. */
  readonly withDifferences: boolean;
  readonly isHumanReadable: boolean;
}

/** Builds the report for one change in the history of a key. */
export function historyReport(entry: HistoryEntry, plan: HistoryView): ReportItem {
  if (entry.kind === "compacted") return compactionReport(entry.revision, "earlier changes are not available");
  const text = (formatter: TextFormatter): string =>
    plan.isHumanReadable ? terminalText(formatter, entry, plan) : plainText(formatter, entry, plan);
  return { text, data: changeData(entry) };
}

function compactionReport(revision: bigint, effect: string): ReportItem {
  const text = `compacted at revision ${revision}: ${effect}`;
  return { text: (formatter) => `${formatter(text, "dim")}\n`, data: { revision, change: "compacted" } };
}

function changeData(entry: PastChange): ReportData {
  const { revision, kind: change, time, uncertain, user, expired } = entry;
  const data = { revision, change, time: time && formatUtc(time), uncertain, user, expired_lease: expired?.toString() };
  return entry.kind === "deleted"
    ? data
    : { ...data, version: entry.version, lease: entry.lease?.toString(), value: entry.value };
}

type PastChange = Exclude<HistoryEntry, { readonly kind: "compacted" }>;

/** Formats a change for scripts. Omits the time and author, so that the output is the same for litecd and etcd. */
function plainText(formatter: TextFormatter, entry: PastChange, plan: HistoryView): string {
  const { kind, revision } = entry;
  if (entry.kind === "deleted") return changeLine(formatter, { kind, revision, lease: 0n });
  return changeLine(formatter, { kind, revision, lease: entry.lease ?? 0n }) + valueText(formatter, entry, plan);
}

/**
 * Formats a change for a terminal, with a one-line summary where possible: `21 December 14:02:11, ada: replicas 7 → 9`. If the change
 * cannot be summarized, the value is printed below the line.
 */
function terminalText(formatter: TextFormatter, entry: PastChange, plan: HistoryView): string {
  const { kind, before } = entry;
  const { start, end } = headingParts(formatter, entry, timeText);
  if (entry.kind === "deleted") return `${start}${formatter(kind, changeStyles[kind])}${end}`;
  const [old, next] = [before, entry.value].map((value) => value && textInView(plan.view)(plan.key, value));
  const summary =
    before === undefined || plan.withDifferences
      ? undefined
      : (plan.view.summarize?.(before, entry.value) ?? changeSummary(old ?? "", next ?? ""));
  if (summary !== undefined) return `${start}${formatter(Buffer.from(summary))}${end}`;
  return `${start}${formatter(kind, changeStyles[kind])}${end}${valueText(formatter, entry, plan)}`;
}

/** Returns the text around the description of a change: its time and author before it, and its lease and revision after it. */
function headingParts(
  formatter: TextFormatter,
  entry: PastChange,
  formatTime: (time: Date) => string,
): Record<"start" | "end", string> {
  const { time, revision } = entry;
  const when = time === undefined ? `revision ${revision}` : `${formatTime(time)}${uncertaintySuffix(entry)}`;
  const author = formatAuthor(entry);
  const lease = entry.kind === "deleted" || entry.lease === undefined ? "" : `, lease ${leaseId(entry.lease)}`;
  const details = lease + (time === undefined ? "" : `, revision ${revision}`);
  return {
    start: `${formatter(when, "bold")}${author === undefined ? "" : `, ${formatter(escapeToOneLine(Buffer.from(author)))}`}: `,
    end: `${details === "" ? "" : formatter(details, "dim")}\n`,
  };
}

function valueText(
  formatter: TextFormatter,
  { value, before }: Exclude<PastChange, { readonly kind: "deleted" }>,
  { key, view, withDifferences }: HistoryView,
): string {
  const after = { key, value };
  if (!withDifferences || before === undefined) return formatter.block(view(after).value);
  return valueChange(formatter, view, { before: { key, value: before }, after });
}

interface PrefixView extends Pick<HistoryView, "withDifferences" | "isHumanReadable"> {
  /** Values are shown only if this is given. */
  readonly toText: ValueText | undefined;
  readonly isHex: boolean;
}

/** Maximum number of diff lines below a change, unless the full diff was requested. */
const shortDiffLinesMax = 8;

/**
 * Builds the report for one change in the history of a prefix: `21 December 14:02:11, ada: changed web: replicas 7 → 9, revision 4`. If the
 * change cannot be summarized, a short diff follows. A pipe gets the time in UTC.
 */
export function prefixHistoryReport(entry: HistoryEntry, key: Uint8Array, plan: PrefixView): ReportItem {
  if (entry.kind === "compacted") {
    return compactionReport(
      entry.revision,
      "older history is incomplete. Each key that existed at that revision is listed once, with its value at that time",
    );
  }
  const { kind, before } = entry;
  const after = kind === "deleted" ? undefined : entry.value;
  const diff = plan.toText && diffValues(plan.toText, key, { before, after });
  const isUpdate = kind === "changed" && before !== undefined;
  const summary = diff && isUpdate && !plan.withDifferences ? (diff.summary ?? summarizeDiff(diff.lines)) : undefined;
  const text = (formatter: TextFormatter): string => {
    const { start, end } = headingParts(formatter, entry, plan.isHumanReadable ? timeText : formatUtc);
    const what = `${formatter(kind, changeStyles[kind])} ${formatter(plan.isHex ? key : escapeToOneLine(key), "bold")}`;
    if (diff === undefined) return `${start}${what} ${sizeChange(before, after)}${end}`;
    if (summary !== undefined) {
      const advice = diff.suggestsDecoding === true ? indentedDiff(formatter, [], diff.note) : "";
      return `${start}${what}: ${formatter(escapeToOneLine(Buffer.from(summary)))}${end}${advice}`;
    }
    const lines = plan.withDifferences
      ? indentedDiff(formatter, shownLines(diff), diff.note)
      : shortDiff(formatter, diff);
    return start + what + end + lines;
  };
  const values = diff ? { previous_value: before, summary, diff: diff.lines } : { value: undefined };
  return { text, data: { key, ...changeData(entry), size: after?.length, previous_size: before?.length, ...values } };
}

/** Formats the first changed lines, without context. Removed lines leave at least half of the space to added lines. */
function shortDiff(formatter: TextFormatter, { lines, note }: ValueDiff): string {
  const changed = lines.filter((line) => /^[-+]/.test(line));
  const added = changed.filter((line) => line.startsWith("+")).length;
  let removedLeft = shortDiffLinesMax - Math.min(added, shortDiffLinesMax / 2);
  const shown = changed.filter((line) => line.startsWith("+") || removedLeft-- > 0).slice(0, shortDiffLinesMax);
  const omitted = changed.length - shown.length;
  const rest = omitted > 0 ? `… and ${formatCount(omitted, "more line")} (use --diff to show all)` : note;
  return indentedDiff(formatter, shown, rest);
}
