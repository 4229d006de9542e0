/** Applies `--keep` and `--keep-for` to the timeline of `snapshot agent` in an object store. */
import { basename } from "node:path/posix";
import { listSnapshots, type SnapshotListing } from "../../../backup/format/catalog.js";
import { snapshotFolder } from "../../../backup/format/names.js";
import type { ObjectStore } from "../../../backup/store/types.js";
import { type Retention, selectExpired } from "../snapshot-retention.js";
import type { RemovedSnapshot } from "./destination.js";

/** An upload of this age is assumed to belong to an agent that was killed. A more recent one may belong to another running agent. */
const unfinishedAgeMsMax = 24 * 60 * 60 * 1000;

export interface TimelineAccess {
  readonly store: ObjectStore;
  readonly timeline: string;
  readonly signal: AbortSignal;
}

interface Removal {
  readonly name: string;
  readonly manifestName?: string;
  readonly reason: RemovedSnapshot["reason"];
}

/** Frees the space of old uploads that never became an object. */
export function discardOldUploads({ store, timeline, signal }: TimelineAccess): Promise<void> {
  return store.discardUnfinished(snapshotFolder(timeline), Date.now() - unfinishedAgeMsMax, signal);
}

/** Yields each snapshot after it was removed. The newest snapshot and the one named `savedName` are always kept. */
export async function* removeExpiredObjects(
  access: TimelineAccess,
  retention: Retention,
  savedName: string,
): AsyncIterable<RemovedSnapshot> {
  const { store, timeline, signal } = access;
  const removals = selectRemovals(await listSnapshots(store, timeline, signal), retention, Date.now());
  // The new snapshot is not the newest by its name if the clock was set back.
  for (const { name, manifestName, reason } of removals.filter((removal) => removal.name !== savedName)) {
    // A manifest without its data would be reported as damage.
    if (manifestName !== undefined) await store.delete([manifestName], signal);
    await store.delete([name], signal);
    yield { name: basename(name), reason };
  }
  await discardOldUploads(access);
}

/** Only sound snapshots count towards the limit. A damaged snapshot is removed when a sound one of its age would be. */
function selectRemovals(listing: SnapshotListing, retention: Retention, nowMs: number): readonly Removal[] {
  const sound = listing.snapshots.map((snapshot) => ({ ...snapshot, takenMs: snapshot.timeMs })).toReversed();
  const expired = selectExpired(sound, retention, nowMs);
  const cutoffMs = Math.max(
    sound.filter(({ timeMs }) => timeMs <= nowMs)[retention.countMax - 1]?.timeMs ?? 0,
    retention.ageMsMax > 0 ? nowMs - retention.ageMsMax : 0,
  );
  const damaged = listing.damaged.flatMap(({ object }) =>
    "manifestName" in object && object.timeMs < cutoffMs ? [{ ...object, reason: "damaged" as const }] : [],
  );
  const unfinished = listing.unfinished
    .filter(({ timeMs }) => nowMs - timeMs > unfinishedAgeMsMax)
    .map(({ name }) => ({ name, reason: "unfinished" as const }));
  return [...expired, ...damaged, ...unfinished];
}
