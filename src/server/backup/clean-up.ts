/** Deletes expired objects and abandoned uploads. A failure is reported, but does not count as a failure of the backup. */
import { listStartMarkers, type Timeline } from "../../backup/format/catalog.js";
import { DamagedObject, describePoint } from "../../backup/format/errors.js";
import { type Snapshot, snapshotFolder } from "../../backup/format/names.js";
import { deleteBefore, oldestNeeded } from "../../backup/format/retention.js";
import { checkSnapshot, findManifest, readManifest, type Writer } from "../../backup/format/snapshot.js";
import { StoreError } from "../../backup/store/types.js";
import type { ShipperOptions } from "./types.js";

/** An unfinished upload of this age belongs to a leader that failed, unless this member is uploading. */
const abandonedUploadMs = 3_600_000;
/** The maximum age of the check on which a deletion relies. */
const recheckMs = 3_600_000;

interface CleanUpRun {
  readonly isUploading: () => boolean;
  /** Whether each snapshot that earlier runs downloaded was intact. Locked objects can make many runs need the same one. */
  readonly checked: Map<string, boolean>;
  readonly signal: AbortSignal;
}

export async function cleanUp(options: ShipperOptions, listing: Timeline, run: CleanUpRun): Promise<void> {
  const { config, store, clock, logger, progress, members } = options;
  const { isUploading, signal } = run;
  const { longestMs: retentionMs, isKnown } = members.retention(config.retentionMs);
  try {
    const needed = isKnown ? await findOldestNeeded(options, listing, retentionMs, signal) : undefined;
    const mayDelete = needed && (needed === listing.snapshots[0] || (await isIntact(options, needed, run)));
    const objects = mayDelete ? await deleteBefore(needed, { store, timeline: listing.id, listing, signal }) : 0;
    if (needed && objects > 0)
      logger.info("deleted expired backup objects", { objects, before: describePoint(needed) });
    if (!isUploading())
      await store.discardUnfinished(snapshotFolder(listing.id), clock.wallMs() - abandonedUploadMs, signal);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    progress.report({ message: `cannot delete old objects: ${error.message}`, resolved: true });
  }
}

/**
 * A copy of an idle cluster continues the original's timeline, and must not cut its history short. Snapshots from a member that was then at
 * another address therefore keep the retention with which they were written.
 */
async function findOldestNeeded(
  options: ShipperOptions,
  listing: Timeline,
  retentionMs: number,
  signal: AbortSignal,
): Promise<Snapshot | undefined> {
  const { store, clock, progress } = options;
  const within = (periodMs: number): Snapshot | undefined =>
    periodMs === 0 ? undefined : oldestNeeded(listing, { nowMs: clock.wallMs(), retentionMs: periodMs });
  const needed = within(retentionMs);
  const expired = listing.snapshots.filter(({ index }) => index < (needed?.index ?? 0));
  // The snapshots before the marker were already given up. They accumulate if the store refuses deletions.
  const markers = expired.length === 0 ? [] : await listStartMarkers(store, listing.id, signal);
  for (const snapshot of expired.filter(({ index }) => index >= (markers.at(-1) ?? 0))) {
    const {
      writer,
      memberId,
      retentionMs: writtenMs = retentionMs,
    } = (await findManifest(snapshot, { store, signal })) ?? {};
    if (
      writer === undefined ||
      snapshot.index < (within(writtenMs)?.index ?? 0) ||
      !hasMoved(options, memberId, writer)
    )
      continue;
    const message =
      `member ${writer.name} had another address and a longer --backup-retention at ${describePoint(snapshot)}, so that retention ` +
      "holds, in case this cluster is a copy; to delete older objects sooner, run 'litectl backup accept-loss'";
    progress.report({ message, resolved: true });
    return snapshot;
  }
  return needed;
}

function hasMoved(
  { replica, writer: own }: ShipperOptions,
  memberId: string | undefined,
  { host, clientUrls }: Writer,
): boolean {
  const isWriter = (id: bigint): boolean => id.toString(16) === memberId;
  const member = isWriter(replica.status().memberId) ? own : replica.state.members().find(({ id }) => isWriter(id));
  if (member === undefined) return false;
  return (member === own && host !== own.host) || !clientUrls.some((url) => member.clientUrls.includes(url));
}

/** Downloads a snapshot to check it. If it is damaged, the points that follow it can only be restored from an older one. */
async function isIntact(
  { store, progress, clock }: ShipperOptions,
  snapshot: Snapshot,
  { checked, signal }: CleanUpRun,
): Promise<boolean> {
  // A snapshot can be overwritten or archived while a lock delays the deletion.
  const version = [
    snapshot.name,
    snapshot.storedMs,
    snapshot.dataStoredMs,
    Math.floor(clock.monotonicMs() / recheckMs),
  ].join();
  const known = checked.get(version);
  if (known !== undefined) return known;
  checked.clear();
  try {
    await checkSnapshot(snapshot, { store, signal, manifest: await readManifest(snapshot, { store, signal }) });
    checked.set(version, true);
    return true;
  } catch (error) {
    if (!(error instanceof DamagedObject)) throw error;
    checked.set(version, false);
    progress.report({ message: `${error.message}; older objects are retained in its place`, resolved: true });
    return false;
  }
}
