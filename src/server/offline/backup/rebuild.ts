/** Rebuilds a cluster's state at one point of a backup: plans, downloads the snapshot, replays, and works around damaged objects. */
import {
  type Damage,
  readTimeline,
  type SnapshotListing,
  type Timeline,
  withDamage,
} from "../../../backup/format/catalog.js";
import { explainRevisionDrop, followChain, lastIndex, lostSnapshots } from "../../../backup/format/chains.js";
import {
  BackupRefused,
  DamagedObject,
  describePoint,
  type RestorePoint,
  UndecryptableSegment,
  UndecryptableSnapshot,
} from "../../../backup/format/errors.js";
import type { Snapshot } from "../../../backup/format/names.js";
import {
  describeTarget,
  endsAtLoss,
  lostStarts,
  type Plan,
  planRestore,
  planWithoutReplay,
  startingSnapshot,
} from "../../../backup/format/plan.js";
import { Replay } from "./replay.js";
import { SegmentReader } from "./segment-reader.js";
import { loadSnapshot } from "./snapshot-download.js";
import { findTimeStop } from "./time-stop.js";
import type { BackupRequest, ReachedPoint } from "./types.js";

const bypassNote = "the state was restored from other objects";

/**
 * Writes the first state file in `dir`, without a sync. The caller must delete the directory's files after a failure. `listed` is the whole
 * timeline, if the caller has already read it. Rejects with BackupRefused, StoreError, OfflineRefused, StorageFailure or a system error.
 */
export async function rebuildState(dir: string, request: BackupRequest, listed?: Timeline): Promise<ReachedPoint> {
  const { store, timeline: id, target, signal } = request;
  const rebuild = new Rebuild(dir, request);
  const found = new Map<string, string>();
  const fromIndex = (listing: SnapshotListing): number => startingSnapshot(listing, target)?.index ?? 0;
  request.onProgress?.({ step: "list" });
  let listing = listed ?? (await readTimeline(store, id, { fromIndex, signal }));
  for (let isFirst = true; ; isFirst = false) {
    const timeline = withDamage(listing, found);
    let plan: Plan | undefined;
    try {
      plan = isFirst ? planRestore(timeline, target) : await rebuild.planAgain(timeline, found.size > 0);
      return await rebuild.run(timeline, plan);
    } catch (error) {
      if (error instanceof DamagedObject) {
        found.set(error.object, error.message);
        if (!(error instanceof UndecryptableSegment)) request.onDamage?.(error);
      } else if (plan !== undefined || !isFirst)
        throw error instanceof BackupRefused ? withCauses(error, lostStarts(timeline, target)) : error;
    }
    // An older snapshot needs older segments. A new listing also lacks the objects that retention has deleted meanwhile.
    if (isFirst) listing = await readTimeline(store, id, { signal });
  }
}

/** Adds the causes that the refusal does not name yet. */
function withCauses({ reason, lastPoint }: BackupRefused, causes: readonly string[]): BackupRefused {
  return new BackupRefused([reason, ...causes.filter((cause) => !reason.includes(cause))].join("; "), lastPoint);
}

class Rebuild {
  readonly #dir: string;
  readonly #request: BackupRequest;
  readonly #reader: SegmentReader;
  #replay: Replay | undefined;

  constructor(dir: string, request: BackupRequest) {
    this.#dir = dir;
    this.#request = request;
    this.#reader = new SegmentReader(request);
  }

