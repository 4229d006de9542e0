/** Deletes the objects of one timeline that no restore point within the retention period needs. */
import { StoreError } from "../store/types.js";
import { listStartMarkers, type SnapshotListing } from "./catalog.js";
import { logFolder, parseSegmentName, type Snapshot, startMarkerName } from "./names.js";
import type { TimelineAccess } from "./payload.js";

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

export interface DeleteOptions extends TimelineAccess {
  readonly listing: SnapshotListing;
}

/** Records that the points before a snapshot are no longer expected in the store. Resolves to the names of the markers that this replaces. */
export async function markStart(
  index: number,
  { store, timeline, signal }: TimelineAccess,
): Promise<readonly string[]> {
  const markers = await listStartMarkers(store, timeline, signal);
  if (markers.every((other) => other < index))
    await store.put(startMarkerName(timeline, index), Buffer.from(`${index}\n`), signal);
  return markers.filter((other) => other < index).map((other) => startMarkerName(timeline, other));
}

/**
 * Deletes everything before a snapshot, and returns the number of objects. The oldest objects go first, and a manifest before its data, so
 * that an interrupted run leaves no chain with a hole. The run ends at the first locked object, because later ones are locked for longer.
 */
export async function deleteBefore(needed: Snapshot, options: DeleteOptions): Promise<number> {
  const { store, timeline, listing, signal } = options;
  const damaged = listing.damaged.flatMap(({ object }) => ("index" in object ? [object] : []));
  const snapshots = [...listing.snapshots, ...damaged, ...listing.unfinished]
    .filter(({ index }) => index < needed.index)
    .toSorted((a, b) => b.index - a.index);
  const segments: string[] = [];
  let count = 0;
  const remove = async (names: readonly string[]): Promise<void> => {
    if (names.length > 0) await store.delete(names, signal);
    count += names.length;
  };
  const removeSnapshotsBefore = async (index: number): Promise<void> => {
    for (let next = snapshots.at(-1); next !== undefined && next.index < index; next = snapshots.at(-1)) {
      await remove(segments.splice(0));
      if ("manifestName" in next) await remove([(next as Snapshot).manifestName]);
      await remove([next.name]);
      snapshots.pop();
    }
  };
  const mark = async (): Promise<readonly string[]> => (snapshots.length === 0 ? [] : markStart(needed.index, options));
  // A full store refuses the marker until something is deleted.
  const replaced = await mark().catch((error: unknown) => {
    if (error instanceof StoreError) return undefined;
    throw error;
  });
  try {
    for await (const { name } of store.list(logFolder(timeline), { signal })) {
      const segment = parseSegmentName(name);
      if (segment === undefined) continue;
      if (segment.last > needed.index) break;
      await removeSnapshotsBefore(segment.last);
      if (segments.push(name) === namesPerDelete) await remove(segments.splice(0));
    }
    await removeSnapshotsBefore(needed.index);
    await remove(segments);
  } catch (error) {
    ignoreLocked(error);
  }
  const markers = replaced ?? (await markStart(needed.index, options));
  if (markers.length > 0) await store.delete(markers, signal).catch(ignoreLocked);
  return count;
}

function ignoreLocked(error: unknown): void {
  if (!(error instanceof StoreError && error.kind === "locked")) throw error;
}
