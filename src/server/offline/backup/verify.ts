/** Verifies one timeline of a backup: its listing, the checksums of its objects, and a trial restore. */
import { type Damage, type Timeline, withDamage } from "../../../backup/format/catalog.js";
import {
  archivedObjects,
  type Finding,
  findConflict,
  isExpired,
  lastIndex,
  type Span,
  type Survey,
  surveyTimeline,
  toPoint,
  until,
} from "../../../backup/format/chains.js";
import {
  ArchivedObject,
  archivedReadsMax,
  BackupRefused,
  DamagedObject,
  DivergedHistory,
  describePoint,
  describeRetrieved,
  type RestorePoint,
  UndecryptableSegment,
} from "../../../backup/format/errors.js";
import type { Segment, Snapshot } from "../../../backup/format/names.js";
import { fetchSegment } from "../../../backup/format/segment.js";
import { readSettledTimeline } from "../../../backup/format/settled-listing.js";
import { checkSnapshot, explainShortenedChain, findManifest, readManifest } from "../../../backup/format/snapshot.js";
import { StoreError } from "../../../backup/store/types.js";
import { mapConcurrently } from "../../../base/async/map-concurrently.js";
import { formatCount } from "../../../base/text/format-numbers.js";
import { inTemporaryFolder } from "./destinations.js";
import { findFork, overlaps } from "./history-check.js";
import { KeyCheck } from "./key-check.js";
import { Rebuild, rebuildState } from "./rebuild.js";
import { SegmentReader } from "./segment-reader.js";
import type { BackupRequest, ReachedPoint } from "./types.js";

export interface VerifyOptions {
  /** The directory for the trial restore, or undefined to skip it. */
  readonly tempDir: string | undefined;
  /** Whether to download the objects that the trial restore does not need. */
  readonly checksAll: boolean;
}

/** The spans are what can be restored without the damaged objects. */
export interface Verification extends Survey {
  /** The number of snapshots and segments in the listing, and of those whose checksum has matched. */
  readonly objects: number;
  readonly checked: number;
  /** Undefined if the trial restore was skipped or has failed. */
  readonly point: ReachedPoint | undefined;
}

/** A problem of the backup is a finding. Rejects only if the check cannot be made, for example with StoreError. */
export async function verifyBackup(given: BackupRequest, { tempDir, checksAll }: VerifyOptions): Promise<Verification> {
  const { store, timeline: id, signal } = given;
  const listed = await readSettledTimeline(store, id, signal);
  const [checked, damaged] = [new Set<string>(), new Map<string, string>()];
  const request = {
    ...given,
    onChecked: (name: string) => checked.add(name),
    onDamage: ({ object, message }: DamagedObject) => damaged.set(object, message),
  };
  const trial = tempDir === undefined ? undefined : await tryRestore(request, listed, tempDir);
  const splices =
    tempDir !== undefined && checksAll
      ? await inTemporaryFolder(tempDir, (dir) => findSplices(dir, request, withDamage(listed, damaged)))
      : [];
  const isDone = (object: Segment | Snapshot): boolean =>
    checked.has(object.name) ||
    damaged.has(object.name) ||
    ("manifestName" in object && damaged.has(object.manifestName));
  const all = [...listed.snapshots, ...listed.segments];
  const isRefused = trial instanceof BackupRefused;
  // A wrong key has already failed the trial restore.
  const keys = trial === undefined || isRefused ? undefined : new KeyCheck(request);
  const archived = archivedObjects(listed).map(({ object }) => object);
  const others = (checksAll ? all : archived).filter((object) => !isDone(object));
  await checkObjects(request, listed, others, keys);
  const point = isRefused ? undefined : trial;
  // The reads have shown which of the archived objects are unusable.
  const current = { ...(await confirmDamage(request, listed, damaged)), archived: [] };
  const checkedIndex = all.reduce(
    (end, object) => Math.max(end, lastIndex(object)),
    Math.max(point?.index ?? 0, current.snapshots[0]?.index ?? 0),
  );
  // The spans end at the last checked index, because objects that were stored during the check are not verified.
  let { spans } = surveyTimeline(until(current, checkedIndex));
  for (const { lastPoint } of [...splices, ...(isRefused ? [trial] : [])])
    spans = spans.flatMap((span) => cutSpan(span, lastPoint, current));
  const remaining = new Set(
    [...current.snapshots, ...current.segments, ...current.damaged.map(({ object }) => object)].map(({ name }) => name),
  );
  const expired = all.filter(({ name }) => checksAll && !checked.has(name) && !remaining.has(name)).length;
  const retrieved = archived.filter((object) => checked.has(object.name) && !isExpired(current, object)).length;
  const warnings = [
    point?.unconfirmed,
    expired > 0 ? `${formatCount(expired, "object")} expired during the check` : undefined,
    retrieved > 0 ? describeRetrieved(retrieved) : undefined,
  ];
  const findings: readonly Finding[] = [
    ...surveyTimeline(current).findings,
    ...(await checkStart(request, current)),
    ...(await checkGaps(request, current)),
    ...splices.map(({ message }) => ({ severity: "error", message }) as const),
    ...warnings.flatMap((message) => (message === undefined ? [] : ({ severity: "warning", message } as const))),
  ];
  return {
    findings: [
      // The refusal quotes the damage that caused it.
      ...findings.filter(({ message }) => !(isRefused && trial.message.includes(message))),
      ...(isRefused ? [{ severity: "error", message: trial.message } as const] : (keys?.findings() ?? [])),
    ],
    spans,
    objects: all.length + listed.damaged.length,
    checked: all.filter(({ name }) => checked.has(name)).length,
    point,
  };
}