  /**
   * Like {@link planRestore}, but replays up to a refusal's last point if the listing leaves it in doubt. A listing does not show the revision
   * of a segment without a checkpoint, nor whether the objects before a lost one can be read. They usually cannot if a key is missing.
   */
  async planAgain(timeline: Timeline, hasUnreadableObjects: boolean): Promise<Plan> {
    const { target } = this.#request;
    try {
      return planRestore(timeline, target);
    } catch (error) {
      if (!(error instanceof BackupRefused) || error.lastPoint === undefined) throw error;
      const { index, timeMs, isRevisionMin = false } = error.lastPoint;
      if (!hasUnreadableObjects && !isRevisionMin && !endsAtLoss(timeline, error.lastPoint)) throw error;
      const snapshot = startingSnapshot(timeline, target);
      if (snapshot === undefined || snapshot.index > index) throw error;
      const revision = await this.#revisionAt(timeline, snapshot, index).catch((failure: unknown) => {
        if (!(failure instanceof BackupRefused)) throw failure;
        throw new BackupRefused(`${error.reason}; ${failure.reason}`, failure.lastPoint);
      });
      throw new BackupRefused(error.reason, { index, timeMs, revision });
    }
  }

  async #revisionAt(timeline: Timeline, snapshot: Snapshot, index: number): Promise<number> {
    const replay = await this.#replayFor(snapshot);
    await replay.run(followChain(timeline, snapshot).segments, { index, revision: Infinity }, this.#reader);
    return replay.position.revision;
  }

  async run(timeline: Timeline, plan: Plan): Promise<ReachedPoint> {
    try {
      return await this.#follow(timeline, plan);
    } catch (error) {
      if (!(error instanceof UndecryptableSnapshot)) throw error;
      // The first snapshot after a change of keys does not need the old key.
      const fallback = planWithoutReplay(timeline, this.#request.target);
      if (fallback === undefined || fallback.snapshot === plan.snapshot) throw error;
      const point = await this.#follow(timeline, fallback);
      return { ...point, warnings: [`${error.message}; ${bypassNote}`, ...point.warnings] };
    }
  }

  async #follow(timeline: Timeline, plan: Plan): Promise<ReachedPoint> {
    const { target } = this.#request;
    const { snapshot, segments, obstacle = "the backup does not reach it" } = plan;
    const findStop = target.kind === "time" ? await findTimeStop(plan, target, this.#reader) : undefined;
    const replay = await this.#replayFor(snapshot);
    const timeStop = findStop?.(replay.snapshot.hasTime);
    const stop = {
      index: timeStop?.index ?? segments.at(-1)?.last ?? snapshot.index,
      revision: target.kind === "revision" ? target.revision : Number.POSITIVE_INFINITY,
    };
    await replay.run(segments, stop, this.#reader);
    const { index, revision } = replay.position;
    const point = { index, revision, timeMs: index === snapshot.index ? snapshot.timeMs : replay.position.timeMs };
    if (target.kind === "revision" ? revision !== target.revision : index !== stop.index)
      throw new BackupRefused(`cannot restore ${describeTarget(target)}: ${obstacle}`, point);
    const undated = `the writes that follow ${describePoint(point)} have no reliable time, and are not included; to include them, choose a revision instead of a time`;
    return {
      ...point,
      timeline: timeline.id,
      entries: index - snapshot.index,
      hashes: replay.hashes,
      isAtRevision: target.kind === "revision" || replay.revisionIndex === index,
      warnings: [
        ...bypassed(timeline, plan, point),
        ...(timeStop?.omitsUndatedWrites === true ? [undated] : []),
        ...(target.kind === "latest" ? explainRevisionDrop(timeline).map(({ message }) => message) : []),
      ],
    };
  }

  /** Continues the previous attempt if that started from the same snapshot. */
  async #replayFor(snapshot: Snapshot): Promise<Replay> {
    if (this.#replay?.snapshot.name === snapshot.name) return this.#replay;
    this.#replay = undefined;
    this.#replay = new Replay(await loadSnapshot(snapshot, this.#dir, this.#request), this.#dir, this.#request);
    return this.#replay;
  }
}

/** Describes the unusable objects that the restore could otherwise have used. */
function bypassed(timeline: Timeline, { snapshot, segments }: Plan, point: RestorePoint): readonly string[] {
  // A snapshot at the requested revision stands in for the objects that lead up to it.
  const fromIndex = segments.length === 0 ? snapshot.index : snapshot.index + 1;
  const isInRange = (object: Damage["object"] | Timeline["unfinished"][number]): boolean =>
    lastIndex(object) >= fromIndex && ("first" in object ? object.first : object.index) <= point.index;
  const damaged = timeline.damaged.filter(({ object }) => isInRange(object)).map(({ message }) => message);
  const unfinished = lostSnapshots({ ...timeline, damaged: [], unfinished: timeline.unfinished.filter(isInRange) });
  return [...damaged, ...unfinished].map((message) => `${message}; ${bypassNote}`);
}
