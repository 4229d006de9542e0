/** Deletes expired objects and abandoned uploads. A failure is reported, but does not count as a failure of the backup. */
import type { Timeline } from "../../backup/format/catalog.js";
import { DamagedObject, describePoint } from "../../backup/format/errors.js";
import { type Snapshot, snapshotFolder } from "../../backup/format/names.js";
import { deleteBefore, oldestNeeded } from "../../backup/format/retention.js";
import { checkSnapshot, readManifest } from "../../backup/format/snapshot.js";
import { StoreError } from "../../backup/store/types.js";
import type { ShipperOptions } from "./types.js";

/** An unfinished upload of this age belongs to a leader that failed, unless this member is uploading. */
const abandonedUploadMs = 3_600_000;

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
  const needed =
    retentionMs === 0 || !isKnown ? undefined : oldestNeeded(listing, { nowMs: clock.wallMs(), retentionMs });
  try {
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

/** Downloads a snapshot to check it. If it is damaged, the points that follow it can only be restored from an older one. */
async function isIntact(
  { store, progress }: ShipperOptions,
  snapshot: Snapshot,
  { checked, signal }: CleanUpRun,
): Promise<boolean> {
  const known = checked.get(snapshot.name);
  if (known !== undefined) return known;
  checked.clear();
  try {
    await checkSnapshot(snapshot, { store, signal, manifest: await readManifest(snapshot, { store, signal }) });
    checked.set(snapshot.name, true);
    return true;
  } catch (error) {
    if (!(error instanceof DamagedObject)) throw error;
    checked.set(snapshot.name, false);
    progress.report({ message: `${error.message}; older objects are retained in its place`, resolved: true });
    return false;
  }
}
