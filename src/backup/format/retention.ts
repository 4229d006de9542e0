/** Deletes the objects of one timeline that no restore point within the retention period needs. */
import type { ObjectStore } from "../store/types.js";
import type { SnapshotListing } from "./catalog.js";
import { logFolder, parseSegmentName, type Snapshot } from "./names.js";

export interface RetentionRule {
  readonly nowMs: number;
  readonly retentionMs: number;
}

/**
 * Returns the newest snapshot that is older than the period. Every point within the period can be restored from it or from a later one.
 * The store's clock must agree about the age, so that a member whose clock jumps ahead does not delete the backup.
 */
export function oldestNeeded(
  { snapshots }: SnapshotListing,
  { nowMs, retentionMs }: RetentionRule,
): Snapshot | undefined {
  const storeNowMs = snapshots.reduce((latest, { storedMs }) => Math.max(latest, storedMs), 0);
  return snapshots.findLast(
    ({ timeMs, storedMs }) => timeMs <= nowMs - retentionMs && storedMs <= storeNowMs - retentionMs,
  );
}

const namesPerDelete = 1000;

export interface DeleteOptions {
  readonly store: ObjectStore;
  readonly timeline: string;
  readonly listing: SnapshotListing;
  readonly signal: AbortSignal;
}

/**
 * Deletes everything before a snapshot, and returns the number of objects. Snapshots go first, and their manifests before their data, so
 * that an interrupted run leaves no chain with a hole.
 */
export async function deleteBefore(
  needed: Snapshot,
  { store, timeline, listing, signal }: DeleteOptions,
): Promise<number> {
  const isOlder = ({ index }: { readonly index: number }): boolean => index < needed.index;
  const damaged = listing.damaged.flatMap(({ object }) => ("index" in object ? [object] : []));
  const snapshots = [...listing.snapshots, ...damaged].filter(isOlder);
  let count = 0;
  const remove = async (names: readonly string[]): Promise<void> => {
    if (names.length > 0) await store.delete(names, signal);
    count += names.length;
  };
  await remove(snapshots.map(({ manifestName }) => manifestName));
  await remove([...snapshots, ...listing.unfinished.filter(isOlder)].map(({ name }) => name));
  const names: string[] = [];
  for await (const { name } of store.list(logFolder(timeline), { signal })) {
    const segment = parseSegmentName(name);
    if (segment === undefined) continue;
    if (segment.last > needed.index) break;
    if (names.push(name) === namesPerDelete) await remove(names.splice(0));
  }
  await remove(names);
  return count;
}
