/** Deletes expired objects and abandoned uploads. A failure is reported, but does not count as a failure of the backup. */
import type { Timeline } from "../../backup/format/catalog.js";
import { describePoint } from "../../backup/format/errors.js";
import { snapshotFolder } from "../../backup/format/names.js";
import { deleteBefore, oldestNeeded } from "../../backup/format/retention.js";
import { StoreError } from "../../backup/store/types.js";
import type { ShipperOptions } from "./types.js";

/** An unfinished upload of this age belongs to a leader that failed, unless this member is uploading. */
const abandonedUploadMs = 3_600_000;

export async function cleanUp(
  { config, store, clock, logger, progress }: ShipperOptions,
  listing: Timeline,
  { isUploading, signal }: { readonly isUploading: () => boolean; readonly signal: AbortSignal },
): Promise<void> {
  const { retentionMs } = config;
  const needed = retentionMs === 0 ? undefined : oldestNeeded(listing, { nowMs: clock.wallMs(), retentionMs });
  try {
    const objects = needed ? await deleteBefore(needed, { store, timeline: listing.id, listing, signal }) : 0;
    if (needed && objects > 0)
      logger.info("deleted expired backup objects", { objects, before: describePoint(needed) });
    if (!isUploading())
      await store.discardUnfinished(snapshotFolder(listing.id), clock.wallMs() - abandonedUploadMs, signal);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    progress.report({ message: `cannot delete old objects: ${error.message}`, resolved: true });
  }
}
