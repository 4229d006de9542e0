/**
 * SQL queries that scan a range of keys at the latest or a past revision. All of their SQL is built here, so that tests can check the query
 * plans.
 */
import type { Database, Statement } from "../sqlite/database.js";
import {
  type KeyRef,
  type KeyTable,
  type KeyTableSelect,
  keyColumns,
  keyStateColumns,
  type StoredKeyRow,
  type StoredKeyState,
  unionOfKeyTables,
} from "./key-index.js";
import {
  type MissingRow,
  type PackedRow,
  packed,
  packedColumns,
  packedRowsMax,
  type RevisionRow,
  type RevisionTable,
  revisionColumns,
  revisionOf,
  type StoredRevision,
  unpackChanges,
} from "./revision-table.js";

/** A set of keys: a single key, the range [from, to), or all keys starting at `from`. */
export type Interval =
  | { readonly kind: "one"; readonly key: Uint8Array }
  | { readonly kind: "between"; readonly from: Uint8Array; readonly to: Uint8Array }
  | { readonly kind: "from"; readonly from: Uint8Array };

export type ScanOrder = "keyAscending" | "keyDescending" | SortedOrder;
/** The orders that need a sort. Ties are broken by key. */
export type SortedOrder = `${"create" | "mod" | "version"}${"Ascending" | "Descending"}`;

/** Inclusive bounds on the mod and create revisions. */
export interface Filter {
  readonly modMin: bigint;
  readonly modMax: bigint;
  readonly createMin: bigint;
  readonly createMax: bigint;
}

export interface Scan {
  readonly interval: Interval;
  readonly order: ScanOrder;
  readonly filter: Filter | undefined;
  /** Maximum number of rows, or -1 for no limit. */
  readonly rowsMax: number;
  /**
   * Approximate limit on the total size of the key-value pairs. The scan may stop one row after reaching it. Applies only to scans in key
   * order with a small `rowsMax`.
   */
  readonly bytesMax?: number;
}

/** A key without its value. */
export interface KeyOnly {
  readonly key: Uint8Array;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly version: bigint;
  readonly lease: bigint;
}

type Parameters = (Uint8Array | bigint | number | { readonly bound: bigint; readonly olderThan?: bigint })[];

/** Reads ranges of keys at the latest or a past revision. */
export class Scanner {
  readonly #database: Database;
  readonly #revisions: RevisionTable;
  readonly #keys: KeyTable;
  readonly #latestOne: Statement<[Uint8Array, Uint8Array], [...StoredKeyState, ...(RevisionRow | MissingRow)]>;

  constructor(database: Database, revisions: RevisionTable, keys: KeyTable) {
    this.#database = database;
    this.#revisions = revisions;
    this.#keys = keys;
    this.#latestOne = database.rawStatement(scanSql.latestOne);
  }

  /** Returns the latest change of a key, or undefined if the key does not exist. */
  latestOne(key: Uint8Array): StoredRevision | undefined {
    const row = this.#latestOne.get(key, key);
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
    if (needsSort(scan.order)) return this.#sorted(scan);
    return this.#rows(scanSql.latest, scan, scanParameters(scan));
  }

  /** Sorts the ids first and then fetches each change separately. SQLite does not guarantee the order of a join over a sorted subquery. */
  #sorted(scan: Scan): readonly StoredRevision[] {
    const ids = this.#database.rawStatement<Parameters, [bigint]>(scanSql.latestIds(scan)).all(...scanParameters(scan));
    return ids.map(([id]) => this.#revisions.get(id));
  }

  latestKeys(scan: Scan): readonly KeyOnly[] {
    const statement = this.#database.rawStatement<Parameters, StoredKeyRow>(scanSql.latestKeys(scan));
    return statement.all(...scanParameters(scan)).map((row) => {
      const { key, id, createRevision, version, lease } = this.#keys.checked(row);
      return { key, createRevision, modRevision: BigInt(revisionOf(id)), version, lease };
    });
  }

