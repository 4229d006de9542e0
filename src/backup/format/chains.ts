/**
 * Finds the chains of a timeline. A chain is a snapshot and the segments that follow it without a gap. Segments may overlap, because
 * successive leaders can ship the same entries. Committed entries never differ, so any segment that covers an index will do.
 */
import type { Damage, Timeline } from "./catalog.js";
import { archivedProblem, describePoint, describeTime, mergeArchived, type RestorePoint } from "./errors.js";
import { isAgentTimeline, type Segment, type Snapshot, type SnapshotInfo } from "./names.js";

/** Clocks of successive leaders may differ by this much. A larger step back makes a time ambiguous. */
export const clockDriftMsMax = 2000;

export interface Chain {
  readonly snapshot: Snapshot;
  /** Each segment ends after the previous one, and begins no later than the entry that follows it. */
  readonly segments: readonly Segment[];
  readonly end: RestorePoint & { readonly term: number };
}

/** Returns the index of an object's last log entry. */
export function lastIndex(object: Segment | SnapshotInfo): number {
  return "last" in object ? object.last : object.index;
}

/** Follows the segments from a snapshot as far as they reach, with as few segments as possible. */
export function followChain(timeline: Timeline, snapshot: Snapshot): Chain {
  const segments: Segment[] = [];
  let { index, term, revision, timeMs } = snapshot;
  let isRevisionMin = false;
  for (let at = 0; ; ) {
    let best: Segment | undefined;
    for (
      let next = timeline.segments[at];
      next !== undefined && next.first <= index + 1;
      next = timeline.segments[++at]
    ) {
      const fits = next.first <= index || next.previousTerm === term;
      if (fits && next.last > (best?.last ?? index)) best = next;
    }
    if (best === undefined) break;
    segments.push(best);
    ({ last: index, term } = best);
    revision = Math.max(revision, best.revision);
    isRevisionMin = best.revision === 0;
    if (best.toMs !== 0) timeMs = best.toMs;
  }
  // A snapshot can be later than the last write. It shows that nothing changed until then.
  for (const other of isAgentTimeline(timeline.id) ? [] : timeline.snapshots) {
    if (other.index < snapshot.index || other.index > index) continue;
    if (other.index === index) isRevisionMin = false;
    revision = Math.max(revision, other.revision);
    // A snapshot that is much later than the writes after it comes from a clock that was then set back.
    const isPlausible = other === snapshot && other.timeMs <= timeMs + clockDriftMsMax;
    if (isPlausible || other.index === index) timeMs = Math.max(timeMs, other.timeMs);
  }
  return { snapshot, segments, end: { ...toPoint({ index, revision, timeMs, isRevisionMin }), term } };
}

/** Two objects of one timeline that cannot come from the same log. */
export interface Conflict {
  /** Objects that end at or before this index are not involved. */
  readonly index: number;
  readonly message: string;
}

/** In one log, an index has one term, and terms never decrease. Only a copy of a cluster's data can break that within a timeline. */
export function findConflict({ segments, snapshots }: Pick<Timeline, "segments" | "snapshots">): Conflict | undefined {
  const positions = [
    ...snapshots.map(({ index, term, name }) => ({ index, term, name, from: index - 1 })),
    ...segments.flatMap(({ first, last, previousTerm, term, name }) => [
      { index: first - 1, term: previousTerm, name, from: first - 1 },
      { index: last, term, name, from: first - 1 },
    ]),
  ].toSorted((a, b) => a.index - b.index || b.term - a.term);
  const at = positions.findIndex(({ term }, position) => term < (positions[position - 1]?.term ?? 0));
  const [one, other] = [positions[at - 1], positions[at]];
  if (one === undefined || other === undefined) return undefined;
  return { index: Math.min(one.from, other.from), message: contradiction(one, other) };
}

export const copyCause = "a copy of the cluster's data directory probably ran with the same --backup-url";

export function contradiction(...objects: readonly { readonly name: string }[]): string {
  return `${objects.map(({ name }) => name).join(" and ")} contradict each other: ${copyCause}`;
}

/** Returns the timeline without the objects that end after an index. */
export function until(timeline: Timeline, index: number): Timeline {
  const isBefore = (object: Segment | Snapshot): boolean => lastIndex(object) <= index;
  return { ...timeline, snapshots: timeline.snapshots.filter(isBefore), segments: timeline.segments.filter(isBefore) };
}

