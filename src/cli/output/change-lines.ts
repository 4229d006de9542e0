/**
 * Human-readable output of key changes for `watch` and `history`: a line with the time and kind of change, followed by the value or a diff.
 */
import type { WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { intervalOf } from "../../base/keys.js";
import { leaseId, utcText } from "../../base/shown-numbers.js";
import { type CallOptions, type EtcdClient, isEtcdError, type Moment } from "../../client/index.js";
import type { ChangeKind, Past } from "../../explore/keys/history.js";
import { intervalRange } from "../../explore/keys/ranges.js";
import { differenceLines, differencePaints } from "../../explore/values/difference.js";
import { changeSummary } from "../../explore/values/summary.js";
import { writeStyled } from "../terminal/streams.js";
import type { PairView } from "./decode-flag.js";
import { type Pen, penOf, type Readers, type Told } from "./person-or-pipe.js";
import { shortTimeText, timeText } from "./times.js";

interface KeyChange {
  readonly kind: ChangeKind;
  readonly revision: bigint;
  /** 0n if none. */
  readonly lease: bigint;
  readonly author?: string | undefined;
}

const changePaints = { created: "green", changed: "yellow", deleted: "red" } as const;

/** Formats the heading of a change. Callers omit `key` if it is clear from the context. */
function changeLine(pen: Pen, { kind, revision, lease, author }: KeyChange, key?: Uint8Array): string {
  const name = key === undefined ? "" : ` ${pen(key, "bold")}`;
  const binding = lease === 0n ? "" : pen(`, lease ${leaseId(lease)}`, "dim");
  const by = author === undefined ? "" : `, by ${pen(Buffer.from(author))}`;
  return `revision ${revision}: ${pen(kind, changePaints[kind])}${name}${by}${binding}\n`;
}

interface Pair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Formats a line diff between two values, after decoding both for display. */
function valueChange(pen: Pen, view: PairView, { before, after }: { before: Pair; after: Pair }): string {
  const [old = "", next = ""] = [before, after].map((pair) => Buffer.from(view(pair).value).toString());
  const [first, ...lines] = differenceLines(old, next);
  if (first === undefined) {
    const isSame = Buffer.compare(before.value, after.value) === 0;
    return `${pen(isSame ? "(the same value)" : "(the bytes differ, but display the same)", "dim")}\n`;
  }
  // Omit the first hunk header if the hunk starts at the first line.
  const shown = /^@@ -[01]\b/.test(first) ? lines : [first, ...lines];
  return shown.map((line) => `${pen(line, differencePaints[line[0] as "-"])}\n`).join("");
}

type Event = WatchResponse["events"][number];

/** The time and author of an event, if known. `seen` means that the server has no timestamp and `time` is the arrival time. */
export type EventMoment = Moment & { readonly seen?: true };

interface Watched {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  /** The store revision when the watch started. Events with a higher revision are live. */
  readonly beganAt: bigint;
  readonly options: CallOptions;
}

/** Fetches the revision timestamps of events. If the server cannot provide them, live events get their arrival time. */
export async function momentsOf(
  client: EtcdClient,
  events: readonly Event[],
  { key, rangeEnd, beganAt, options }: Watched,
): Promise<readonly EventMoment[]> {
  const revisions = events.map(({ kv }) => kv?.modRevision ?? 0n);
  const range = rangeEnd.length === 0 ? key : intervalRange(intervalOf(key, rangeEnd));
  try {
    const known = await client.moments(range, revisions, options);
    return revisions.map((revision) => known.get(revision) ?? {});
  } catch (error) {
    // The events are still printed without server timestamps.
    if (!isEtcdError(error)) throw error;
    const now: EventMoment = { time: new Date(), seen: true };
    return revisions.map((revision) => (revision > beganAt ? now : {}));
  }
}

/** Formats an event. If the event includes the previous value, shows a diff instead of the new value. */
function eventText(pen: Pen, view: PairView, { type, kv, prevKv }: Event, moment: EventMoment): string {
  if (kv === undefined) return "";
  const { time } = moment;
  const clock = time === undefined ? "" : `${moment.seen ? "seen " : ""}${shortTimeText(time)}${doubtIn(moment)}`;
  const kind = type !== 0 ? "deleted" : kv.version === 1n ? "created" : "changed";
  const change = { kind, revision: kv.modRevision, lease: kv.lease, author: authorOf(moment) } as const;
  const line = `${clock === "" ? "" : `${pen(clock, "dim")}  `}${changeLine(pen, change, kv.key)}`;
  if (kind === "deleted") return line;
  const isDifference = prevKv !== undefined;
  return line + (isDifference ? valueChange(pen, view, { before: prevKv, after: kv }) : pen.block(view(kv).value));
}

/** Writes events in human-readable form. */
export async function writeEvents(
  readers: Readers,
  view: PairView,
  events: readonly (readonly [event: Event, moment: EventMoment])[],
): Promise<void> {
  const pen = penOf(readers);
  await writeStyled(events.map(([event, moment]) => eventText(pen, view, event, moment)).join(""));
}

function doubtIn({ uncertain }: Moment): string {
  return uncertain === true ? " (uncertain)" : "";
}

function authorOf({ user, expired }: Moment): string | undefined {
  return user ?? (expired === undefined ? undefined : `the expiry of lease ${leaseId(expired)}`);
}

interface HistoryView {
  readonly key: Uint8Array;
  readonly view: PairView;
  /** Whether to show each value as a diff against the previous value. */
  readonly withDifferences: boolean;
  readonly isForPerson: boolean;
}

/** Builds the report for one change in the history of a key. */
export function pastTold(past: Past, plan: HistoryView): Told {
  const { revision, kind } = past;
  if (past.kind === "compacted") {
    const text = `compacted at revision ${revision}: earlier changes are gone`;
    return { text: (pen) => `${pen(text, "dim")}\n`, data: { revision, change: kind } };
  }
  const text = (pen: Pen): string => (plan.isForPerson ? personText(pen, past, plan) : plainText(pen, past, plan));
  const { time, uncertain, user, expired } = past;
  const moment = { time: time && utcText(time), uncertain, user, expired_lease: expired };
  if (past.kind === "deleted") return { text, data: { revision, change: kind, ...moment } };
  const { version, lease, value } = past;
  return { text, data: { revision, change: kind, ...moment, version, lease, value } };
}

type PastChange = Exclude<Past, { readonly kind: "compacted" }>;

/** Output for scripts. Omits the time and author, so that it is the same for every server. */
function plainText(pen: Pen, past: PastChange, plan: HistoryView): string {
  const { kind, revision } = past;
  if (past.kind === "deleted") return changeLine(pen, { kind, revision, lease: 0n });
  return changeLine(pen, { kind, revision, lease: past.lease ?? 0n }) + valueText(pen, past, plan);
}

/** Output for a terminal: `21 December 14:02:11, ada: replicas 7 → 9`. The value follows only if there is no such summary. */
function personText(pen: Pen, past: PastChange, plan: HistoryView): string {
  const { time, revision, kind } = past;
  const when = time === undefined ? `revision ${revision}` : `${timeText(time)}${doubtIn(past)}`;
  const author = authorOf(past);
  const start = `${pen(when, "bold")}${author === undefined ? "" : `, ${pen(Buffer.from(author))}`}: `;
  const place = time === undefined ? "" : pen(`, revision ${revision}`, "dim");
  if (past.kind === "deleted") return `${start}${pen(kind, changePaints[kind])}${place}\n`;
  const { lease, before } = past;
  const end = `${lease === undefined ? "" : pen(`, lease ${leaseId(lease)}`, "dim")}${place}\n`;
  const [old, next] = [before, past.value].map((value) => value && readable(plan, value));
  const summary = old === undefined || plan.withDifferences ? undefined : changeSummary(old, next ?? "");
  if (summary !== undefined) return `${start}${pen(Buffer.from(summary))}${end}`;
  return `${start}${pen(kind, changePaints[kind])}${end}${valueText(pen, past, plan)}`;
}

function readable({ key, view }: HistoryView, value: Uint8Array): string {
  return Buffer.from(view({ key, value }).value).toString();
}

function valueText(
  pen: Pen,
  { value, before }: Exclude<PastChange, { readonly kind: "deleted" }>,
  { key, view, withDifferences }: HistoryView,
): string {
  const after = { key, value };
  if (!withDifferences || before === undefined) return pen.block(view(after).value);
  return valueChange(pen, view, { before: { key, value: before }, after });
}