  /** Returns the live keys of an interval in byte order. */
  latestRefs(interval: Interval): readonly KeyRef[] {
    const statement = this.#database.rawStatement<Parameters, StoredKeyRow>(scanSql.latestRefs(interval));
    return statement.all(...twice(intervalParameters(interval))).map((row) => this.#keys.checked(row));
  }

  countLatest(interval: Interval): number {
    return this.#count(scanSql.countLatest(interval), twice(intervalParameters(interval)));
  }

  /**
   * Counts the keys of an interval, including deleted keys. The count is exact if it is below `keysMax`. Otherwise counting stops early.
   */
  countUpTo(interval: Interval, keysMax: number): number {
    const parameters = twice<Uint8Array | number>([...intervalParameters(interval), keysMax]);
    return this.#count(scanSql.countUpTo(interval), parameters);
  }

  /**
   * Returns the total size of an interval's key-value pairs without loading their values. If `bound` is set, the pairs are measured as they
   * were before that change.
   */
  bytes(interval: Interval, bound: bigint | undefined): number {
    const parameters = twice(intervalParameters(interval));
    if (bound === undefined) return this.#count(scanSql.bytesLatest(interval), parameters);
    return this.#count(scanSql.bytesPast(interval), [...parameters, { bound }]);
  }

  /** Returns the key-value pairs as they were before the change `bound`, in key order. Ignores the scan's `filter`. */
  past(scan: Scan, bound: bigint): readonly StoredRevision[] {
    return this.#rows(scanSql.past, scan, [...twice(intervalParameters(scan.interval)), scan.rowsMax, { bound }]);
  }

  countPast(interval: Interval, bound: bigint): number {
    return this.#count(scanSql.countPast(interval), [...twice(intervalParameters(interval)), { bound }]);
  }

  /**
   * Returns the change that was current for each live key just before the change `bound`. The result is ordered by change id, and omits
   * changes with id >= `olderThan`.
   */
  pastChanges(bound: bigint, olderThan: bigint): IterableIterator<RevisionRow> {
    return this.#database.rawStatement<Parameters, RevisionRow>(scanSql.pastChanges).iterate({ bound, olderThan });
  }

  #rows(select: typeof scanSql.latest, scan: Scan, parameters: Parameters): readonly StoredRevision[] {
    const { rowsMax, bytesMax } = scan;
    if (rowsMax >= 0 && rowsMax <= packedRowsMax) {
      const row = this.#database
        .rawStatement<Parameters, PackedRow>(packed(select(scan, packedColumns)))
        .get(...parameters);
      return unpackChanges(this.#revisions, row, { bytesMax });
    }
    const rows = this.#database.rawStatement<Parameters, RevisionRow | MissingRow>(select(scan)).all(...parameters);
    return rows.map((row) => (row[0] === null ? this.#revisions.missing() : this.#revisions.checked(row)));
  }

  #count(sql: string, parameters: Parameters): number {
    return Number(this.#database.rawStatement<Parameters, [bigint]>(sql).get(...parameters)?.[0] ?? 0n);
  }
}

const orderSql: Readonly<Record<ScanOrder, string>> = {
  keyAscending: "key",
  keyDescending: "key DESC",
  createAscending: "crt, key",
  createDescending: "crt DESC, key",
  modAscending: "id >> 20, key",
  modDescending: "id >> 20 DESC, key",
  versionAscending: "ver, key",
  versionDescending: "ver DESC, key",
};

function needsSort(order: ScanOrder): order is SortedOrder {
  return order !== "keyAscending" && order !== "keyDescending";
}

const filterSql = " AND (c.id >> 20) BETWEEN ? AND ? AND c.crt BETWEEN ? AND ?";

/** SQL that follows the `prev` column from a key's latest change back to the key's last change before `@bound`. */
const idBeforeSql = `CASE WHEN c.id < @bound THEN c.id ELSE (
    WITH RECURSIVE chain(id) AS (
      SELECT prev FROM rev WHERE id = c.id
      UNION ALL
      SELECT o.prev FROM chain CROSS JOIN rev o ON o.id = chain.id WHERE chain.id >= @bound
    ) SELECT id FROM chain WHERE id < @bound LIMIT 1) END`;

const pairBytesSql = "coalesce(sum(octet_length(r.kv)), 0)";

const changeColumns = "id, prev, del, crc, kv";

/**
 * The scan statements, exported so that tests can check their query plans.
 *
 * A key counts as deleted only if `dead` is exactly 1. If corruption has changed that column to any other value, the row is returned and
 * then fails its checksum.
 *
 * SQLite's planner looks at parameter values. If a parameter follows LIMIT, or follows `=` in a join, each new value makes SQLite prepare
 * the statement again. Preparing takes longer than reading one key. These parameters are therefore written as `+?`, which hides the value
 * from the planner.
 */
export const scanSql = {
  latestOne: unionOfKeyTables(
    (table) =>
      `SELECT ${keyStateColumns}, ${revisionColumns} FROM ${table} c LEFT JOIN rev r ON r.id = c.id WHERE c.key = +?`,
  ),
  latest: (scan: Scan, columns: string = revisionColumns): string =>
    inKeyOrder(
      scan.order,
      (table) => `SELECT ${columns}, c.key FROM ${table} c LEFT JOIN rev r ON r.id = c.id WHERE ${liveCondition(scan)}`,
    ),
  latestIds: (scan: Scan): string => `SELECT id FROM (${liveKeys(scan)}) ORDER BY ${orderSql[scan.order]} LIMIT +?`,
  latestKeys: (scan: Scan): string => `SELECT * FROM (${liveKeys(scan)}) ORDER BY ${orderSql[scan.order]} LIMIT +?`,
  latestRefs: (interval: Interval): string => `${liveKeys({ interval, filter: undefined })} ORDER BY key`,
  countLatest: (interval: Interval): string =>
    sumOfBoth((table) => `SELECT count(*) FROM ${table} c WHERE ${liveCondition({ interval, filter: undefined })}`),
  countUpTo: (interval: Interval): string =>
    sumOfBoth((table) => `SELECT count(*) FROM (SELECT 1 FROM ${table} c WHERE ${intervalSql(interval)} LIMIT +?)`),
  bytesLatest: (interval: Interval): string =>
    sumOfBoth(
      (table) =>
        `SELECT ${pairBytesSql} FROM ${table} c CROSS JOIN rev r ON r.id = c.id WHERE ${intervalSql(interval)}`,
    ),
  bytesPast: (interval: Interval): string =>
    sumOfBoth((table) => `SELECT ${pairBytesSql} FROM ${pastKeysSql(table)} AND ${intervalSql(interval)}`),
  past: ({ interval, order }: Scan, columns: string = revisionColumns): string =>
    inKeyOrder(order, (table) => `SELECT ${columns}, c.key FROM ${pastKeysSql(table)} AND ${intervalSql(interval)}`),
  countPast: (interval: Interval): string =>
    sumOfBoth((table) => `SELECT count(*) FROM ${pastKeysSql(table)} AND ${intervalSql(interval)}`),
  pastChanges: `SELECT ${changeColumns} FROM (${unionOfKeyTables(
    (table) => `SELECT ${revisionColumns} FROM ${pastKeysSql(table)} AND r.id < @olderThan`,
  )}) ORDER BY id`,
} as const;

/**
 * Selects the changes of both key tables in key order. The ORDER BY must be in the subquery. In the outer query, it would make SQLite sort
 * all rows.
 */
function inKeyOrder(order: ScanOrder, select: KeyTableSelect): string {
  return `SELECT ${changeColumns} FROM (${unionOfKeyTables(select)} ORDER BY ${orderSql[order]} LIMIT +?)`;
}

function sumOfBoth(count: KeyTableSelect): string {
  return `SELECT (${count("cur")}) + (${count("young")})`;
}

function liveKeys(scan: Pick<Scan, "interval" | "filter">): string {
  return unionOfKeyTables((table) => `SELECT ${keyColumns} FROM ${table} c WHERE ${liveCondition(scan)}`);
}

function liveCondition({ interval, filter }: Pick<Scan, "interval" | "filter">): string {
  return `${intervalSql(interval)} AND c.dead IS NOT 1${filter === undefined ? "" : filterSql}`;
}

/**
 * Returns an SQL fragment that joins each key with its latest change before `@bound`. Keys that did not exist at that point are omitted.
 */
function pastKeysSql(table: string): string {
  return `${table} c CROSS JOIN rev r ON r.id = ${idBeforeSql} WHERE r.del IS NOT 1`;
}

/** Repeats the parameters for a SELECT over both key tables. */
function twice<Parameter>(parameters: readonly Parameter[]): Parameter[] {
  return [...parameters, ...parameters];
}

function intervalSql(interval: Interval): string {
  switch (interval.kind) {
    case "one":
      return "c.key = +?";
    case "between":
      return "c.key >= ? AND c.key < ?";
    case "from":
      return "c.key >= ?";
  }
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
  return [...twice([...intervalParameters(interval), ...bounds]), rowsMax];
}
