/** Changes in the form in which etcd stores them, for HashKV and for snapshots in etcd's format. */
import type { StateSource } from "../file/state-tables.js";
import { keyFieldBytes, plainPair } from "./key-value-codec.js";
import type { ReadableRevisions } from "./range.js";
import { positionBits, revisionId, type StoredRevision } from "./revision-table.js";

const positionMask = (1n << positionBits) - 1n;
const tombstoneName = Buffer.alloc(18, "_").fill("t", 17);
const putName = tombstoneName.subarray(0, -1);
const nameView = new DataView(putName.buffer, putName.byteOffset, putName.length);

/** The key of a change: the revision, "_" and the position. A tombstone also has a "t". Valid until the next call. */
export function etcdName({ id, deleted }: StoredRevision): Uint8Array {
  nameView.setBigInt64(0, id >> positionBits);
  nameView.setBigInt64(9, id & positionMask);
  return deleted ? tombstoneName : putName;
}

/** etcd stores only the key in a tombstone. The value is still compressed. */
export function etcdValue({ deleted, kv }: StoredRevision): Uint8Array {
  return deleted ? kv.subarray(0, keyFieldBytes(kv)) : kv;
}

/** Visits the changes that remain once compaction has finished, oldest first. A watch from the compact revision needs all of its changes. */
export function forEachEtcdEntry(
  { tables: { scanner, revisions } }: StateSource,
  { revision, compactRevision }: ReadableRevisions,
  visit: (name: Uint8Array, value: Uint8Array) => void,
): void {
  const first = revisionId(Math.max(compactRevision, 0), 0);
  const older = scanner.pastChanges(revisionId(compactRevision + 1, 0), first);
  for (const changes of [older, revisions.between(first, revisionId(revision + 1, 0))])
    for (const change of changes) visit(etcdName(change), plainPair(etcdValue(change)));
}
