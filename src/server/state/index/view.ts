/**
 * One connection's view of the recent changes, which are the changes that the key index does not include yet. They are in up to two
 * memtables. The `active` memtable receives new changes, while the `merging` one is being written to the index in key order.
 */
import { keyBytesAfter } from "../../../base/keys/keys.js";
import type { KeyRow } from "../../sqlite/checksum.js";
import { noBytes } from "../kv/key-value-codec.js";
import type { IdUpdate, UncommittedRows } from "../kv/revision-table.js";
import type { Memtable, Revisions } from "./memtable.js";
import type { ScanLoad } from "./scan-load.js";
import { PackedKey, type SkipList } from "./skip-list.js";

/** A set of keys: a single key, the range [from, to), or all keys starting at `from`. */
export type Interval =
  | { readonly kind: "one"; readonly key: Uint8Array }
  | { readonly kind: "between"; readonly from: Uint8Array; readonly to: Uint8Array }
  | { readonly kind: "from"; readonly from: Uint8Array };

export const allKeys: Interval = { kind: "from", from: noBytes };

export interface RecentKey extends KeyRow {
  readonly key: Uint8Array;
}

export interface OverlayEnd {
  /** If set, a limit has ended the overlay at this key, and it says nothing about the keys that follow. */
  readonly lastKey: Uint8Array | undefined;
}

/** The corrections that a scan of the key index needs. */
export interface Overlay extends OverlayEnd {
  /** The recently changed keys that exist, in the requested order. */
  readonly live: readonly RecentKey[];
  /** The ids in the index rows of live keys that are out of date. */
  readonly replaced: readonly bigint[];
}

/** Like an {@link Overlay}, for a scan that needs only the ids of the changes. */
export interface IdOverlay extends OverlayEnd {
  /** The keys that exist now but not in the index, in the requested order. */
  readonly created: readonly CreatedKey[];
  /** The ids in the index rows of the keys that have been deleted. */
  readonly replaced: readonly bigint[];
  /** The keys that have been overwritten, in the requested order. */
  readonly updates: readonly IdUpdate[];
}

/** A key is identified by its node, because copying it costs more than the rest of the overlay. Valid only during the read. */
export interface CreatedKey {
  readonly id: bigint;
  readonly keys: SkipList;
  readonly node: number;
}

export interface OverlayOptions {
  /** Changes after this revision are ignored. */
  readonly revision: number;
  /** Whether to visit the keys in descending order. */
  readonly descends?: boolean;
  /** The overlay ends after this many live keys. -1 means no limit. */
  readonly keysMax: number;
  /** The overlay also ends after this many keys, including deleted and rejected ones. */
  readonly visitsMax?: number | undefined;
}

/** Selects the live keys of an {@link Overlay}. */
export type Selector = (revisions: Revisions) => boolean;

const [packed, packedUnmerged, packedEnd] = [new PackedKey(), new PackedKey(), new PackedKey()];

export class RecentView {
  active: Memtable | undefined;
  merging: Memtable | undefined;
  /** The key index includes the changes of `merging` up to and including this key. */
  mergedKey: Uint8Array | undefined;
  /** The latest revision of the view. The memtables may hold newer changes. */
  revision = Number.POSITIVE_INFINITY;
  /** The view's rows that its connection cannot see in SQLite. */
  pending: UncommittedRows | undefined;
  /** Undefined if no writer has the file open. */
  scanLoad: ScanLoad | undefined;

  get isEmpty(): boolean {
    return this.active === undefined && this.merging === undefined;
  }

  /** Returns a key's latest change, or undefined if the key has not changed recently. */
  get(key: Uint8Array): KeyRow | undefined {
    if (this.isEmpty) return undefined;
    packed.set(key);
    return this.#find(this.active) ?? this.#find(this.merging);
  }