/**
 * Finds the places where another history enters the timeline. That takes a new term or a second writer, so the log between two snapshots is
 * replayed only if it has a change of term or overlapping segments.
 */
async function findSplices(dir: string, request: BackupRequest, timeline: Timeline): Promise<readonly BackupRefused[]> {
  const archived = new Set(timeline.archived);
  const segments = timeline.segments.filter((segment) => !isExpired(timeline, segment));
  const suspects = [
    ...segments.filter(({ previousTerm, term }) => previousTerm !== term),
    ...[...overlaps(segments)].flat(),
  ];
  const fork = await findFork(
    segments.filter(({ name }) => !archived.has(name)),
    new SegmentReader(request),
  );
  // The survey reports the segments whose terms contradict each other.
  const isReported = findConflict({ segments, snapshots: [] }) !== undefined;
  const splices = fork === undefined || isReported ? [] : [new BackupRefused(fork.message)];
  for (const [at, snapshot] of timeline.snapshots.entries()) {
    const end = timeline.snapshots[at + 1]?.index ?? Infinity;
    if (isExpired(timeline, snapshot) || (end === Infinity && request.target.kind === "latest")) continue;
    const suspect = suspects.reduce((most, { first, last }) => (first <= end + 1 ? Math.max(most, last) : most), 0);
    // The segment after an overlap can come from the other writer.
    const index = Math.min(suspect + 1, end);
    if (Math.min(suspect, end) <= snapshot.index) continue;
    await new Rebuild(dir, request).checkUpTo(timeline, snapshot, index).catch((error: unknown) => {
      // The key check reports the objects that cannot be decrypted.
      if (error instanceof UndecryptableSegment) return;
      if (error instanceof DivergedHistory) splices.push(error);
      else if (error instanceof DamagedObject) request.onDamage?.(error);
      else if (!(error instanceof BackupRefused)) throw error;
    });
  }
  return splices;
}

/**
 * A timeline begins with a `base` snapshot or at its start marker. That does not hold after the retention of an earlier release, whose
 * manifests name no writer.
 */
async function checkStart(request: BackupRequest, timeline: Timeline): Promise<readonly Finding[]> {
  const { snapshots, startIndex, damaged } = timeline;
  const [oldest] = snapshots;
  if (
    oldest?.kind !== "periodic" ||
    oldest.index <= startIndex ||
    damaged.some(({ object }) => !isExpired(timeline, object))
  )
    return [];
  for (const snapshot of snapshots) if ((await findManifest(snapshot, request))?.writer === undefined) return [];
  return [lossFinding(`the points before ${describePoint(oldest)} were deleted, but not by retention`)];
}

