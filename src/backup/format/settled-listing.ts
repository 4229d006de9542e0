/** Lists a whole timeline while retention may be deleting from it. */
import type { ObjectStore } from "../store/types.js";
import { listSnapshots, listStartMarkers, readTimeline, type Timeline } from "./catalog.js";

const listingsMax = 5;

/**
 * A listing is not atomic: it can show a snapshot, but lack the data or the segments that retention deleted a moment later. Every release
 * deletes the manifest first, so a second listing of the snapshots shows which of them have expired.
 */
export async function readSettledTimeline(store: ObjectStore, id: string, signal: AbortSignal): Promise<Timeline> {
  for (let listings = 1; ; listings++) {
    const timeline = await readTimeline(store, id, { signal });
    const later = await listSnapshots(store, id, signal);
    const startIndex = (await listStartMarkers(store, id, signal)).at(-1) ?? timeline.startIndex;
    const oldest = later.snapshots[0]?.index ?? 0;
    const stillDamaged = new Set(later.damaged.map(({ name }) => name));
    const snapshots = timeline.snapshots.filter(({ index }) => index >= oldest);
    const damaged = timeline.damaged.filter(({ name, object }) => "first" in object || stillDamaged.has(name));
    if (snapshots.length > 0 || later.snapshots.length === 0 || listings === listingsMax)
      return { ...timeline, snapshots, damaged, startIndex };
  }
}
