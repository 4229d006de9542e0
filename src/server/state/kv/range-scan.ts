/**
 * Scans a range of keys at the latest or a past revision. SQL reads the table `cur`, and skips the rows that are out of date.
 * The recently changed keys are then merged into the result. A recently overwritten key keeps its place, and only its id is exchanged.
 */
import type { Database, Statement } from "../../sqlite/database.js";
import { type KeyTable, type StoredKeyRow, type StoredKeyState } from "../index/key-table.js";
import {
  allKeys,
  type CreatedKey,
  type IdOverlay,
  type Interval,
  type Overlay,
  type OverlayOptions,
  type RecentKey,
  type RecentView,
} from "../index/view.js";
import { comparePairKey, plainPairBytes } from "./key-value-codec.js";
import {
  idList,
  type MissingRow,
  type PackedRow,
  type RevisionRow,
  type RevisionTable,
  revisionOf,
  rowsPerPack,
  type StoredRevision,
  unpackChanges,
} from "./revision-table.js";
import { mergeKeys, recentKeySelector } from "./scan-order.js";
import { needsSort, type Scan, type ScanShape, scanSql } from "./scan-sql.js";
import { scanInWindows } from "./scan-windows.js";

export type { Interval };

/** A key without its value. */
export interface KeyOnly {
  readonly key: Uint8Array;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly version: bigint;
  readonly lease: bigint;
}

type Parameters = (Uint8Array | bigint | number | Readonly<Record<string, bigint | string>>)[];

type CachedScan = "latestKeys" | `${"latest" | "past"}${"" | "Packed" | "Ids"}`;

const noOverlay: Overlay = { live: [], replaced: [], lastKey: undefined };
/** With more rows to skip than this, checking each row of the index costs more than checking the rows of the result. */
const skippedRowsMax = 100;
const extraRows = 32;
/** The number of changes that a hash reads per query. */
const changeBatchIds = 128;
const backwardKeysMax = 10_000;
const newest = Number.POSITIVE_INFINITY;

/** Reads ranges of keys at the latest or a past revision. A `bound` is the id of the first change after the past revision. */
export class Scanner {
  readonly #database: Database;
  readonly #revisions: RevisionTable;
  readonly #keys: KeyTable;
  readonly #recent: RecentView;
  readonly #latestOne: Statement<[Uint8Array], [...StoredKeyState, ...(RevisionRow | MissingRow)]>;
  readonly #statements = new Map<string, Statement<Parameters>>();

  constructor(database: Database, revisions: RevisionTable, keys: KeyTable, recent: RecentView) {
    this.#database = database;
    this.#revisions = revisions;
    this.#keys = keys;
    this.#recent = recent;
    this.#latestOne = database.rawStatement(scanSql.latestOne);
  }

  /** Returns the latest change of a key, or undefined if the key does not exist. */
  latestOne(key: Uint8Array): StoredRevision | undefined {
    const recent = this.#recent.get(key);
    if (recent !== undefined) return recent.dead ? undefined : this.#revisions.get(recent.id);
    const row = this.#latestOne.get(key);
    if (row === undefined) {
      this.#keys.assertAbsent(key);
      return undefined;
    }
    const [keyId, crt, ver, lease, isDead, keyCrc, id, prev, del, crc, kv] = row;
    const { dead } = this.#keys.checkedState(key, [keyId, crt, ver, lease, isDead, keyCrc]);
    if (id === null) this.#revisions.missing(keyId);
    return dead ? undefined : this.#revisions.checked([id, prev, del, crc, kv]);
  }