  #find(table: Memtable | undefined): KeyRow | undefined {
    const record = table?.find(packed, this.revision) ?? 0;
    return record === 0 ? undefined : table?.row(record);
  }

  overlay(interval: Interval, { revision, descends, keysMax, visitsMax }: OverlayOptions, accepts?: Selector): Overlay {
    const [live, replaced]: [RecentKey[], bigint[]] = [[], []];
    let visits = 0;
    const lastKey = this.#visit(this.#cursors(interval, revision, descends), (table, { node, record }, oldest) => {
      if (oldest.wasLive()) replaced.push(oldest.replacedId());
      if (!table.isDead(record) && accepts?.(table.revisions(record)) !== false) {
        live.push(table.keyRow(node, record));
      }
      return live.length !== keysMax && ++visits !== visitsMax;
    });
    return { live, replaced, lastKey };
  }

  idOverlay(interval: Interval, { revision, descends, keysMax, visitsMax }: OverlayOptions): IdOverlay {
    const [created, replaced, updates]: [CreatedKey[], bigint[], IdUpdate[]] = [[], [], []];
    let visits = 0;
    const lastKey = this.#visit(this.#cursors(interval, revision, descends), (table, { node, record }, oldest) => {
      if (table.isDead(record)) {
        if (oldest.wasLive()) replaced.push(oldest.replacedId());
      } else if (oldest.wasLive()) updates.push({ id: table.id(record), replacedId: oldest.replacedId() });
      else created.push({ id: table.id(record), keys: table.keys, node });
      return created.length + updates.length !== keysMax && ++visits !== visitsMax;
    });
    return { created, replaced, updates, lastKey };
  }

  /** Returns the keys that the index lacks a change of, including deleted keys. `replacedId` is the id that its index row must have. */
  all(interval = allKeys, keysMax = Infinity): readonly { readonly row: RecentKey; readonly replacedId: bigint }[] {
    const found: { row: RecentKey; replacedId: bigint }[] = [];
    this.#visit(this.#cursors(interval, this.revision), (table, { node, record }, oldest) => {
      return found.push({ row: table.keyRow(node, record), replacedId: oldest.replacedId() }) < keysMax;
    });
    return found;
  }

  /**
   * Calls `visit` with the latest change of each key. If it returns false, stops and returns that key. `oldest` is at the key in the older
   * memtable that has it.
   */
  #visit(cursors: Cursors, visit: (table: Memtable, at: Cursor, oldest: Cursor) => boolean): Uint8Array | undefined {
    const [newer, older] = cursors;
    for (;;) {
      const order = newer.compare(older);
      const latest = order <= 0 ? newer : older;
      if (latest.table === undefined || !visit(latest.table, latest, order < 0 ? newer : older)) {
        this.#countVisits(cursors);
        return latest.table?.keys.key(latest.node);
      }
      if (order <= 0) newer.advance();
      if (order >= 0) older.advance();
    }
  }

  /** Returns the number of keys that were created in the interval up to `revision`, minus the number that were deleted. */
  countDifference(interval: Interval, revision: number): number {
    if (this.isEmpty) return 0;
    let difference = 0;
    const cursors = this.#cursors(interval, revision);
    for (const cursor of cursors) {
      for (; cursor.table !== undefined; cursor.advance()) {
        difference += Number(!cursor.table.isDead(cursor.record)) - Number(cursor.wasLive());
      }
    }
    this.#countVisits(cursors);
    return difference;
  }

  /** Counts the keys of an interval that the key index has no row for, including deleted keys. Stops at `keysMax`. */
  countNewKeys(interval: Interval, keysMax: number): number {
    if (this.isEmpty) return 0;
    let count = 0;
    const cursors = this.#cursors(interval, this.revision);
    for (const cursor of cursors) {
      for (; cursor.table !== undefined && count < keysMax; cursor.advance())
        if (cursor.replacedId() === 0n) count += 1;
    }
    this.#countVisits(cursors);
    return count;
  }

  #countVisits([newer, older]: Cursors): void {
    this.scanLoad?.add(newer.visits + older.visits);
  }

  /**
   * Returns one sorted list per memtable of the keys at or after `from` that were recently attached to a lease. Such a key may have been
   * detached since.
   */
  keysOfLease(lease: bigint, from: Uint8Array): readonly Generator<Uint8Array, void>[] {
    return [this.active, this.merging].flatMap((table) =>
      table === undefined ? [] : [table.keysOfLease(lease, from)],
    );
  }

  /** The cursors share their bounds with all other cursors of this thread, so they are valid only until the next call. */
  #cursors(interval: Interval, revision: number, descends = false): Cursors {
    const from = interval.kind === "one" ? interval.key : interval.from;
    const to = interval.kind === "one" ? keyBytesAfter(from) : interval.kind === "between" ? interval.to : undefined;
    const bounds = {
      end: to === undefined ? undefined : packedEnd.set(to),
      revision: Math.min(revision, this.revision),
      descends,
    };
    const { mergedKey } = this;
    const unmerged = mergedKey === undefined || Buffer.compare(mergedKey, from) < 0 ? from : keyBytesAfter(mergedKey);
    return [
      new Cursor(this.active, packed.set(from), bounds),
      new Cursor(this.merging, packedUnmerged.set(unmerged), bounds),
    ];
  }
}

