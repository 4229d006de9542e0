/**
 * The last backup work of a stopping member. When all members stop together, leadership can change several times within milliseconds, so
 * no member can leave its entries to a successor. Each waits until the backup has them, which also preserves the leader's quorum.
 */
import { readTimeline } from "../../backup/format/catalog.js";
import { StoreError } from "../../backup/store/types.js";
import { pause } from "../../base/cancellation.js";
import type { ShipperOptions } from "./types.js";

type Member = Pick<ShipperOptions, "replica" | "store" | "progress" | "clock" | "logger">;

const pollMs = 10;
const listingPauseMs = 200;

/**
 * Waits until the backup has all entries that are applied now. Logs a warning if the signal aborts first, because a backup without its last
 * entries looks complete. `ship` starts an upload, or asks the leader for one, and returns false if there is nothing left to wait for.
 */
export async function awaitBackup(member: Member, ship: () => boolean, signal: AbortSignal): Promise<void> {
  const { replica, progress, clock, logger } = member;
  const { appliedIndex } = replica.status();
  const listing = new AbortController();
  let isListed = false;
  const isSafe = (): boolean => isListed || (progress.safe?.index ?? 0) >= appliedIndex;
  const watchStore = async (): Promise<void> => {
    try {
      while (!isListed) {
        await pause(clock, listingPauseMs, listing.signal);
        isListed = await isStored(member, appliedIndex, listing.signal);
      }
    } catch (error) {
      if (error instanceof StoreError) progress.failed(error);
      else if (!listing.signal.aborted) throw error;
    }
  };
  const wait = async (): Promise<void> => {
    while (!isSafe() && !signal.aborted && ship()) await pause(clock, pollMs);
    listing.abort();
  };
  await Promise.all([watchStore(), wait()]);
  if (isSafe()) return;
  logger.warn(
    "stopping with changes that may not be in the backup; keep the data directory until the backup has them",
    {
      "safe-revision": progress.safe?.revision ?? 0,
      "lag-ms": progress.lagMs(),
      ...(progress.lastError && { "last-error": progress.lastError.message }),
    },
  );
}

/** Whether segments lead from the known safe point to `index`. The leader may have exited without reporting its last upload. */
async function isStored({ store, progress: { safe } }: Member, index: number, signal: AbortSignal): Promise<boolean> {
  if (safe?.url !== store.url) return false;
  const { segments } = await readTimeline(store, safe.timeline, { fromIndex: () => safe.index, signal });
  return segments.reduce((end, { first, last }) => (first <= end + 1 ? Math.max(end, last) : end), safe.index) >= index;
}
