/** Rebuilds a cluster's state at one point of a backup: plans, downloads the snapshot, replays, and works around damaged objects. */
import { rmSync } from "node:fs";
import {
  type Damage,
  readTimeline,
  type SnapshotListing,
  type Timeline,
  withDamage,
} from "../../../backup/format/catalog.js";
import {
  archivedObjects,
  copyCause,
  explainRevisionDrop,
  findConflict,
  followSoundChain,
  lastIndex,
  lostSnapshots,
  until,
} from "../../../backup/format/chains.js";
import {
  ArchivedObject,
  archivedReadsMax,
  BackupRefused,
  DamagedObject,
  describePoint,
  MissingObject,
  mergeArchived,
  type RestorePoint,
  UndecryptableSegment,
  UndecryptableSnapshot,
} from "../../../backup/format/errors.js";
import { isAgentTimeline, type Snapshot } from "../../../backup/format/names.js";
import {
  assertOneHistory,
  describeTarget,
  lostStarts,
  type Plan,
  planRestore,
  planWithoutReplay,
  startingSnapshot,
} from "../../../backup/format/plan.js";
import { readSettledTimeline } from "../../../backup/format/settled-listing.js";
import { createScratchDirectory } from "../../sqlite/data-directory-files.js";
import { checkAhead, findFork } from "./history-check.js";
import { Replay } from "./replay.js";
import { SegmentReader } from "./segment-reader.js";
import { loadStart } from "./snapshot-download.js";
import { findTimeStop, readLastCertain } from "./time-stop.js";
import type { BackupRequest, ReachedPoint } from "./types.js";

const bypassNote = "the state was restored from other objects";
/** How often a restore lists the timeline again, because retention has deleted the objects that it was about to read. */
const listingsMax = 10;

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
  if (target.kind === "revision") assertOneHistory(listing, target.revision);
  let [listings, archivedReads] = [0, 0];
  for (let isFirst = true; ; isFirst = false) {
    const timeline = withDamage(listing, found);
    let plan: Plan | undefined;
    let isOutdated = isFirst;
    try {
      plan = isFirst ? planRestore(timeline, target) : await rebuild.planAgain(timeline);
      return await rebuild.run(timeline, plan);
    } catch (error) {
      if (error instanceof DamagedObject) {
        found.set(error.object, error.message);
        if (!(error instanceof UndecryptableSegment)) request.onDamage?.(error);
        isOutdated ||= error instanceof MissingObject;
        if (error instanceof ArchivedObject && ++archivedReads === archivedReadsMax)
          for (const { name, message } of archivedObjects(timeline)) found.set(name, message);
      } else if (plan !== undefined || !isFirst)
        throw error instanceof BackupRefused
          ? withCauses(error, [
              ...lostStarts(timeline, target),
              ...(archivedReads > 0 ? archiveAdvice(timeline) : []),
              ...explainRevisionDrop(timeline).map(({ message }) => message),
            ])
          : error;
    }
    // An older snapshot needs older segments. A new listing also lacks the objects that retention has deleted meanwhile.
    if (isOutdated && listings++ < listingsMax) listing = await readSettledTimeline(store, id, signal);
  }
}

/** A retrieval takes hours, so the operator must not learn of the objects one at a time. */
function archiveAdvice({ archived: { length } }: Timeline): readonly string[] {
  return length < 2 ? [] : [`'litectl backup list --objects' shows all ${length} archived objects`];
}

/** Adds the causes that the refusal does not name yet. */
function withCauses({ reason, lastPoint }: BackupRefused, causes: readonly string[]): BackupRefused {
  return new BackupRefused([reason, ...causes.filter((cause) => !reason.includes(cause))].join("; "), lastPoint);
}

/** Warnings about the history of a restored state. */
interface Doubts {
  readonly fork?: string | undefined;
  readonly unconfirmed?: string;
}