  /** Returns the latest change of each live key. */
  latest(scan: Scan): readonly StoredRevision[] {
    // Sort the keys first, because SQLite does not guarantee the order of a join over a sorted subquery.
    const readsKeysFirst = needsSort(scan.order) || (scan.filter !== undefined && !this.#recent.isEmpty);
    if (!readsKeysFirst) return this.#changes(scan, undefined);
    const ids = this.#keyRows(scan).map(({ id }) => id);
    return this.#revisions.getAll(ids, scan.bytesMax);
  }

  latestKeys(scan: Scan): readonly KeyOnly[] {
    return this.#keyRows(scan).map(({ key, id, createRevision, version, lease }) => {
      return { key, createRevision, modRevision: BigInt(revisionOf(id)), version, lease };
    });
  }

  /** Returns the first `rowsMax` live keys of an interval in byte order. */
  latestRows(interval: Interval, rowsMax: number): readonly RecentKey[] {
    return this.#keyRows({ ...wholeScan(interval), rowsMax });
  }

  countLatest(interval: Interval): number {
    const stored = this.#count(scanSql.countLatest(interval), intervalParameters(interval));
    return this.#scanned(stored + this.#recent.countDifference(interval, newest));
  }

  /**
   * Counts the keys of an interval, including deleted keys. The count is exact if it is below `keysMax`. Otherwise counting stops early.
   */
  countUpTo(interval: Interval, keysMax: number): number {
    const stored = this.#count(scanSql.countUpTo(interval), [...intervalParameters(interval), keysMax]);
    return this.#scanned(stored + this.#recent.countNewKeys(interval, keysMax - stored));
  }

  /** Counts the changes that a past read has to step over, up to `changesMax`. Omits the recent changes, which are in memory. */
  countChangesUpTo(interval: Interval, bound: bigint, changesMax: number): number {
    return this.#count(scanSql.countChangesUpTo(interval), [...intervalParameters(interval), changesMax, { bound }]);
  }

  /** Returns the total original size of an interval's key-value pairs without loading their values. */
  bytes(interval: Interval, bound: bigint | undefined): number {
    const scan = wholeScan(interval);
    const { live, replaced } = this.#overlay(scan, bound);
    const select = bound === undefined ? scanSql.bytesLatest : scanSql.bytesPast;
    const stored = this.#count(select(shape(scan, replaced)), [
      ...intervalParameters(interval),
      named(replaced, bound),
    ]);
    return live.length === 0 ? stored : stored + this.#revisions.pairBytes(live.map(({ id }) => id));
  }

  /** Returns the key-value pairs of a past revision in key order. The scan must have no `filter`. */
  past(scan: Scan, bound: bigint): readonly StoredRevision[] {
    return this.#changes(scan, bound);
  }

  countPast(interval: Interval, bound: bigint): number {
    const stored = this.#count(scanSql.countPast(interval), [...intervalParameters(interval), { bound }]);
    return this.#scanned(stored + this.#recent.countDifference(interval, revisionOf(bound) - 1));
  }

  /**
   * Returns the change that was current for each live key just before the change `bound`. The result is ordered by change id, and omits
   * changes with id >= `olderThan`. The older changes must be committed.
   */
  *pastChanges(bound: bigint, olderThan: bigint): Generator<StoredRevision> {
    const { live, replaced } = this.#recent.overlay(allKeys, { revision: revisionOf(bound) - 1, keysMax: -1 });
    const lists = {
      replaced: idList(replaced),
      recent: idList(live.map(({ id }) => id).filter((id) => id < olderThan)),
    };
    // Only the ids are sorted. Sorting the changes themselves would load all of their values into memory.
    const sorted = this.#database.rawStatement<Parameters, [bigint]>(scanSql.pastChangeIds);
    const ids: bigint[] = [];
    for (const [id] of sorted.iterate({ bound, olderThan, ...lists })) {
      if (ids.push(id) === changeBatchIds) yield* this.#revisions.putsAmong(ids.splice(0));
    }
    yield* this.#revisions.putsAmong(ids);
  }

  #overlay(scan: Scan, bound: bigint | undefined, visitsMax?: number): Overlay {
    if (this.#recent.isEmpty) return noOverlay;
    const options = overlayOptions(scan, bound, visitsMax);
    const { live, replaced, lastKey } = this.#recent.overlay(scan.interval, options, recentKeySelector(scan));
    return { live: inScanOrder(live, scan), replaced, lastKey };
  }

  #keyRows(scan: Scan): readonly RecentKey[] {
    const rows = scanInWindows(scan, {
      overlay: (rest, visitsMax) => this.#overlay(rest, undefined, visitsMax),
      read: (window, overlay) => this.#windowKeyRows(window, overlay),
      bytes: () => 0,
    });
    this.#scanned(rows.length);
    return rows;
  }

  #windowKeyRows(scan: Scan, { live, replaced }: Overlay): readonly RecentKey[] {
    const stored =
      (replaced.length > skippedRowsMax ? this.#currentKeyRows(scan) : undefined) ??
      this.#storedKeyRows(scan, replaced);
    if (live.length === 0) return stored;
    return mergeKeys(stored, live, scan.order).slice(0, scan.rowsMax < 0 ? undefined : scan.rowsMax);
  }

  #storedKeyRows(scan: Scan, replaced: readonly bigint[]): readonly RecentKey[] {
    const statement = this.#statement<StoredKeyRow>("latestKeys", shape(scan, replaced));
    return statement.all(...scanParameters(scan), named(replaced)).map((row) => this.#keys.checked(row));
  }

  /** Reads some extra rows and drops those that are out of date. Returns undefined if too few are left. */
  #currentKeyRows(scan: Scan): readonly RecentKey[] | undefined {
    const rowsMax = scan.rowsMax < 0 ? -1 : 2 * scan.rowsMax + extraRows;
    const rows = this.#storedKeyRows({ ...scan, rowsMax }, []);
    const current = rows.filter(({ key, id }) => (this.#recent.get(key)?.id ?? id) === id);
    if (rowsMax < 0) return current;
    return rows.length === rowsMax && current.length < scan.rowsMax ? undefined : current.slice(0, scan.rowsMax);
  }

  /** Runs a scan in key order. While there are recent changes, the scan must have no filter. */
  #changes(scan: Scan, bound: bigint | undefined): readonly StoredRevision[] {
    if (this.#recent.isEmpty) return this.#storedChanges(scan, [], bound);
    const rows = scanInWindows(scan, {
      overlay: (rest, visitsMax) => this.#recent.idOverlay(rest.interval, overlayOptions(rest, bound, visitsMax)),
      read: (window, overlay) => this.#windowChanges(window, overlay, bound),
      bytes: ({ kv }: StoredRevision) => plainPairBytes(kv),
    });
    this.#scanned(rows.length);
    return rows;
  }

  #windowChanges(scan: Scan, overlay: IdOverlay, bound: bigint | undefined): readonly StoredRevision[] {
    const { created, replaced, updates } = overlay;
    const stored =
      updates.length === 0 ? this.#storedChanges(scan, replaced, bound) : this.#updatedChanges(scan, overlay, bound);
    if (created.length === 0) return stored;
    const merged = interleave(stored, inScanOrder(created, scan), scan);
    const ids = merged.filter((item) => typeof item === "bigint");
    const recent = this.#revisions.getAll(ids, scan.bytesMax).values();
    const found: StoredRevision[] = [];
    // Each of the two lists ends one change after it reaches `bytesMax`, so both are complete up to where their combination does.
    let bytes = 0;
    for (const item of merged) {
      const change = typeof item === "bigint" ? (recent.next().value ?? this.#revisions.missing(item)) : item;
      found.push(change);
      if (bytes >= (scan.bytesMax ?? Number.POSITIVE_INFINITY)) break;
      bytes += plainPairBytes(change.kv);
    }
    return found;
  }

  /** Reads the ids first and the changes second, so that the changes that are out of date are not loaded. */
  #updatedChanges(scan: Scan, { replaced, updates }: IdOverlay, bound: bigint | undefined): readonly StoredRevision[] {
    const statement = this.#statement<[string | null]>(
      bound === undefined ? "latestIds" : "pastIds",
      shape(scan, replaced),
    );
    const list = statement.get(...scanParameters(scan), named(replaced, bound))?.[0];
    if (list === undefined || list === null) return [];
    // Corruption can change a value's type.
    if (/[^\d,]/.test(list)) this.#revisions.missing();
    return this.#revisions.getListed(list, inScanOrder(updates, scan), scan.bytesMax);
  }

  /** Caches a scan's statement under a short name, because building and hashing its SQL takes as long as reading several keys. */
  #statement<Row>(name: CachedScan, scan: ScanShape): Statement<Parameters, Row> {
    const key = `${name} ${scan.interval.kind} ${scan.order} ${scan.filter === undefined} ${scan.skips}`;
    let statement = this.#statements.get(key);
    if (statement === undefined)
      this.#statements.set(key, (statement = this.#database.rawStatement(scanSql[name](scan))));
    return statement as Statement<Parameters, Row>;
  }

  #storedChanges(scan: Scan, replaced: readonly bigint[], bound: bigint | undefined): readonly StoredRevision[] {
    const { rowsMax, bytesMax } = scan;
    this.#database.onProgress?.();
    const parameters = [...scanParameters(scan), named(replaced, bound)];
    if (rowsMax >= 0 && rowsMax <= rowsPerPack(bytesMax)) {
      const name = bound === undefined ? "latestPacked" : "pastPacked";
      const row = this.#statement<PackedRow>(name, shape(scan, replaced)).get(...parameters);
      return unpackChanges(this.#revisions, row, { bytesMax });
    }
    const statement = this.#statement<RevisionRow | MissingRow>(
      bound === undefined ? "latest" : "past",
      shape(scan, replaced),
    );
    const found: StoredRevision[] = [];
    let bytes = 0;
    for (const row of bytesMax === undefined ? statement.all(...parameters) : statement.iterate(...parameters)) {
      this.#database.onProgress?.();
      const change = row[0] === null ? this.#revisions.missing() : this.#revisions.checked(row);
      found.push(change);
      if (bytes >= (bytesMax ?? Number.POSITIVE_INFINITY)) break;
      bytes += plainPairBytes(change.kv);
    }
    return found;
  }

  /** Reports the size of a scan to the scan load, and returns it. */
  #scanned(keys: number): number {
    this.#recent.scanLoad?.scanned(keys);
    this.#database.onProgress?.();
    return keys;
  }

  #count(sql: string, parameters: Parameters): number {
    return Number(this.#database.rawStatement<Parameters, [bigint]>(sql).get(...parameters)?.[0] ?? 0n);
  }
}

