/** Chooses the snapshot and the segments that a restore needs. */
import type { Damage, SnapshotListing, Timeline } from "./catalog.js";
import {
  agentHistories,
  type Chain,
  clockDriftMsMax,
  explainEnd,
  followSoundChain,
  lostSnapshots,
  toPoint,
  until,
} from "./chains.js";
import { BackupRefused, describePoint, describeTime, type RestorePoint } from "./errors.js";
import { isAgentTimeline, type Segment, type Snapshot, type SnapshotInfo } from "./names.js";

export type Target =
  | { readonly kind: "latest" }
  /** The state directly after the change that created this revision. */
  | { readonly kind: "revision"; readonly revision: number }
  /** The state at the end of a second or a millisecond. Both bounds are inclusive Unix ms. */
  | { readonly kind: "time"; readonly fromMs: number; readonly toMs: number };

export interface Plan {
  readonly snapshot: Snapshot;
  /**
   * The segments to replay, in order. They may overlap. The replay stops early at a revision or time. If the last segments have no
   * checkpoint, it can also end before a revision is reached.
   */
  readonly segments: readonly Segment[];
  /** The earliest time mark in the rest of the chain, or Infinity. */
  readonly laterFromMs: number;
  /** Why the chain does not continue, if the timeline has later changes. */
  readonly obstacle?: string | undefined;
}

/** Returns the snapshot that a restore normally starts from. Segments that end before it need not be listed. */
export function startingSnapshot({ snapshots }: SnapshotListing, target: Target): Snapshot | undefined {
  // The snapshots of `snapshot agent` share one index, and their revisions can fall.
  const ordered =
    target.kind === "revision" ? snapshots.toSorted((a, b) => a.index - b.index || a.revision - b.revision) : snapshots;
  return ordered.findLast((snapshot) => precedes(snapshot, target));
}

function precedes({ revision, timeMs }: SnapshotInfo, target: Target): boolean {
  // A snapshot at the revision itself may include later changes to users and leases.
  if (target.kind === "revision") return revision < target.revision;
  return target.kind === "latest" || timeMs <= target.toMs;
}

/** Describes the unusable snapshots that a restore would have preferred to its starting snapshot. */
export function lostStarts(timeline: Timeline, target: Target): readonly string[] {
  const damaged = timeline.damaged.filter(({ object }) => "index" in object && precedes(object, target));
  const unfinished = timeline.unfinished.filter((snapshot) => precedes(snapshot, target));
  return lostSnapshots({ ...timeline, damaged, unfinished }, startingSnapshot(timeline, target)?.index);
}

/** Throws BackupRefused, which names the obstacle and the last point before the target that can be restored. */
export function planRestore(timeline: Timeline, target: Target): Plan {
  const snapshot = startingSnapshot(timeline, target);
  const chain = snapshot && followSoundChain(timeline, snapshot);
  const obstacle = chain && (chain.conflict?.message ?? findObstacle(timeline, chain, target));
  const segments = chain && segmentsFor(timeline, chain, target, obstacle !== undefined);
  if (chain !== undefined && segments !== undefined) {
    const later = chain.segments.slice(segments.length);
    const laterFromMs = later.reduce((earliest, { fromMs }) => Math.min(earliest, fromMs || earliest), Infinity);
    return { snapshot: chain.snapshot, segments, laterFromMs, obstacle };
  }
  const exact = planWithoutReplay(timeline, target);
  if (exact !== undefined) return exact;
  if (chain === undefined) throw new BackupRefused(noSnapshotReason(timeline, target));
  // After a rollback within the timeline, only the older history may have reached the revision.
  const older = timeline.segments.findLast(({ revision }) => target.kind === "revision" && revision >= target.revision);
  if (obstacle === undefined && older !== undefined && older.last < chain.snapshot.index)
    return planRestore(until(timeline, older.last), target);
  const reason = obstacle ?? "the backup has nothing later";
  throw new BackupRefused(`cannot restore ${describeTarget(target)}: ${reason}`, toPoint(chain.end));
}

/** Throws BackupRefused if `snapshot agent` has stored a revision both before and after a fall. */
export function assertOneHistory(timeline: Timeline, revision: number): void {
  const flags = agentHistories(timeline)
    .flatMap((history) => history.findLast((snapshot) => snapshot.revision === revision) ?? [])
    .map(({ timeMs }) => `--at ${describeTime(timeMs)}`);
  if (flags.length < 2) return;
  const cause = "the cluster's revision fell and then reached it again";
  throw new BackupRefused(`revision ${revision} is ambiguous: ${cause}; use ${flags.join(" or ")}`);
}

