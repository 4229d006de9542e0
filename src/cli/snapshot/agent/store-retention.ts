/** Applies `--keep` and `--keep-for` to the timeline of `snapshot agent` in an object store. */
import { basename } from "node:path/posix";
import { listSnapshots, type SnapshotListing } from "../../../backup/format/catalog.js";
import { formatFolder, isAgentTimeline, type Snapshot, snapshotFolder } from "../../../backup/format/names.js";
import type { TimelineAccess } from "../../../backup/format/payload.js";
import { StoreError } from "../../../backup/store/types.js";
import { type Retention, selectExpired } from "../snapshot-retention.js";
import { type AgentWarning, type RemovedSnapshot, warnAbout } from "./destination.js";

/** An upload of this age is assumed to belong to an agent that was killed. A more recent one may belong to another running agent. */
const unfinishedAgeMsMax = 24 * 60 * 60 * 1000;
/** The oldest snapshots are archived first, so the search among them ends after this many readable ones. */
const readableProbesMax = 50;

interface Removal {
  readonly name: string;
  readonly manifestName?: string;
  readonly reason: RemovedSnapshot["reason"];
}

/** Frees the space of old uploads that never became an object. */
export function discardOldUploads({ store, timeline, signal }: TimelineAccess): Promise<void> {
  return store.discardUnfinished(snapshotFolder(timeline), Date.now() - unfinishedAgeMsMax, signal);
}

export function isArchived({ name, manifestName }: Snapshot, { archived }: SnapshotListing): boolean {
  return archived.includes(name) || archived.includes(manifestName);
}

/** Returns the listing's archived objects, and the snapshots that only a read reveals as archived, as with Intelligent-Tiering. */
async function probeArchived(
  { store, signal }: TimelineAccess,
  listing: SnapshotListing,
  readableMax: number,
): Promise<readonly string[]> {
  const archived = [...listing.archived];
  let readable = 0;
  for (const { name } of listing.snapshots.filter((snapshot) => !isArchived(snapshot, listing))) {
    try {
      for await (const _ of store.get(name, signal)) break;
      readable++;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error.kind === "archived") archived.push(name);
      // The agent needs no permission to read, so such a snapshot is assumed to be sound.
      else if (error.isDenied) readable++;
      else if (error.kind !== "missing") throw error;
    }
    if (readable === readableMax) break;
  }
  return archived;
}

/** Returns the name of the object that exempts a snapshot from retention. Markers are never read or rewritten, so locks do not affect them. */
function markerName(snapshotName: string): string {
  return snapshotName.replace("/snapshots/", "/protected/");
}

async function listMarkers({ store, timeline, signal }: TimelineAccess): Promise<Set<string>> {
  const markers = new Set<string>();
  for await (const { name } of store.list(markerName(snapshotFolder(timeline)), { signal })) markers.add(name);
  return markers;
}

/**
 * Protects the earlier snapshots if the revision has fallen, and returns the warnings about them. They must have been listed before the new
 * snapshot was taken, because another agent may have stored a higher revision since.
 */
export async function protectEarlier(
  access: TimelineAccess,
  earlier: SnapshotListing,
  revision: number,
): Promise<readonly AgentWarning[]> {
  const { store, timeline, signal } = access;
  const markers = await listMarkers(access);
  const unmarked = earlier.snapshots.filter(({ name }) => !markers.has(markerName(name)));
  const hasFallen = unmarked.some((snapshot) => snapshot.revision > revision);
  // The highest revision is marked last, so that the next attempt detects the fall again after an interruption.
  for (const { name } of hasFallen ? unmarked.toSorted((a, b) => a.revision - b.revision) : [])
    await store.put(markerName(name), Buffer.from("\n"), signal);
  const folder = `${store.url}/${snapshotFolder(timeline)}`;
  const marked = earlier.snapshots.filter(({ name }) => hasFallen || markers.has(markerName(name)));
  // Clusters may share a URL, so only a cluster's first snapshot reports the others.
  const timelines = earlier.snapshots.length === 0 ? await store.folders(formatFolder, signal) : [];
  const others = timelines.filter((id) => isAgentTimeline(id) && id !== timeline);
  return [
    ...warnAbout("snapshots protected", folder, marked.map(filePattern)),
    ...warnAbout("other clusters found", `${store.url}/${formatFolder}`, others),
  ];
}

/** Matches the data and the manifest. */
function filePattern({ name }: Snapshot): string {
  return `${basename(name)}*`;
}

