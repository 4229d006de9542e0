/**
 * Incremental self-check of a state file. Normal reads verify only the rows that they return and the neighbouring rows. They do not verify
 * rows that are only counted or are filtered out. The self-check covers all rows, and verifies that:
 *
 * - every row matches its checksum;
 * - every key matches its latest change;
 * - every change is consistent with its key's row and with the adjacent changes;
 * - every row can be found by a lookup, which detects damage in the interior B-tree pages that a scan never visits.
 *
 * Small tables are read in full. SQLite checks their pages first, because a damaged page pointer could hide a row that has a valid
 * checksum.
 *
 * A pass also inflates every value, and ends with the check that a restore runs, so a member that passes gives snapshots that restore.
 */
import type { KeyRow } from "../../sqlite/checksum.js";
import type { CheckStep } from "../../sqlite/database.js";
import { StorageFailure } from "../../sqlite/storage-errors.js";
import type { StateStore } from "../file/state-file-connection.js";
import type { KeyRef } from "../index/key-table.js";
import { decodeKey, decodePair, decodeStored } from "../kv/key-value-codec.js";
import { revisionOf, type StoredRevision } from "../kv/revision-table.js";
import { follows } from "../kv/skipped-revisions.js";
import type { Repairs } from "../types.js";
import {
  assertConsistent,
  checkConsistency,
  checkCounters,
  checkLease,
  checkNewestChange,
  type HistoryBounds,
  Inconsistent,
  mustKeepPrevious,
  readBounds,
} from "./consistency.js";
import { hasDictionary } from "./derived-figures.js";

/** Limits of the check at startup. At these limits, checking the pages takes about 40 ms and checking the rows about 20 ms. */
const checkedAtOpenBytesMax = 64 * 1024 * 1024;
const checkedAtOpenRowsMax = 2000;

/**
 * Checks a state file when it is opened, so that damaged data is not served. The counters are always checked. Pages and rows are checked
 * only if the file is small, to avoid delaying startup. The background scrubber checks a larger file later. Throws StorageFailure
 * `corrupt`.
 */
export function checkSmallState(store: StateStore): void {
  reportInconsistency(store, () => store.read(() => checkCounters(store.tables, readBounds(store.tables))));
  if (store.size().allocatedBytes > checkedAtOpenBytesMax) return;
  assertIntact(store.quickCheck(), `the pages of ${store.file} are inconsistent`);
  const check = new SelfCheck(store, "quick");
  store.read(() => {
    for (let rows = 0, done = false; !done && rows < checkedAtOpenRowsMax; ) {
      const step = check.step(checkedAtOpenRowsMax - rows);
      rows += Math.max(step.rows, 1);
      ({ done } = step);
    }
  });
}

/** Approximate size of a row that holds no key-value pair. The size is used to throttle the check. */
const keyRowBytes = 64;

type Phase = "tables" | "timestamps" | "spans" | "keys" | "changes" | "whole";

export interface StateCheckStep extends CheckStep {
  readonly repairs?: Repairs | undefined;
}

/** Checks the current state file in repeated passes, one step at a time. The file may be modified between steps. */
export class SelfCheck {
  readonly #source: StateStore;
  readonly #isFull: boolean;
  #phase: Phase = "tables";
  #timestampCursor = 0;
  #key: Uint8Array = new Uint8Array(0);
  #change = 0n;

  /** A `quick` pass inflates nothing, and omits the check of the whole file. */
  constructor(source: StateStore, depth: "quick" | "full" = "full") {
    this.#source = source;
    this.#isFull = depth === "full";
  }