/** The fallback for a revision that a replay cannot reach: a snapshot that was taken at that revision, if there is one. */
export function planWithoutReplay(timeline: Timeline, target: Target): Plan | undefined {
  if (target.kind !== "revision") return undefined;
  const snapshot = timeline.snapshots.findLast(({ revision }) => revision === target.revision);
  return snapshot && { snapshot, segments: [], laterFromMs: Infinity };
}

export function describeTarget(target: Target): string {
  switch (target.kind) {
    case "latest":
      return "the latest state";
    case "revision":
      return `revision ${target.revision}`;
    case "time":
      return describeTime(target.fromMs);
  }
}

function findObstacle(timeline: Timeline, { snapshot, end }: Chain, target: Target): string | undefined {
  if (!isAgentTimeline(timeline.id)) return explainEnd(timeline, end)?.message;
  const isLater = (other: Segment | Snapshot): boolean => "timeMs" in other && other.timeMs > snapshot.timeMs;
  const later = timeline.damaged
    .filter(({ object }) => isLater(object))
    .toSorted((a, b) => a.name.localeCompare(b.name));
  const isWanted = ({ object }: Damage): boolean =>
    "index" in object && (target.kind === "revision" ? object.revision === target.revision : precedes(object, target));
  const damage = later.findLast(isWanted) ?? later[0];
  if (damage !== undefined || target.kind === "latest") return damage?.message;
  return timeline.snapshots.some(isLater) ? "snapshot agent stores only whole snapshots" : undefined;
}

/** Returns undefined if the chain does not reach the target. `isCut` means that later changes exist but cannot be reached. */
function segmentsFor(timeline: Timeline, chain: Chain, target: Target, isCut: boolean): readonly Segment[] | undefined {
  const { segments, end } = chain;
  if (target.kind === "latest") return isCut ? undefined : segments;
  if (target.kind === "revision") {
    const at = segments.findIndex(({ revision }) => revision >= target.revision);
    if (at >= 0) return segments.slice(0, at + 1);
    return segments.at(-1)?.revision === 0 ? segments : undefined;
  }
  const at = segments.findIndex(({ toMs }) => toMs > target.toMs);
  if (at >= 0) {
    assertUnambiguous(chain, at, target);
    return segments.slice(0, at + 1);
  }
  const isExact = end.timeMs >= target.fromMs && (!isCut || isAgentTimeline(timeline.id));
  return end.timeMs > target.toMs || isExact ? segments : undefined;
}

function assertUnambiguous({ snapshot, segments }: Chain, at: number, target: Target & { kind: "time" }): void {
  const back = segments.slice(at + 1).find(({ fromMs }) => fromMs !== 0 && fromMs < target.toMs - clockDriftMsMax);
  if (back === undefined) return;
  const before = segments.slice(0, at).findLast(({ revision }) => revision !== 0) ?? snapshot;
  throw ambiguousTime(target, before.revision);
}

const revisionAdvice = "choose a revision from 'litectl backup list --objects' instead";

/** The error for a time that the cluster's clock passed more than once. `revision` is at or shortly before the first pass. */
export function ambiguousTime(target: Target, revision: number): BackupRefused {
  return new BackupRefused(
    `${describeTarget(target)} is ambiguous: the cluster's clock passed it near revision ${revision}, and was then set back; ` +
      revisionAdvice,
  );
}

function noSnapshotReason(timeline: Timeline, target: Target): string {
  const first: RestorePoint | undefined = timeline.snapshots[0];
  const reason =
    first === undefined
      ? `timeline ${timeline.id} has no complete snapshot, so no point can be restored`
      : `the first point that can be restored is ${describePoint(first)}`;
  const isSetBack = first !== undefined && target.kind === "time" && isSetBackAfter(timeline, first);
  const advice = isSetBack ? ["the cluster's clock was then set back", revisionAdvice] : [];
  return `cannot restore ${describeTarget(target)}: ${[...lostSnapshots(timeline), reason, ...advice].join("; ")}`;
}

function isSetBackAfter({ segments }: Timeline, { index, timeMs }: RestorePoint): boolean {
  return segments.some(({ first, fromMs }) => first > index && fromMs !== 0 && fromMs < timeMs - clockDriftMsMax);
}