export class Rebuild {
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
   * Like {@link planRestore}, but replays up to a refusal's last point. A listing does not show the revision of a segment without a
   * checkpoint, nor whether the objects before that point can be read and belong to one history.
   */
  async planAgain(timeline: Timeline): Promise<Plan> {
    const { target } = this.#request;
    try {
      return planRestore(timeline, target);
    } catch (error) {
      if (!(error instanceof BackupRefused) || error.lastPoint === undefined) throw error;
      const { index, timeMs } = error.lastPoint;
      if (isAgentTimeline(timeline.id) && timeline.damaged.length === 0) throw error;
      const snapshot = startingSnapshot(timeline, target);
      if (snapshot === undefined || snapshot.index > index) throw error;
      const revision = await this.checkUpTo(timeline, snapshot, index).catch((failure: unknown) => {
        if (!(failure instanceof BackupRefused)) throw failure;
        throw new BackupRefused(`${error.reason}; ${failure.reason}`, failure.lastPoint);
      });
      throw new BackupRefused(error.reason, { index, timeMs, revision });
    }
  }

  /** Replays a chain up to an index, and resolves to the revision there. Leaves no usable state. Rejects as a restore of that point would. */
  async checkUpTo(timeline: Timeline, snapshot: Snapshot, index: number): Promise<number> {
    const replay = await this.#replayFor(snapshot);
    const segments = followSoundChain(timeline, snapshot).segments.filter(({ first }) => first <= index);
    await replay.run(segments, { index, revision: Infinity });
    const { revision } = replay.position;
    this.#replay = undefined;
    await this.#confirm(replay, timeline, { snapshot, segments }, !replay.isConfirmed);
    return revision;
  }

