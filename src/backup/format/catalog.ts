/** Lists the timelines of a backup and the objects of a timeline. It downloads no object. */
import type { ObjectStore, StoredObject } from "../store/types.js";
import { BackupRefused } from "./errors.js";
import {
  formatFolder,
  formatVersion,
  isTimelineId,
  logFolder,
  parseManifestName,
  parseSegmentName,
  parseSnapshotName,
  type Segment,
  type Snapshot,
  type SnapshotData,
  segmentsFrom,
  snapshotFolder,
  startFolder,
} from "./names.js";

/** A snapshot or segment that cannot be used. */
export interface Damage {
  readonly name: string;
  /** Names the object and the problem. */
  readonly message: string;
  readonly object: Segment | Snapshot;
}

export interface SnapshotListing {
  /** Oldest first. */
  readonly snapshots: readonly Snapshot[];
  /** Data without a manifest: either an upload was interrupted at its last step, or the manifest was deleted. */
  readonly unfinished: readonly SnapshotData[];
  /** Objects that are missing or have the wrong size. They are not in the other lists. */
  readonly damaged: readonly Damage[];
  /** Names that are not part of the format. */
  readonly unknown: readonly string[];
  /** The names that are listed with an archive storage class. They stay in the other lists, because a retrieved copy can be read. */
  readonly archived: readonly string[];
}

export interface Timeline extends SnapshotListing {
  readonly id: string;
  /** Sorted by their first index. */
  readonly segments: readonly Segment[];
  /** The index of the newest start marker. 0 if there is none, or if only part of the timeline was listed. */
  readonly startIndex: number;
}

/** Returns the ids of all timelines. Rejects with BackupRefused if a later version of litecd has written to the store. */
export async function listTimelines(store: ObjectStore, signal: AbortSignal): Promise<readonly string[]> {
  const versions = (await store.folders("", signal)).filter((name) => /^v\d+$/.test(name));
  for (const version of versions.filter((name) => Number(name.slice(1)) > formatVersion)) {
    if (!(await store.folders(`${version}/`, signal)).some(isTimelineId)) continue;
    throw new BackupRefused(`${store.url} holds a backup in the newer format ${version}: use a newer litectl`);
  }
  return (await store.folders(formatFolder, signal)).filter(isTimelineId);
}

/** Whether any timeline has an encrypted snapshot. */
export async function hasEncryptedTimeline(store: ObjectStore, signal: AbortSignal): Promise<boolean> {
  for (const id of (await store.folders(formatFolder, signal)).filter(isTimelineId)) {
    if ((await listSnapshots(store, id, signal)).snapshots.some(({ isEncrypted }) => isEncrypted)) return true;
  }
  return false;
}

export async function listSnapshots(store: ObjectStore, id: string, signal: AbortSignal): Promise<SnapshotListing> {
  const data = new Map<string, SnapshotData & StoredObject>();
  const manifests: Snapshot[] = [];
  const unknown: string[] = [];
  const archived: string[] = [];
  for await (const object of store.list(snapshotFolder(id), { signal })) {
    if (object.isArchived === true) archived.push(object.name);
    const parsed = parseSnapshotName(object.name);
    const manifest = parseManifestName(object.name, object.modifiedMs);
    if (parsed !== undefined) data.set(object.name, { ...parsed, ...object });
    else if (manifest !== undefined) manifests.push(manifest);
    else unknown.push(object.name);
  }
  const snapshots: Snapshot[] = [];
  const damaged: Damage[] = [];
  for (const snapshot of manifests.toSorted((a, b) => a.index - b.index || a.timeMs - b.timeMs)) {
    const damage = sizeDamage(snapshot, data.get(snapshot.name)?.sizeBytes);
    if (damage === undefined) snapshots.push({ ...snapshot, dataStoredMs: data.get(snapshot.name)?.modifiedMs });
    else damaged.push(damage);
    data.delete(snapshot.name);
  }
  return { snapshots, unfinished: [...data.values()], damaged, unknown, archived };
}

/** Returns the indexes of the start markers, in ascending order. */
export async function listStartMarkers(
  store: ObjectStore,
  id: string,
  signal: AbortSignal,
): Promise<readonly number[]> {
  const indexes: number[] = [];
  for await (const { name } of store.list(startFolder(id), { signal })) {
    if (/\/\d{16}$/.test(name)) indexes.push(Number(name.slice(-16)));
  }
  return indexes;
}

export interface TimelineOptions {
  /** Returns the index from which segments are listed. Default: all segments, which can be hundreds of thousands. */
  readonly fromIndex?: ((listing: SnapshotListing) => number) | undefined;
  readonly signal: AbortSignal;
}

/** Snapshots are listed first, because the segments that lead up to a snapshot are stored before its manifest. */
export async function readTimeline(store: ObjectStore, id: string, options: TimelineOptions): Promise<Timeline> {
  const { fromIndex, signal } = options;
  const listing = await listSnapshots(store, id, signal);
  const segments: Segment[] = [];
  const damaged = [...listing.damaged];
  const unknown = [...listing.unknown];
  const archived = [...listing.archived];
  const after = fromIndex && segmentsFrom(id, fromIndex(listing));
  for await (const { name, sizeBytes, isArchived } of store.list(logFolder(id), { after, signal })) {
    if (isArchived === true) archived.push(name);
    const segment = parseSegmentName(name);
    const damage = segment && sizeDamage(segment, sizeBytes);
    if (segment === undefined) unknown.push(name);
    else if (damage === undefined) segments.push(segment);
    else damaged.push(damage);
  }
  // Retention writes its marker first, so the marker covers everything that was deleted during the listing.
  const startIndex = fromIndex === undefined ? ((await listStartMarkers(store, id, signal)).at(-1) ?? 0) : 0;
  segments.sort((a, b) => a.first - b.first);
  return { ...listing, id, segments, damaged, unknown, archived, startIndex };
}

export function sizeDamage(object: Segment | Snapshot, foundBytes: number | undefined): Damage | undefined {
  const { name, sizeBytes } = object;
  if (foundBytes === sizeBytes) return undefined;
  const problem =
    foundBytes === undefined ? "is missing" : `is damaged: it has ${foundBytes} bytes instead of ${sizeBytes}`;
  return { name, message: `${name} ${problem}`, object };
}

/**
 * Returns the timeline without the objects that turned out to be damaged. `messages` is keyed by an object's name, or by the name of a
 * snapshot's manifest.
 */
export function withDamage(timeline: Timeline, messages: ReadonlyMap<string, string>): Timeline {
  const damaged = [...timeline.damaged];
  const isSound = (object: Segment | Snapshot): boolean => {
    const name = "manifestName" in object && messages.has(object.manifestName) ? object.manifestName : object.name;
    const message = messages.get(name);
    if (message !== undefined) damaged.push({ name, message, object });
    return message === undefined;
  };
  const [snapshots, segments] = [timeline.snapshots.filter(isSound), timeline.segments.filter(isSound)];
  return { ...timeline, snapshots, segments, damaged };
}
