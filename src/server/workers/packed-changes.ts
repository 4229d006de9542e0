/**
 * Packs the changes of one revision into a buffer for another thread. The changes are unpacked only when they are iterated. Deleting a
 * million keys therefore costs the main thread nothing unless there are watchers.
 */
import { noBytes, type StoredKeyValue } from "../state/kv/key-value-codec.js";
import { revisionId } from "../state/kv/revision-table.js";
import { type PreviousReader, StoredChange } from "../state/kv/writes.js";
import type { AppliedChanges, Change, ChangeCounts } from "../state/types.js";
import type { SlotReader, SlotSize, SlotWriter } from "./transfer-buffer.js";

/** Number of 8-byte slots for the counts: one per field of {@link ChangeCounts}, and one for `isOmitted`. */
const countSlots = 7;
/** Slots per change: form, key length, stored length of the value, create revision, version and lease. */
const changeSlots = 6;
const forms = { plain: 0, deleted: 1, compressed: 2 } as const;

const noChanges: ChangeCounts = { puts: 0, creations: 0, deletes: 0, putBytes: 0, savedBytes: 0, deleteBytes: 0 };

export function packedSize(changes: AppliedChanges | undefined): SlotSize {
  const { slots, bytes } = sizeOfChanges(
    changes === undefined || changes.isOmitted === true ? noChanges : changes.counts,
  );
  return { slots: countSlots + slots, bytes };
}

function sizeOfChanges({ puts, deletes, putBytes, savedBytes, deleteBytes }: ChangeCounts): SlotSize {
  return { slots: (puts + deletes) * changeSlots, bytes: putBytes - savedBytes + deleteBytes };
}

export function writeChanges(writer: SlotWriter, changes: AppliedChanges | undefined): void {
  const { puts, creations, deletes, putBytes, savedBytes, deleteBytes } = changes?.counts ?? noChanges;
  for (const count of [puts, creations, deletes, putBytes, savedBytes, deleteBytes]) writer.number(count);
  writer.number(changes?.isOmitted === true ? 1 : 0);
  for (const { kind, stored: kv } of changes?.changes ?? []) {
    const value = kv.compressed ?? kv.value;
    writer.number(kind === "delete" ? forms.deleted : value === kv.value ? forms.plain : forms.compressed);
    writer.number(kv.key.length);
    writer.number(value.length);
    writer.id(kv.createRevision);
    writer.id(kv.version);
    writer.id(kv.lease);
    writer.bytes(kv.key);
    writer.bytes(value);
  }
}

/**
 * Returns the packed changes as a lazy iterable, and advances the reader past them. `previous` must use this thread's SQLite connection.
 */
export function readChanges(
  reader: SlotReader,
  revision: number,
  previous: PreviousReader,
): AppliedChanges | undefined {
  const counts: ChangeCounts = {
    puts: reader.number(),
    creations: reader.number(),
    deletes: reader.number(),
    putBytes: reader.number(),
    savedBytes: reader.number(),
    deleteBytes: reader.number(),
  };
  if (reader.number() === 1) return { revision, counts, changes: [], isOmitted: true };
  const length = counts.puts + counts.deletes;
  if (length === 0) return undefined;
  const changes = new PackedChanges(reader.clone(), { revision, length, previous });
  reader.skip(sizeOfChanges(counts));
  return { revision, counts, changes };
}

interface PackedRevision {
  readonly revision: number;
  readonly length: number;
  readonly previous: PreviousReader;
}

class PackedChanges implements Iterable<Change> {
  readonly #start: SlotReader;
  readonly #revision: PackedRevision;

  constructor(start: SlotReader, revision: PackedRevision) {
    this.#start = start;
    this.#revision = revision;
  }

  *[Symbol.iterator](): Iterator<Change> {
    const { revision, length, previous } = this.#revision;
    const reader = this.#start.clone();
    const modRevision = BigInt(revision);
    for (let position = 0; position < length; position += 1) {
      const form = reader.number();
      const keyBytes = reader.number();
      const valueBytes = reader.number();
      const createRevision = reader.id();
      const version = reader.id();
      const lease = reader.id();
      const key = reader.bytes(keyBytes);
      const value = reader.bytes(valueBytes);
      const kv: StoredKeyValue =
        form === forms.compressed
          ? { key, createRevision, modRevision, version, value: noBytes, lease, compressed: value }
          : { key, createRevision, modRevision, version, value, lease };
      yield new StoredChange(form === forms.deleted ? "delete" : "put", kv, revisionId(revision, position), previous);
    }
  }
}