/** Follows a chain up to its first conflict. A snapshot is a whole state, so the conflicts before it do not matter. */
export function followSoundChain(
  timeline: Timeline,
  snapshot: Snapshot,
): Chain & { readonly conflict: Conflict | undefined } {
  const follows = (segment: Segment): boolean =>
    segment.first > snapshot.index ||
    (segment.last > snapshot.index && findConflict({ snapshots: [snapshot], segments: [segment] }) === undefined);
  const snapshots = timeline.snapshots.filter(
    ({ index, term }) => index > snapshot.index || (index === snapshot.index && term === snapshot.term),
  );
  const later = { ...timeline, snapshots, segments: timeline.segments.filter(follows) };
  const conflict = findConflict(later);
  return { ...followChain(until(later, conflict?.index ?? Infinity), snapshot), conflict };
}

/** Whether only the points before the start marker need an object. Those points have expired, or their loss was accepted. */
export function isExpired({ startIndex }: Timeline, object: Segment | SnapshotInfo): boolean {
  return "last" in object ? object.last <= startIndex : object.index < startIndex;
}

/** Returns the snapshots and segments that are listed as archived, each with the name that is listed so. */
export function archivedObjects({ archived, snapshots, segments }: Timeline): readonly Damage[] {
  const names = new Set(archived);
  return [...segments, ...snapshots].flatMap((object) => {
    const name = "manifestName" in object && !names.has(object.name) ? object.manifestName : object.name;
    return names.has(name) ? { name, object, message: `${name} ${archivedProblem}` } : [];
  });
}

export interface Finding {
  /** An error means that an object is damaged or that restore points were lost from the store. */
  readonly severity: "error" | "warning";
  readonly message: string;
}

/**
 * Explains why a chain does not continue. Returns undefined if the timeline has nothing later. The finding is only a warning if the members
 * started a new chain, because they no longer had the entries.
 */
export function explainEnd(timeline: Timeline, end: RestorePoint): Finding | undefined {
  const damage = timeline.damaged.find(({ object }) => continuesAt(object, end.index + 1));
  if (damage !== undefined) return { severity: "error", message: damage.message };
  const snapshot = timeline.snapshots.find(({ index }) => index > end.index);
  if (snapshot?.kind === "base") {
    const message = `the backup has a gap between ${describePoint(end)} and ${describePoint(snapshot)}`;
    return { severity: "warning", message };
  }
  const [next] = [...timeline.segments, ...timeline.damaged.map(({ object }) => object), ...timeline.snapshots]
    .filter((object) => lastIndex(object) > end.index)
    .map((object) => ({ name: object.name, from: "first" in object ? object.first : object.index + 1 }))
    .toSorted((a, b) => a.from - b.from);
  if (next === undefined) return undefined;
  const lost = lostSnapshots(timeline, end.index, snapshot?.index);
  const missing = `the object with log entries ${end.index + 1} to ${next.from - 1} is missing, before ${next.name}`;
  return { severity: "error", message: [missing, ...lost].join("; ") };
}

function continuesAt(object: Damage["object"], index: number): boolean {
  return "first" in object && object.first <= index && index <= object.last;
}

/** Describes the snapshots between two indexes that cannot be used. */
export function lostSnapshots({ damaged, unfinished }: Timeline, after = -1, before = Infinity): readonly string[] {
  const isBetween = ({ index }: SnapshotInfo): boolean => after < index && index < before;
  return mergeArchived([
    ...damaged.filter(({ object }) => "index" in object && isBetween(object)).map(({ message }) => message),
    ...unfinished.filter(isBetween).map(({ name }) => `the manifest of ${name} is missing`),
  ]);
}

/** A period in which every point can be restored. */
export interface Span {
  readonly from: RestorePoint;
  readonly to: RestorePoint;
}

export interface Survey {
  /** Oldest first. In a timeline of `snapshot agent`, each snapshot is a span. */
  readonly spans: readonly Span[];
  readonly findings: readonly Finding[];
}