/** Warns of archived snapshots, and yields each removed one. Protected snapshots, the newest and the one named `savedName` always remain. */
export async function* removeExpiredObjects(
  access: TimelineAccess,
  retention: Retention,
  savedName: string,
): AsyncIterable<RemovedSnapshot | AgentWarning> {
  const { store, timeline, signal } = access;
  const markers = await listMarkers(access);
  const listing = await listSnapshots(store, timeline, signal);
  const isUnmarked = ({ name }: Pick<Snapshot, "name">): boolean => !markers.has(markerName(name));
  const [snapshots, unfinished] = [listing.snapshots.filter(isUnmarked), listing.unfinished.filter(isUnmarked)];
  const [nowMs, { countMax }] = [Date.now(), retention];
  let archived = await probeArchived(access, listing, readableProbesMax);
  // The search among the oldest snapshots may not have reached those that count towards the limit.
  const counted = snapshots.filter(({ timeMs }) => timeMs <= nowMs).toReversed();
  if (listing.snapshots.length > readableProbesMax && countMax > 0 && counted.length > countMax)
    archived = await probeArchived(access, { ...listing, snapshots: counted, archived }, countMax);
  const unreadable = listing.snapshots.filter((snapshot) => isArchived(snapshot, { ...listing, archived }));
  yield* warnAbout("snapshots archived", `${store.url}/${snapshotFolder(timeline)}`, unreadable.map(filePattern));
  const removals = selectRemovals({ ...listing, snapshots, unfinished, archived }, retention, nowMs);
  // Only the first snapshot after a fall shows a restore that the protected ones belong to another history.
  const fallen = listing.snapshots.filter(({ revision }, at, all) => {
    const previous = all[at - 1];
    return previous !== undefined && !isUnmarked(previous) && revision < previous.revision;
  });
  // The new snapshot is not the newest by its name if the clock was set back.
  const retained = new Set([savedName, ...fallen.map(({ name }) => name)]);
  for (const { name, manifestName, reason } of removals.filter((removal) => !retained.has(removal.name))) {
    // A manifest without its data would be reported as damage.
    if (manifestName !== undefined && !(await deleteUnlessLocked(access, [manifestName]))) continue;
    if (await deleteUnlessLocked(access, [name])) yield { name: basename(name), reason };
  }
  // The markers that remain belong to snapshots that the operator has deleted.
  for (const { name } of [...listing.snapshots, ...listing.unfinished]) markers.delete(markerName(name));
  await deleteUnlessLocked(access, [...markers]);
  await discardOldUploads(access);
}

/** Returns false if an object is locked. A later cleanup deletes it. */
async function deleteUnlessLocked({ store, signal }: TimelineAccess, names: readonly string[]): Promise<boolean> {
  try {
    await store.delete(names, signal);
    return true;
  } catch (error) {
    if (error instanceof StoreError && error.kind === "locked") return false;
    throw error;
  }
}

/** Only sound snapshots count towards the limit. A damaged or archived snapshot is removed when a sound one of its age would be. */
function selectRemovals(listing: SnapshotListing, retention: Retention, nowMs: number): readonly Removal[] {
  const sound = listing.snapshots
    .filter((snapshot) => !isArchived(snapshot, listing))
    .map((snapshot) => ({ ...snapshot, takenMs: snapshot.timeMs }))
    .toReversed();
  const expired = selectExpired(sound, retention, nowMs);
  const cutoffMs = Math.max(
    sound.filter(({ timeMs }) => timeMs <= nowMs)[retention.countMax - 1]?.timeMs ?? 0,
    retention.ageMsMax > 0 ? nowMs - retention.ageMsMax : 0,
  );
  const damaged = listing.damaged.flatMap(({ object }) =>
    "manifestName" in object && object.timeMs < cutoffMs ? [{ ...object, reason: "damaged" as const }] : [],
  );
  const archived = listing.snapshots.flatMap((snapshot) =>
    isArchived(snapshot, listing) && snapshot.timeMs < cutoffMs ? [{ ...snapshot, reason: "archived" as const }] : [],
  );
  const unfinished = listing.unfinished
    .filter(({ timeMs }) => nowMs - timeMs > unfinishedAgeMsMax)
    .map(({ name }) => ({ name, reason: "unfinished" as const }));
  return [...expired, ...damaged, ...archived, ...unfinished];
}