  /** Rejects with DivergedHistory. With `looksAhead`, the replay's file becomes unusable. */
  async #confirm(
    replay: Replay,
    timeline: Timeline,
    plan: Pick<Plan, "snapshot" | "segments">,
    looksAhead: boolean,
  ): Promise<Doubts> {
    const { position, isConfirmed } = replay;
    const replayed = timeline.segments.filter(
      ({ first, last }) => last > plan.snapshot.index && first <= position.index,
    );
    const found =
      (await findFork(replayed, this.#reader)) ?? findConflict({ snapshots: [plan.snapshot], segments: replayed });
    const fork = found !== undefined && found.index < position.index ? found.message : undefined;
    const reason = looksAhead ? await checkAhead(replay, timeline, plan) : undefined;
    if (reason === undefined || isConfirmed)
      return { fork: fork && `${fork}; the restored state may be that of the copy` };
    if (fork !== undefined) throw replay.diverged(fork);
    return { unconfirmed: `revision ${position.revision} could not be checked against a recorded hash: ${reason}` };
  }

  /** Looks ahead on a copy of the state. If there is no space for one, looks ahead in place, and then rebuilds the state. */
  async #confirmAndKeep(replay: Replay, timeline: Timeline, plan: Plan): Promise<Doubts> {
    const { index, hash } = replay.position;
    const scratch = createScratchDirectory(this.#dir);
    try {
      const copy = await replay.copyTo(scratch);
      if (copy !== undefined) return await this.#confirm(copy, timeline, plan, true);
    } finally {
      rmSync(scratch, { recursive: true, force: true });
    }
    this.#replay = undefined;
    const doubts = await this.#confirm(replay, timeline, plan, true);
    const again = await this.#replayFor(plan.snapshot);
    await again.run(plan.segments, { index, revision: Infinity });
    // The first replay may have begun with the segments of an earlier plan.
    if (again.position.hash !== hash) throw again.diverged(`overlapping segments differ: ${copyCause}`);
    return doubts;
  }

  async run(timeline: Timeline, plan: Plan): Promise<ReachedPoint> {
    try {
      return await this.#follow(timeline, plan);
    } catch (error) {
      if (!(error instanceof BackupRefused)) throw error;
      // The first snapshot after a change of keys does not need the old key, and the first after a rollback does not need the old history.
      const fallback = planWithoutReplay(timeline, this.#request.target);
      if (fallback === undefined || fallback.snapshot === plan.snapshot) throw error;
      const point = await this.#follow(timeline, fallback);
      return { ...point, warnings: [`${error.reason}; ${bypassNote}`, ...point.warnings] };
    }
  }

  async #follow(timeline: Timeline, plan: Plan): Promise<ReachedPoint> {
    const { target } = this.#request;
    const { snapshot, segments, obstacle = "the backup does not reach it" } = plan;
    const findStop = target.kind === "time" ? await findTimeStop(plan, target, this.#reader) : undefined;
    const timeStop = findStop?.((await this.#replayFor(snapshot)).snapshot.hasTime);
    const earlier = timeStop?.doubtsSnapshot === true ? await this.#planBefore(timeline, snapshot) : undefined;
    try {
      if (earlier !== undefined) return await this.#follow(...earlier);
    } catch (error) {
      // The key of the older snapshot may have been retired.
      if (!(error instanceof UndecryptableSnapshot)) throw error;
    }
    const replay = await this.#replayFor(snapshot);
    const stop = {
      index: timeStop?.index ?? segments.at(-1)?.last ?? snapshot.index,
      revision: target.kind === "revision" ? target.revision : Number.POSITIVE_INFINITY,
    };
    await replay.run(segments, stop);
    const { hashes, revisionIndex, isConfirmed } = replay;
    const { index, revision } = replay.position;
    this.#request.onReached?.({ ...replay.snapshot, ...replay.position, clusterId: String(replay.snapshot.clusterId) });
    const point = { index, revision, timeMs: index === snapshot.index ? snapshot.timeMs : replay.position.timeMs };
    // Only the later entries show that nothing changed between the point and the requested time.
    const isEarlier = target.kind === "time" && point.timeMs < target.fromMs && index < (segments.at(-1)?.last ?? 0);
    const { fork, unconfirmed } = await (isConfirmed && !isEarlier
      ? this.#confirm(replay, timeline, plan, false)
      : this.#confirmAndKeep(replay, timeline, plan));
    if (target.kind === "revision" ? revision !== target.revision : index !== stop.index)
      throw new BackupRefused(`cannot restore ${describeTarget(target)}: ${obstacle}`, point);
    const undated = `the writes that follow ${describePoint(point)} have no reliable time, and are not included; to include them, choose a revision instead of a time`;
    const tooLate = `the last writes up to revision ${snapshot.revision} have no reliable time, and may be later than the requested one`;
    const doubts = [
      ...(fork === undefined ? [] : [fork]),
      ...(timeStop?.omitsUndatedWrites === true ? [undated] : []),
      ...(timeStop?.doubtsSnapshot === true ? [tooLate] : []),
      ...(target.kind === "latest" ? explainRevisionDrop(timeline).map(({ message }) => message) : []),
    ];
    return {
      ...point,
      timeline: timeline.id,
      entries: index - snapshot.index,
      hashes: hashes + (isConfirmed || unconfirmed !== undefined ? 0 : 1),
      unconfirmed,
      lastCertainRevision: readLastCertain(this.#dir, this.#request) ?? revision,
      isAtRevision: target.kind === "revision" || revisionIndex === index,
      doubts,
      warnings: [...doubts, ...(unconfirmed === undefined ? [] : [unconfirmed]), ...bypassed(timeline, plan, point)],
    };
  }

  /** Plans a restore from an older snapshot than this one, unless the older log has no times or does not reach the target. */
  async #planBefore({ id, damaged, segments }: Timeline, { index }: Snapshot): Promise<[Timeline, Plan] | undefined> {
    const { store, target, signal } = this.#request;
    const messages = new Map(damaged.map(({ name, message }) => [name, message]));
    const whole = withDamage(await readSettledTimeline(store, id, signal), messages);
    if (!whole.segments.some(({ first, toMs }) => first <= index && toMs !== 0)) return undefined;
    // The caller can work around damage only in objects that it has listed, so segments that were stored since are left out.
    const endIndex = segments.reduce((end, { last }) => Math.max(end, last), index);
    const older = {
      ...until(whole, endIndex),
      snapshots: whole.snapshots.filter((snapshot) => snapshot.index < index),
    };
    try {
      return [older, planRestore(older, target)];
    } catch (error) {
      if (error instanceof BackupRefused) return undefined;
      throw error;
    }
  }

  /** Continues the previous attempt if that started from the same snapshot. */
  async #replayFor(snapshot: Snapshot): Promise<Replay> {
    if (this.#replay?.snapshot.name === snapshot.name) return this.#replay;
    this.#replay = undefined;
    this.#replay = new Replay(
      await loadStart(snapshot, this.#dir, this.#request),
      this.#dir,
      this.#request,
      this.#reader,
    );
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
  return [...mergeArchived(damaged), ...unfinished].map((message) => `${message}; ${bypassNote}`);
}