/** In a listing, deleted objects before a `base` snapshot look like a gap after an outage. */
async function checkGaps(request: BackupRequest, timeline: Timeline): Promise<readonly Finding[]> {
  const { spans } = surveyTimeline(timeline);
  const findings: Finding[] = [];
  for (const [at, { from }] of spans.entries()) {
    const base = timeline.snapshots.find(({ index, kind }) => index === from.index && kind === "base");
    if (base === undefined || base.index <= timeline.startIndex) continue;
    const manifest = await findManifest(base, request);
    const loss = explainShortenedChain(manifest, spans[at - 1]?.to);
    if (loss !== undefined) findings.push(lossFinding(loss));
  }
  return findings;
}

function lossFinding(loss: string): Finding {
  const advice = "check the bucket's lifecycle rules, and see 'litectl backup accept-loss --help'";
  return { severity: "error", message: `${loss}: ${advice}` };
}

/** Removes the points between the last one that a replay could reach and the next snapshot. */
function cutSpan({ from, to }: Span, last: RestorePoint | undefined, { snapshots }: Timeline): readonly Span[] {
  if (last === undefined || last.index < from.index || last.index >= to.index) return [{ from, to }];
  const next = snapshots.find(({ index }) => last.index < index && index <= to.index);
  return [
    { from, to: last.index === from.index ? from : toPoint(last) },
    ...(next === undefined ? [] : [{ from: toPoint(next), to }]),
  ];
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

async function checkObjects(
  request: BackupRequest,
  timeline: Timeline,
  objects: readonly (Segment | Snapshot)[],
  keyCheck: KeyCheck | undefined,
): Promise<void> {
  const total = objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
  let done = 0;
  const onBytes = (bytes: number): void => request.onProgress?.({ step: "checksums", done: (done += bytes), total });
  // After a failure, the other downloads end too.
  const failures: unknown[] = [];
  const archived = new Map(archivedObjects(timeline).map(({ object, name }) => [object, name]));
  let archivedReads = 0;
  // The newest objects go first, because they are the likeliest to have been retrieved from an archive.
  const newestFirst = objects.toSorted((a, b) => lastIndex(b) - lastIndex(a));
  await mapConcurrently(newestFirst, async (object) => {
    if (failures.length > 0) return;
    const keys = isExpired(timeline, object) ? undefined : keyCheck;
    const skipped = archivedReads < archivedReadsMax ? undefined : archived.get(object);
    try {
      request.signal.throwIfAborted();
      if (skipped !== undefined) throw new ArchivedObject(skipped);
      if ("first" in object) {
        const stored = await fetchSegment(object, request);
        onBytes(stored.length);
        await keys?.checkSegment(object, stored);
      } else {
        const manifest = await readManifest(object, request);
        await checkSnapshot(object, { ...request, manifest, onBytes });
        await keys?.checkSnapshot(object, manifest);
      }
      request.onChecked?.(object.name);
    } catch (error) {
      if (error instanceof ArchivedObject) archivedReads++;
      if (error instanceof DamagedObject) request.onDamage?.(error);
      else if (error instanceof StoreError && error.kind === "refused" && isExpired(timeline, object))
        request.onDamage?.(new DamagedObject(object.name, `is unreadable: ${error.message}`));
      else failures.push(error);
    }
  });
  if (failures.length > 0) throw failures[0];
}

/**
 * Returns the timeline without the damaged objects. Retention can delete objects during a listing or a download, and an upload can be about
 * to finish, so a second listing must confirm the findings.
 */
async function confirmDamage(
  request: BackupRequest,
  listed: Timeline,
  damaged: ReadonlyMap<string, string>,
): Promise<Timeline> {
  const first = withDamage(listed, damaged);
  if (damaged.size === 0 && surveyTimeline(first).findings.length === 0) return first;
  const second = withDamage(await readSettledTimeline(request.store, listed.id, request.signal), damaged);
  // Retention deletes nothing after the oldest snapshot. Without this, the loss of the newest object would look like an earlier end.
  const oldest = second.snapshots[0]?.index ?? -1;
  const confirmed = new Set(second.damaged.map(({ object }) => object.name));
  const isLost = ({ object }: Damage): boolean => lastIndex(object) > oldest && !confirmed.has(object.name);
  return { ...second, damaged: [...second.damaged, ...first.damaged.filter(isLost)] };
}