/** Reports what a whole timeline can restore, as far as its listing shows. */
export function surveyTimeline(timeline: Timeline): Survey {
  const spans: Span[] = [];
  const { startIndex, snapshots } = timeline;
  const findings = explainDamage(timeline);
  const reported = new Set(timeline.damaged.map(({ message }) => message));
  const conflict = findConflict(timeline);
  if (conflict !== undefined) {
    const start = snapshots.find(({ index }) => index === startIndex);
    const current = start === undefined ? conflict : followSoundChain(timeline, start).conflict;
    findings.push({ severity: current === undefined ? "warning" : "error", message: (current ?? conflict).message });
  }
  for (const snapshot of snapshots) {
    if (!isAgentTimeline(timeline.id) && snapshot.index <= (spans.at(-1)?.to.index ?? -1)) continue;
    const sound = conflict && followSoundChain(timeline, snapshot);
    const { end } = sound ?? followChain(timeline, snapshot);
    spans.push({ from: toPoint(snapshot), to: toPoint(end) });
    const finding = sound?.conflict === undefined ? explainEnd(timeline, end) : undefined;
    if (finding === undefined || reported.has(finding.message)) continue;
    reported.add(finding.message);
    findings.push(end.index < startIndex ? { ...finding, severity: "warning" } : finding);
  }
  for (const { name, index } of timeline.unfinished.filter((data) => !isExpired(timeline, data))) {
    const isCovered = spans.some(({ from, to }) => from.index <= index && index <= to.index);
    const hasSuccessor = timeline.segments.some((segment) => continuesAt(segment, index + 1));
    // Retention deletes a manifest before its data, and earlier releases write no start marker.
    const mayHaveExpired = startIndex === 0 && index < (snapshots[0]?.index ?? 0);
    const effect = isCovered ? "; no restore point needs it" : mayHaveExpired ? ", or retention is deleting it" : "";
    const message = `the manifest of ${name} is missing, or its upload did not finish${effect}`;
    findings.push({ severity: !isCovered && !mayHaveExpired && hasSuccessor ? "error" : "warning", message });
  }
  findings.push(...explainStart(timeline), ...explainRevisionDrop(timeline));
  if (spans.length === 0) findings.push({ severity: "error", message: "the timeline has no complete snapshot" });
  for (const name of timeline.unknown)
    findings.push({ severity: "warning", message: `${name} is not a backup object` });
  return { spans, findings };
}

function explainDamage(timeline: Timeline): Finding[] {
  const all = [...timeline.damaged, ...archivedObjects(timeline)];
  return (["error", "warning"] as const).flatMap((severity) => {
    const damaged = all.filter(({ object }) => isExpired(timeline, object) === (severity === "warning"));
    return mergeArchived(damaged.map(({ message }) => message)).map((message) => ({ severity, message }));
  });
}

/** Retention leaves no segment before the oldest snapshot, unless it is interrupted. */
function explainStart(timeline: Timeline): readonly Finding[] {
  const [oldest] = timeline.snapshots;
  if (
    oldest?.kind !== "periodic" ||
    oldest.index <= timeline.startIndex ||
    lostSnapshots(timeline, timeline.startIndex - 1, oldest.index).length > 0
  )
    return [];
  if (!timeline.segments.some(({ last }) => last <= oldest.index)) return [];
  const cause = "their snapshot was deleted, or retention has not finished";
  return [
    { severity: "warning", message: `the segments before ${describePoint(oldest)} cannot be restored: ${cause}` },
  ];
}

/** Splits the snapshots of `snapshot agent`, damaged ones included, wherever the revision fell. Only the agent's clock orders them. */
export function agentHistories({ id, snapshots, damaged }: Timeline): readonly (readonly SnapshotInfo[])[] {
  if (!isAgentTimeline(id)) return [];
  const all = [...snapshots, ...damaged.flatMap(({ object }) => ("index" in object ? object : []))];
  all.sort((a, b) => a.timeMs - b.timeMs);
  const starts = all.flatMap(({ revision }, at) => (revision < (all[at - 1]?.revision ?? Infinity) ? at : []));
  return starts.map((start, at) => all.slice(start, starts[at + 1]));
}

export function explainRevisionDrop(timeline: Timeline): readonly Finding[] {
  return agentHistories(timeline).flatMap(([first], at, histories) => {
    const last = histories[at - 1]?.at(-1);
    if (first === undefined || last === undefined) return [];
    const problem = `the revision fell from ${last.revision} to ${first.revision} at ${describeTime(first.timeMs)}`;
    const cause = "the cluster was emptied or restored, or the agent's clock was wrong";
    const advice = `for the last snapshot before the fall, use --at ${describeTime(last.timeMs)}`;
    return { severity: "warning", message: `${problem}: ${cause}; ${advice}` };
  });
}

export function toPoint({ index, revision, timeMs, isRevisionMin }: RestorePoint): RestorePoint {
  return isRevisionMin === true ? { index, revision, timeMs, isRevisionMin } : { index, revision, timeMs };
}