function wholeScan(interval: Interval): Scan {
  return { interval, order: "keyAscending", filter: undefined, rowsMax: -1 };
}

/** Whether to visit the recent keys backwards. A step backwards costs a search, so it only pays off if the scan ends early. */
function descends({ order, rowsMax }: Scan): boolean {
  return order === "keyDescending" && rowsMax >= 0 && rowsMax <= backwardKeysMax;
}

function overlayOptions(scan: Scan, bound: bigint | undefined, visitsMax: number | undefined): OverlayOptions {
  const endsEarly = (scan.order === "keyAscending" && scan.rowsMax >= 0) || descends(scan);
  return {
    revision: bound === undefined ? newest : revisionOf(bound) - 1,
    descends: descends(scan),
    keysMax: endsEarly ? scan.rowsMax : -1,
    visitsMax: endsEarly ? visitsMax : undefined,
  };
}

function inScanOrder<Key>(keys: readonly Key[], scan: Scan): readonly Key[] {
  return scan.order === "keyDescending" && !descends(scan) ? keys.toReversed() : keys;
}

function shape({ interval, order, filter }: Scan, replaced: readonly bigint[]): ScanShape {
  return { interval, order, filter, skips: replaced.length > 0 };
}

/** Returns a scan's named parameters. The driver ignores those that the SQL does not use. */
function named(replaced: readonly bigint[], bound = 0n): Parameters[number] {
  return { replaced: idList(replaced), bound };
}

