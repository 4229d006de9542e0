/**
 * Holds a state file against itself, a few rows at a time: every row against its checksum, every key against its newest change,
 * every change against its key and its neighbours. Each row is also looked up by its key, as a reader would: so that damage in the
 * inner pages of a tree, which no scan meets, is found as well. Readers look only at what they meet, and beside it; what a count
 * or a filter passes over is found here alone. Small tables are read whole, and SQLite looks at their pages first, since a
 * damaged pointer could hide a row whose checksum is right.
 */
import type { KeyRow } from "../sqlite/checksum.js";
import type { CheckStep } from "../sqlite/database.js";
import { StorageFailure } from "../sqlite/failure.js";
import {
  assertConsistent,
  checkCounters,
  checkLease,
  checkNewestChange,
  type HistoryBounds,
  Inconsistent,
  mustKeepPrevious,
  readBounds,
} from "./consistency.js";
import { follows } from "./history.js";
import { decodePair, keyOf } from "./key-value.js";
import type { KeyRef } from "./keys.js";
import { revisionOf, type StoredRevision } from "./revisions.js";
import type { StateStore } from "./store.js";

/** About 40 ms for pages and 20 ms for rows. */
const checkedAtOpenBytesMax = 64 * 1024 * 1024;
const checkedAtOpenRowsMax = 2000;

/**
 * Checks a state when it is opened: the counters of any state, and a small state as a whole, so that nothing damaged is served.
 * For a larger one that would delay the start; the scrubber checks it later. Throws StorageFailure `corrupt`.
 */
export function checkSmallState(store: StateStore): void {
  reportInconsistency(store, () => store.read(() => checkCounters(store.tables, readBounds(store.tables))));
  if (store.size().allocatedBytes > checkedAtOpenBytesMax) return;
  assertSound(store.quickCheck(), `the pages of ${store.file} do not fit together`);
  const check = new SelfCheck(store);
  store.read(() => {
    for (let rows = 0, done = false; !done && rows < checkedAtOpenRowsMax; ) {
      const step = check.step(checkedAtOpenRowsMax - rows);
      rows += Math.max(step.rows, 1);
      ({ done } = step);
    }
  });
}

/** About the size of a row that holds no pair, for the pace of the walk. */
const keyRowBytes = 64;

type Phase = "tables" | "moments" | "spans" | "keys" | "changes";

/** One walk after the other through the file that the source has open. What is written meanwhile does no harm. */
export class SelfCheck {
  readonly #source: StateStore;
  #phase: Phase = "tables";
  #moment = 0;
  #key: Uint8Array = new Uint8Array(0);
  #change = 0n;

  constructor(source: StateStore) {
    this.#source = source;
  }

