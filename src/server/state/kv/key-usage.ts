/** Counts the space of each key by following its changes back to the compact revision. */
import type { KeyCounts, KeyUsageRequest, KeyUsageResponse } from "../../../../proto/gen/litecd/space.js";
import type { StateSource } from "../file/state-tables.js";
import { keysWithHistory } from "./key-pages.js";
import { comparePairKey, decodeStored, noBytes, valueBytes } from "./key-value-codec.js";
import { assertReadable, type ReadableRevisions, toKeyInterval } from "./range.js";
import { revisionOf } from "./revision-table.js";

/** A page ends when its rows have this many bytes, each with the overhead. It then takes some 30 ms. */
const page = { bytesMax: 8 * 2 ** 20, rowOverheadBytes: 1024 } as const;

/** The position in a key's history is the id of the last change that was visited. Throws WireError FutureRev or Compacted. */
export function keyUsage(
  store: StateSource,
  readable: ReadableRevisions,
  request: KeyUsageRequest,
): Omit<KeyUsageResponse, "header"> {
  assertReadable(request.revision, readable);
  const until = request.revision > 0n ? Number(request.revision) : readable.revision;
  const { revisions } = store.tables;
  const keys: KeyCounts[] = [];
  let bytes = 0;
  for (const { key, id } of keysWithHistory(store, toKeyInterval(request))) {
    if (bytes >= page.bytesMax) return { keys, nextKey: key, position: 0n };
    let position = Buffer.compare(key, request.key) === 0 ? request.position : 0n;
    const visited = position === 0n ? undefined : revisions.find(position);
    // A position must not lead to another key, which the caller may have no permission to read.
    if (position !== 0n && (visited === undefined || comparePairKey(visited.kv, key) !== 0)) continue;
    const counts = { key, readBytes: 0, liveBytes: 0, historyBytes: 0, changes: 0 };
    let next = visited?.previous ?? id;
    while (next !== 0n && bytes < page.bytesMax) {
      const change = revisions.find(next);
      if (change === undefined) break;
      const { kv, deleted, previous } = change;
      const isCompacted = revisionOf(next) <= readable.compactRevision;
      if (revisionOf(next) <= until && !(isCompacted && deleted)) {
        const isLive = !deleted && (position === 0n || revisionOf(position) > until);
        if (isLive) [counts.readBytes, counts.liveBytes] = [key.length + valueBytes(decodeStored(kv)), kv.length];
        counts.historyBytes += kv.length;
        counts.changes += isCompacted ? 0 : 1;
      }
      bytes += kv.length + page.rowOverheadBytes;
      // Earlier rows may exist until the physical compaction reaches them.
      [position, next] = [next, isCompacted ? 0n : previous];
    }
    if (counts.historyBytes > 0) keys.push(counts);
    if (next !== 0n && bytes >= page.bytesMax) return { keys, nextKey: key, position };
  }
  return { keys, nextKey: noBytes, position: 0n };
}