  /** Checks up to `rowsMax` more rows. Must be called inside a read transaction. Throws StorageFailure `corrupt`. */
  step(rowsMax: number): StateCheckStep {
    return reportInconsistency(this.#source, () => this.#step(rowsMax, readBounds(this.#source.tables)));
  }

  #step(rowsMax: number, bounds: HistoryBounds): StateCheckStep {
    switch (this.#phase) {
      case "tables":
        this.#phase = "timestamps";
        return { ...this.#tables(bounds), done: false };
      case "timestamps":
      case "spans":
        return { ...this.#checkTimestamps(this.#phase, rowsMax), done: false };
      case "keys":
        return { ...this.#keys(rowsMax, bounds), done: false };
      case "changes":
        return this.#changes(rowsMax, bounds);
      case "whole":
        this.restart();
        return { rows: 0, bytes: 0, done: true, repairs: this.#isFull ? this.#whole() : undefined };
    }
  }

  /** Starts a new pass, for example after the file was replaced. */
  restart(): void {
    this.#phase = "tables";
    this.#timestampCursor = 0;
    this.#key = new Uint8Array(0);
    this.#change = 0n;
  }

  /** Checks the small tables. Reading a table verifies the checksums of its rows. */
  #tables(bounds: HistoryBounds): Omit<CheckStep, "done"> {
    const { meta, leases, members, removed, marks, alarms, users, roles, permissions } = this.#source.tables;
    // A damaged page can hide rows, and row checksums cannot detect a missing row. Check the pages too.
    assertIntact(this.#source.quickCheckSmallTables(), "the pages of a metadata table are inconsistent");
    meta.verify();
    checkCounters(this.#source.tables, bounds);
    const tables = [leases, members, removed, marks, alarms, users, roles, permissions];
    const rows = tables.reduce((sum, table) => sum + table.all().length, 0);
    return { rows, bytes: rows * keyRowBytes };
  }

  #checkTimestamps(name: "timestamps" | "spans", rowsMax: number): Omit<CheckStep, "done"> {
    const table = this.#source.tables[name];
    const rows = table.after(this.#timestampCursor, rowsMax);
    for (const { first } of rows)
      assertIntact(table.of(first)?.first === first, "a revision timestamp exists, but a lookup cannot find it");
    const isDone = rows.length < rowsMax;
    this.#timestampCursor = isDone ? 0 : (rows.at(-1)?.first ?? 0);
    if (isDone) this.#phase = name === "timestamps" ? "spans" : "keys";
    return { rows: rows.length, bytes: rows.length * keyRowBytes };
  }

  #keys(rowsMax: number, bounds: HistoryBounds): Omit<CheckStep, "done"> {
    const { storedKeys, recent } = this.#source.tables;
    const rows = storedKeys.after(this.#key, rowsMax);
    let bytes = 0;
    for (const row of rows) {
      assertIntact(Buffer.compare(row.key, this.#key) > 0, "keys are out of order");
      checkLease(this.#source.tables, bounds, recent.get(row.key) ?? row);
      bytes += keyRowBytes + this.#checkLatestChange(row);
      this.#key = row.key;
    }
    if (rows.length < rowsMax) this.#phase = "changes";
    return { rows: rows.length, bytes };
  }

  /** Verifies that a key points to its own change. Returns the size of that change in bytes. */
  #checkLatestChange(row: KeyRow & KeyRef): number {
    const { storedKeys: keys } = this.#source.tables;
    assertIntact(keys.get(row.key)?.id === row.id, "a key exists, but a lookup cannot find it");
    const isIndexed = row.lease === 0n || keys.isAttached(row.key, row.lease);
    assertConsistent(isIndexed, () => "a key is missing from the lease index");
    return checkNewestChange(this.#source.tables, row).kv.length;
  }

  #changes(rowsMax: number, bounds: HistoryBounds): StateCheckStep {
    const { revisions } = this.#source.tables;
    const rows = revisions.after(this.#change, rowsMax);
    let bytes = 0;
    for (const row of rows) {
      const preceding = this.#change < bounds.contiguousFrom ? bounds.contiguousFrom - 1n : this.#change;
      const isNext = row.id < bounds.contiguousFrom || follows(this.#source.tables.meta, row.id, preceding);
      assertConsistent(isNext, () => `its history has a gap before revision ${revisionOf(row.id)}`);
      bytes += row.kv.length + this.#checkLinks(row, bounds);
      this.#change = row.id;
    }
    if (rows.length < rowsMax) this.#phase = "whole";
    const sizes = rows.filter((row) => this.#isFull && !revisions.hasRightSize(row)).map(({ id }) => id);
    return { rows: rows.length, bytes, done: false, repairs: sizes.length > 0 ? { sizes } : undefined };
  }

  /** The check of a restore begins its own read transaction. The earlier steps have inflated the values. */
  #whole(): Repairs | undefined {
    const { database } = this.#source;
    database.releaseSnapshot();
    const [savedBytes, dictionary] = [checkConsistency(database, decodeStored), !hasDictionary(database)];
    return savedBytes !== 0 || dictionary ? { savedBytes, dictionary } : undefined;
  }

  /** Checks a change against its key's row and against the key's previous change. Returns the size of the previous change in bytes. */
  #checkLinks({ id, previous, kv }: StoredRevision, bounds: HistoryBounds): number {
    const { keys, revisions } = this.#source.tables;
    const { key, version } = (this.#isFull ? decodePair : decodeStored)(kv);
    const change = (): string => `a change at revision ${revisionOf(id)}`;
    assertConsistent(
      (keys.get(key)?.id ?? 0n) >= id,
      () => `${change()} is newer than the latest change that the key index records for that key`,
    );
    if (previous === 0n) return 0;
    const preceding = revisions.find(previous);
    const isLinked =
      preceding === undefined
        ? !mustKeepPrevious(bounds, { id, previous, version })
        : Buffer.compare(decodeKey(preceding.kv), key) === 0;
    assertConsistent(isLinked, () => `${change()} refers to an earlier version of its key that is missing`);
    return preceding?.kv.length ?? 0;
  }
}

/**
 * Runs `check`, and converts an `Inconsistent` error to a StorageFailure. If rows contradict each other despite valid checksums, the likely
 * cause is a torn snapshot rather than a disk fault. The message therefore gives advice for that case.
 */
function reportInconsistency<T>(store: StateStore, check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (!(error instanceof Inconsistent)) throw error;
    const cause = "This member may have restored or received a torn snapshot";
    const advice =
      "If another member is healthy, replace this member; otherwise restore a backup that passes `litectl snapshot verify`";
    const message = `${store.file} is inconsistent: ${error.message}. ${cause}. ${advice}`;
    throw new StorageFailure("corrupt", message, { cause: error });
  }
}

function assertIntact(condition: boolean, problem: string): void {
  if (!condition) throw new StorageFailure("corrupt", `the state is damaged: ${problem}; replace this member`);
}