type Cursors = readonly [newer: Cursor, older: Cursor];

interface CursorBounds {
  readonly end: PackedKey | undefined;
  readonly revision: number;
  readonly descends: boolean;
}

/** A search in a memtable costs about as much as this many key comparisons. */
const comparedKeysMax = 32;

/** Visits the keys of a memtable that changed up to a revision, in ascending or descending key order. */
class Cursor {
  /** Undefined after the last key. */
  table: Memtable | undefined;
  node = 0;
  record = 0;
  /** Number of keys visited or skipped so far. */
  visits = 0;
  #endNode = 0;
  readonly #from: PackedKey;
  readonly #bounds: CursorBounds;

  constructor(table: Memtable | undefined, from: PackedKey, bounds: CursorBounds) {
    this.table = table;
    this.#from = from;
    this.#bounds = bounds;
    if (table === undefined) return;
    this.#moveTo(table, bounds.descends ? table.keys.seekBefore(bounds.end) : table.keys.seek(from));
  }

  advance(): void {
    if (this.table !== undefined) this.#moveTo(this.table, this.#after(this.table, this.node));
  }

  wasLive(): boolean {
    return this.table?.wasLive(this.node) === true;
  }

  replacedId(): bigint {
    return this.table?.replacedId(this.node) ?? 0n;
  }

  /** Returns a negative number if this cursor's key is visited before the other's. A cursor that has ended sorts last. */
  compare(other: Cursor): number {
    if (this.table === undefined) return 1;
    if (other.table === undefined) return -1;
    const order = this.table.keys.compareNodes(this.node, other.table.keys, other.node);
    return this.#bounds.descends ? -order : order;
  }

  #after({ keys }: Memtable, node: number): number {
    return this.#bounds.descends ? keys.previous(node) : keys.next(node);
  }

  #moveTo(table: Memtable, first: number): void {
    for (let node = first; node !== 0 && this.#contains(table, node); node = this.#after(table, node)) {
      this.visits += 1;
      this.node = node;
      this.record = table.record(node, this.#bounds.revision);
      if (this.record !== 0) return;
    }
    this.table = undefined;
  }

  /**
   * A long ascending scan looks up the node after its last one, to avoid comparing every key. The writer may still insert keys before that
   * node, but their changes are newer than the cursor's revision.
   */
  #contains({ keys }: Memtable, node: number): boolean {
    const { end, descends } = this.#bounds;
    if (descends) return keys.compare(node, this.#from) >= 0;
    if (end === undefined) return true;
    if (this.visits > comparedKeysMax) return node !== this.#endNode;
    if (keys.compare(node, end) >= 0) return false;
    if (this.visits === comparedKeysMax) this.#endNode = keys.seek(end);
    return true;
  }
}
