/**
 * The last backup work of a stopping member. When all members stop together, leadership can change several times within milliseconds, and
 * the last member has no quorum. No member can therefore leave its entries to a successor. Each waits until the backup has them, and
 * uploads them itself if no leader is left.
 */
import { readTimeline } from "../../backup/format/catalog.js";
import { pause } from "../../base/async/cancellation.js";
import { quorumReachable } from "../replica/leadership/quorum-reachable.js";
import type { Peers } from "../replica/types.js";
import { OpenChain } from "./open-chain.js";
import { hasRecordedRecipients, WrongRecipients } from "./recipients.js";
import { uploadSegment } from "./segment-upload.js";
import type { ShipperOptions } from "./types.js";

interface Member extends ShipperOptions {
  readonly peers: Pick<Peers, "connectedSinceMs">;
}

const pollMs = 10;
const listingPauseMs = 200;

/**
 * Waits until the backup has all entries that are applied now. Logs a warning if the signal aborts first, because a backup without its last
 * entries looks complete. `ship` starts an upload, or asks the leader for one, and returns false if there is nothing left to wait for.
 */
export async function awaitBackup(member: Member, ship: () => boolean, signal: AbortSignal): Promise<void> {
  const { replica, progress, clock, logger } = member;
  const { appliedIndex } = replica.status();
  const waiting = new AbortController();
  let isStored = false;
  const isSafe = (): boolean => isStored || (progress.safe?.index ?? 0) >= appliedIndex;
  const watchStore = async (): Promise<void> => {
    while (!isStored && !waiting.signal.aborted) {
      try {
        await pause(clock, listingPauseMs, waiting.signal);
        isStored = await completeChain(member, appliedIndex, waiting.signal);
      } catch (error) {
        // The store may come back, or another member may upload the entries. No failure may keep this member from closing its files.
        if (!waiting.signal.aborted) progress.failed(error);
      }
    }
  };
  const wait = async (): Promise<void> => {
    while (!isSafe() && !signal.aborted && ship()) await pause(clock, pollMs);
    waiting.abort();
  };
  await Promise.all([watchStore(), wait()]);
  if (isSafe()) return;
  logger.warn(
    "stopping with changes that may not be in the backup; keep the data directory until the backup has them",
    {
      ...(progress.safe && { "safe-revision": progress.safe.revision }),
      "lag-ms": progress.lagMs(),
      ...(progress.lastError && { "last-error": progress.lastError.message }),
    },
  );
}

/**
 * Resolves to whether segments lead from the known safe point to `index`. A member learns that point only from a leader that has compared
 * the store with its log, so a rolled-back data directory never continues the chain here.
 */
async function completeChain(member: Member, index: number, signal: AbortSignal): Promise<boolean> {
  const { store, replica, progress, config } = member;
  const { safe } = progress;
  const timeline = replica.state.backupTimeline();
  if (safe?.url !== store.url || safe.timeline !== timeline?.id) return false;
  // The leader may have exited without reporting its last upload.
  const { snapshots, segments } = await readTimeline(store, safe.timeline, { fromIndex: () => safe.index, signal });
  if (snapshots.length === 0) throw new Error("the store no longer has a complete snapshot");
  const reach = segments.reduce((end, { first, last }) => (first <= end + 1 ? Math.max(end, last) : end), safe.index);
  if (reach >= index) return true;
  if (hasWorkingLeader(member)) return false;
  // A member with other flags must neither disclose the entries nor make a restore depend on another key.
  if (!hasRecordedRecipients(timeline, member) || (safe.isEncrypted && config.recipients.length === 0))
    throw new WrongRecipients("there is no leader, and this member's --backup-recipient differs from the backup's");
  const term = await replica.backup.termAt(safe.index);
  if (term === undefined) return false;
  const chain = new OpenChain(member, () => {});
  chain.timeline = safe.timeline;
  chain.advance({ ...safe, term });
  while (chain.tail !== undefined && chain.tail.index < index) await uploadSegment(member, chain, signal);
  return chain.tail !== undefined;
}

/** Uploads are left to such a leader. Before its own first upload, it would take an object of its term for that of another cluster. */
function hasWorkingLeader(member: Member): boolean {
  const { leader, memberId } = member.replica.status();
  if (leader === undefined) return false;
  return leader === memberId ? quorumReachable(member) : member.peers.connectedSinceMs(leader) !== undefined;
}