/** Merges the stored changes and the recent keys, up to the scan's limit. A recent key is represented by the id of its change. */
function interleave(
  stored: readonly StoredRevision[],
  created: readonly CreatedKey[],
  { order, rowsMax }: Scan,
): readonly (StoredRevision | bigint)[] {
  const sign = order === "keyAscending" ? 1 : -1;
  const merged: (StoredRevision | bigint)[] = [];
  let taken = 0;
  for (const { id, keys, node } of created) {
    if (taken < stored.length) {
      const key = keys.key(node);
      for (
        let next = stored[taken];
        next !== undefined && sign * comparePairKey(next.kv, key) < 0;
        next = stored[++taken]
      ) {
        merged.push(next);
      }
    }
    merged.push(id);
    if (rowsMax >= 0 && merged.length >= rowsMax) break;
  }
  return merged.concat(stored.slice(taken)).slice(0, rowsMax < 0 ? undefined : rowsMax);
}

function intervalParameters(interval: Interval): Uint8Array[] {
  switch (interval.kind) {
    case "one":
      return [interval.key];
    case "between":
      return [interval.from, interval.to];
    case "from":
      return [interval.from];
  }
}

function scanParameters({ interval, filter, rowsMax }: Scan): Parameters {
  const bounds = filter === undefined ? [] : [filter.modMin, filter.modMax, filter.createMin, filter.createMax];
  return [...intervalParameters(interval), ...bounds, rowsMax];
}