  /** The next rows, `rowsMax` at most. To be called inside a read that sees one commit. Throws StorageFailure `corrupt`. */
  step(rowsMax: number): CheckStep {
    return reportInconsistency(this.#source, () => this.#step(rowsMax, readBounds(this.#source.tables)));
  }

  #step(rowsMax: number, bounds: HistoryBounds): CheckStep {
    switch (this.#phase) {
      case "tables":
        this.#phase = "moments";
        return { ...this.#tables(bounds), done: false };
      case "moments":
      case "spans":
        return { ...this.#moments(this.#phase, rowsMax), done: false };
      case "keys":
        return { ...this.#keys(rowsMax, bounds), done: false };
      case "changes":
        return this.#changes(rowsMax, bounds);
    }
  }

  /** Begins anew: another file has taken the place of this one. */
  restart(): void {
    this.#phase = "tables";
    this.#moment = 0;
    this.#key = new Uint8Array(0);
    this.#change = 0n;
  }

  /** Reading a table checks the checksums of its rows. */
  #tables(bounds: HistoryBounds): Omit<CheckStep, "done"> {
    const { meta, leases, members, removed, marks, alarms, users, roles, permissions } = this.#source.tables;
    // Rows that a damaged page no longer has leave no other trace.
    assertSound(this.#source.quickCheckSmallTables(), "the pages of a small table do not fit together");
    meta.verify();
    checkCounters(this.#source.tables, bounds);
    const tables = [leases, members, removed, marks, alarms, users, roles, permissions];
    const rows = tables.reduce((sum, table) => sum + table.all().length, 0);
    return { rows, bytes: rows * keyRowBytes };
  }

  #moments(name: "moments" | "spans", rowsMax: number): Omit<CheckStep, "done"> {
    const table = this.#source.tables[name];
    const rows = table.after(this.#moment, rowsMax);
    for (const { first } of rows) assertSound(table.of(first)?.first === first, "a moment is not found where it is");
    const isDone = rows.length < rowsMax;
    this.#moment = isDone ? 0 : (rows.at(-1)?.first ?? 0);
    if (isDone) this.#phase = name === "moments" ? "spans" : "keys";
    return { rows: rows.length, bytes: rows.length * keyRowBytes };
  }

  #keys(rowsMax: number, bounds: HistoryBounds): Omit<CheckStep, "done"> {
    const { keys } = this.#source.tables;
    const rows = keys.after(this.#key, rowsMax);
    let bytes = 0;
    for (const row of rows) {
      assertSound(Buffer.compare(row.key, this.#key) > 0, "keys are out of order");
      checkLease(this.#source.tables, bounds, row);
      bytes += keyRowBytes + this.#newest(row);
      this.#key = row.key;
    }
    if (rows.length < rowsMax) this.#phase = "changes";
    return { rows: rows.length, bytes };
  }

  /** Bytes of the change that a key points to, which has to be its own. */
  #newest(row: KeyRow & KeyRef): number {
    const { keys } = this.#source.tables;
    assertSound(keys.get(row.key)?.id === row.id, "a key is not found where it is");
    const isIndexed = row.lease === 0n || keys.isAttached(row.key, row.lease);
    assertConsistent(isIndexed, () => "a key is missing in the index of its lease");
    return checkNewestChange(this.#source.tables, row).kv.length;
  }

  #changes(rowsMax: number, bounds: HistoryBounds): CheckStep {
    const rows = this.#source.tables.revisions.after(this.#change, rowsMax);
    let bytes = 0;
    for (const row of rows) {
      const former = this.#change < bounds.wholeFrom ? bounds.wholeFrom - 1n : this.#change;
      const isNext = row.id < bounds.wholeFrom || follows(row.id, former);
      assertConsistent(isNext, () => `its history has a gap before revision ${revisionOf(row.id)}`);
      bytes += row.kv.length + this.#links(row, bounds);
      this.#change = row.id;
    }
    const done = rows.length < rowsMax;
    if (done) this.restart();
    return { rows: rows.length, bytes, done };
  }

  /** Compares a change with its key's row and with its predecessor. Returns the bytes of the predecessor. */
  #links({ id, previous, kv }: StoredRevision & { readonly previous: bigint | null }, bounds: HistoryBounds): number {
    const { keys, revisions } = this.#source.tables;
    const { key, version } = decodePair(kv);
    const change = (): string => `a change of revision ${revisionOf(id)}`;
    assertConsistent((keys.get(key)?.id ?? 0n) >= id, () => `${change()} is newer than its key's row`);
    if (previous === null) return 0;
    const former = revisions.find(previous);
    const isLinked =
      former === undefined
        ? !mustKeepPrevious(bounds, { id, previous, version })
        : Buffer.compare(keyOf(former.kv), key) === 0;
    assertConsistent(isLinked, () => `the predecessor of ${change()} is missing`);
    return former?.kv.length ?? 0;
  }
}

/** Rows with valid checksums that contradict each other are not the disk's fault, so the advice is different. */
function reportInconsistency<T>(store: StateStore, check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (!(error instanceof Inconsistent)) throw error;
    const cause = "This member may have been restored from, or have received, a torn snapshot";
    const advice =
      "If another member is healthy, replace this member; otherwise restore a backup that passes `litectl snapshot verify`";
    const message = `${store.file} is inconsistent: ${error.message}. ${cause}. ${advice}`;
    throw new StorageFailure("corrupt", message, { cause: error });
  }
}

function assertSound(condition: boolean, problem: string): void {
  if (!condition) throw new StorageFailure("corrupt", `the state is damaged: ${problem}; replace this member`);
}
