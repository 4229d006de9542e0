/** Verifies one timeline of a backup: its listing, the checksums of its objects, and a trial restore. */
import {
  listSnapshots,
  readTimeline,
  type SnapshotListing,
  type Timeline,
  withDamage,
} from "../../../backup/format/catalog.js";
import { type Finding, lastIndex, type Span, surveyTimeline } from "../../../backup/format/chains.js";
import { BackupRefused, DamagedObject } from "../../../backup/format/errors.js";
import { isAgentTimeline, type Segment, type Snapshot, type SnapshotData } from "../../../backup/format/names.js";
import { fetchSegment } from "../../../backup/format/segment.js";
import { checkSnapshot, readManifest } from "../../../backup/format/snapshot.js";
import { mapConcurrently } from "../../../base/map-concurrently.js";
import { inTemporaryFolder } from "./destinations.js";
import { rebuildState } from "./rebuild.js";
import type { BackupRequest, ReachedPoint } from "./types.js";

export interface VerifyOptions {
  /** The directory for the trial restore, or undefined to skip it. */
  readonly tempDir: string | undefined;
  /** Whether to download the objects that the trial restore does not need. */
  readonly checksAll: boolean;
}

export interface Verification {
  readonly findings: readonly Finding[];
  /** What can be restored without the damaged objects. */
  readonly spans: readonly Span[];
  /** The number of snapshots and segments in the listing, and of those whose checksum has matched. */
  readonly objects: number;
  readonly checked: number;
  /** Undefined if the trial restore was skipped or has failed. */
  readonly point: ReachedPoint | undefined;
}

/** A problem of the backup is a finding. Rejects only if the check cannot be made, for example with StoreError. */
export async function verifyBackup(given: BackupRequest, { tempDir, checksAll }: VerifyOptions): Promise<Verification> {
  const { store, timeline: id, signal } = given;
  const listed = await readTimeline(store, id, { signal });
  const [checked, damaged] = [new Set<string>(), new Map<string, string>()];
  const request = {
    ...given,
    onChecked: (name: string) => checked.add(name),
    onDamage: ({ object, message }: DamagedObject) => damaged.set(object, message),
  };
  const trial = tempDir === undefined ? undefined : await tryRestore(request, listed, tempDir);
  const isDone = (object: Segment | Snapshot): boolean =>
    checked.has(object.name) ||
    damaged.has(object.name) ||
    ("manifestName" in object && damaged.has(object.manifestName));
  const all = [...listed.snapshots, ...listed.segments];
  if (checksAll)
    await checkObjects(
      request,
      all.filter((object) => !isDone(object)),
    );
  const found = [...damaged].reduce((rest, [name, message]) => withDamage(rest, name, message), listed);
  const timeline = withoutExpired(found, await listSnapshots(store, id, signal));
  const { spans, findings } = surveyTimeline(timeline);
  const point = trial instanceof BackupRefused ? undefined : trial;
  const failures: Finding[] = trial instanceof BackupRefused ? [{ severity: "error", message: trial.message }] : [];
  // The trial restore lists the store again after a damaged object, so it can find damage in newer objects.
  const known = new Set(found.damaged.map(({ name }) => name));
  for (const [name, message] of damaged) if (!known.has(name)) failures.unshift({ severity: "error", message });
  const objects = all.length + listed.damaged.length;
  return {
    findings: [...findings, ...failures],
    spans,
    objects,
    checked: all.filter(({ name }) => checked.has(name)).length,
    point,
  };
}

async function tryRestore(
  request: BackupRequest,
  listed: Timeline,
  tempDir: string,
): Promise<ReachedPoint | BackupRefused> {
  try {
    return await inTemporaryFolder(tempDir, (dir) => rebuildState(dir, request, listed));
  } catch (error) {
    if (error instanceof BackupRefused) return error;
    throw error;
  }
}

async function checkObjects(request: BackupRequest, objects: readonly (Segment | Snapshot)[]): Promise<void> {
  const total = objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  let done = 0;
  const onBytes = (bytes: number): void => request.onProgress?.({ step: "checksums", done: (done += bytes), total });
  // After a failure, the other downloads end too.
  const failures: unknown[] = [];
  await mapConcurrently(objects, async (object) => {
    if (failures.length > 0) return;
    try {
      request.signal.throwIfAborted();
      if ("first" in object) onBytes((await fetchSegment(object, request)).length);
      else await checkSnapshot(object, { ...request, manifest: await readManifest(object, request), onBytes });
      request.onChecked?.(object.name);
    } catch (error) {
      if (error instanceof DamagedObject) request.onDamage?.(error);
      else failures.push(error);
    }
  });
  if (failures.length > 0) throw failures[0];
}

/**
 * Removes the objects that retention has deleted since the timeline was listed, and the uploads that have finished since then. Retention
 * deletes a snapshot's manifest before anything that depends on it, so `now` shows what has expired.
 */
function withoutExpired(timeline: Timeline, now: SnapshotListing): Timeline {
  const remaining = [...now.snapshots, ...now.damaged.map(({ object }) => object)];
  if (remaining.length === 0) return timeline;
  const names = new Set(remaining.map(({ name }) => name));
  const oldest = Math.min(...remaining.map(lastIndex));
  const hasExpired = (object: Segment | Snapshot): boolean =>
    "first" in object
      ? object.last <= oldest
      : !names.has(object.name) && (object.index < oldest || isAgentTimeline(timeline.id));
  const isUnfinished = ({ name }: SnapshotData): boolean => now.unfinished.some((data) => data.name === name);
  const snapshots = timeline.snapshots.filter((snapshot) => !hasExpired(snapshot));
  // A damaged segment before the oldest snapshot is of no use, but it is still reported unless it was deleted.
  const damaged = timeline.damaged.filter(
    ({ object, message }) => !(hasExpired(object) && message.endsWith("is missing")),
  );
  return {
    ...timeline,
    // All listed snapshots can expire during a long run.
    snapshots: snapshots.length === 0 && snapshots.length < timeline.snapshots.length ? now.snapshots : snapshots,
    damaged,
    unfinished: timeline.unfinished.filter(isUnfinished),
  };
}
