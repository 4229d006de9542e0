/** The SQL of range scans (range-scan.ts). */
import { keyColumns, keyStateColumns } from "../index/key-table.js";
import type { Interval } from "../index/view.js";
import { packed, packedColumns, pairBytesSql, revisionColumns } from "./revision-table.js";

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
   * Approximate limit on the total original size of the key-value pairs. The scan may stop one row after reaching it. Applies only to scans that
   * load values.
   */
  readonly bytesMax?: number;
}

/** The parts of a scan that determine its SQL. */
export interface ScanShape {
  readonly interval: Interval;
  readonly order: ScanOrder;
  readonly filter: Filter | undefined;
  /** True if the parameter `@replaced` lists rows to skip. */
  readonly skips: boolean;
}

const orderSql: Readonly<Record<ScanOrder, string>> = {
  keyAscending: "c.key",
  keyDescending: "c.key DESC",
  createAscending: "crt, key",
  createDescending: "crt DESC, key",
  modAscending: "id >> 20, key",
  modDescending: "id >> 20 DESC, key",
  versionAscending: "ver, key",
  versionDescending: "ver DESC, key",
};

export function needsSort(order: ScanOrder): order is SortedOrder {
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

/** Whether a key existed before `@bound`. Reads `rev` only if the key has changed since. */
const wasLiveSql = `CASE WHEN c.id < @bound THEN c.dead IS NOT 1
  ELSE EXISTS (SELECT 1 FROM rev r WHERE r.id = ${idBeforeSql} AND r.del IS NOT 1) END`;

const notReplacedSql = "c.id NOT IN (SELECT value FROM json_each(@replaced))";
/** Joins each key with its latest change before `@bound`. Keys that did not exist at that point are omitted. */
const pastKeysSql = `cur c CROSS JOIN rev r ON r.id = ${idBeforeSql} WHERE r.del IS NOT 1`;

/**
 * The scan statements. Tests check their query plans.
 *
 * A key counts as deleted only if `dead` is exactly 1. If corruption has changed that column to any other value, the row is returned and
 * then fails its checksum.
 *
 * SQLite's planner looks at parameter values. If a parameter follows LIMIT, or follows `=` in a join, each new value makes SQLite prepare
 * the statement again. Preparing takes longer than reading one key. These parameters are therefore written as `+?`, which hides the value
 * from the planner.
 */
export const scanSql = {
  latestOne: `SELECT ${keyStateColumns}, ${revisionColumns} FROM cur c LEFT JOIN rev r ON r.id = c.id WHERE c.key = +?`,
  latest: (scan: ScanShape, columns: string = revisionColumns): string =>
    `SELECT ${columns} FROM cur c LEFT JOIN rev r ON r.id = c.id WHERE ${liveSql(scan)} ${orderAndLimitSql(scan)}`,
  latestPacked: (scan: ScanShape): string => packed(scanSql.latest(scan, packedColumns)),
  latestIds: (scan: ScanShape): string =>
    `SELECT group_concat(id) FROM (SELECT c.id FROM cur c WHERE ${liveSql(scan)} ${orderAndLimitSql(scan)})`,
  latestKeys: (scan: ScanShape): string =>
    `SELECT ${keyColumns} FROM cur c WHERE ${liveSql(scan)} ${orderAndLimitSql(scan)}`,
  countLatest: (interval: Interval): string =>
    `SELECT count(*) FROM cur c WHERE ${intervalSql(interval)} AND c.dead IS NOT 1`,
  countUpTo: (interval: Interval): string =>
    `SELECT count(*) FROM (SELECT 1 FROM cur c WHERE ${intervalSql(interval)} LIMIT +?)`,
  countChangesUpTo: (interval: Interval): string => `WITH RECURSIVE chain(id) AS (
      SELECT c.id FROM cur c WHERE ${intervalSql(interval)} AND c.id >= @bound
      UNION ALL
      SELECT o.prev FROM chain CROSS JOIN rev o ON o.id = chain.id WHERE o.prev >= @bound LIMIT +?
    ) SELECT count(*) FROM chain`,
  bytesLatest: (scan: ScanShape): string =>
    `SELECT ${pairBytesSql} FROM cur c CROSS JOIN rev r ON r.id = c.id WHERE ${currentSql(scan)}`,
  bytesPast: (scan: ScanShape): string => `SELECT ${pairBytesSql} FROM ${pastKeysSql} AND ${currentSql(scan)}`,
  past: (scan: ScanShape, columns: string = revisionColumns): string =>
    `SELECT ${columns} FROM ${pastKeysSql} AND ${currentSql(scan)} ${orderAndLimitSql(scan)}`,
  pastPacked: (scan: ScanShape): string => packed(scanSql.past(scan, packedColumns)),
  pastIds: (scan: ScanShape): string =>
    `SELECT group_concat(id) FROM (SELECT ${idBeforeSql} AS id FROM cur c WHERE ${currentSql(scan)} AND ${wasLiveSql} ${orderAndLimitSql(scan)})`,
  countPast: (interval: Interval): string => `SELECT count(*) FROM ${pastKeysSql} AND ${intervalSql(interval)}`,
  /**
   * Includes tombstones and compacted changes, because excluding them would read `rev` in random order. Without the LIMIT, SQLite would
   * flatten the subquery and compute each id twice.
   */
  pastChangeIds: `SELECT id FROM (SELECT ${idBeforeSql} AS id FROM cur c WHERE ${notReplacedSql} LIMIT -1) WHERE id < @olderThan
    UNION ALL SELECT value FROM json_each(@recent) ORDER BY 1`,
} as const;

function orderAndLimitSql({ order }: ScanShape): string {
  return `ORDER BY ${orderSql[order]} LIMIT +?`;
}

/** Selects the rows of the interval that no recent change has replaced. */
function currentSql({ interval, skips }: ScanShape): string {
  return skips ? `${intervalSql(interval)} AND ${notReplacedSql}` : intervalSql(interval);
}

function liveSql(scan: ScanShape): string {
  return `${currentSql(scan)} AND c.dead IS NOT 1${scan.filter === undefined ? "" : filterSql}`;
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
