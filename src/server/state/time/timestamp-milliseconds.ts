/**
 * Adds millisecond precision to revision timestamps. The `moment` table stores whole seconds, and the `moment_ms` table stores the
 * milliseconds. Both tables are filled from time marks, the log entries in which the leader records its clock.
 *
 * `moment_ms` is excluded from every hash, because the first releases with timestamps did not fill it. Revisions without a span have
 * timestamps in whole seconds.
 */
import { RowCheck, rowChecksum } from "../../sqlite/checksum.js";
import type { Database, Statement } from "../../sqlite/database.js";

/** The period in which the commands of a time mark were proposed. It covers [startMs, startMs + spanMs) on the leader's clock. */
export interface TimeSpan {
  /** Start of the period, in Unix ms. */
  readonly startMs: number;
  /** Length of the period, from 1 to 99 ms. 0 means that the period lasts until the end of the second. */
  readonly spanMs: number;
}

/** Extends a span back to `fromMs`, but no further than the start of its second. */
export function extendSpan(span: TimeSpan, fromMs: number): TimeSpan {
  const startMs = Math.min(Math.max(fromMs, span.startMs - (span.startMs % 1000)), span.startMs);
  const spanMs = span.startMs + span.spanMs - startMs;
  return { startMs, spanMs: spanMs < 100 ? spanMs : 0 };
}

/** Packs a span into one number for the log and the state file. 0 means no span. */
export function packSpan({ startMs, spanMs }: TimeSpan): number {
  const packed = startMs * 100 + spanMs;
  return startMs > 0 && Number.isSafeInteger(packed) ? packed : 0;
}

export function unpackSpan(packed: number): TimeSpan | undefined {
  return packed === 0 ? undefined : { startMs: Math.floor(packed / 100), spanMs: packed % 100 };
}

/** A row of `moment_ms`. The packed span applies to the revisions from `first` up to the start of the next row. */
export interface SpanRow {
  readonly first: number;
  readonly span: number;
}

type Row = [first: bigint, span: bigint, crc: bigint];

export class SpanTable {
  readonly #check: RowCheck;
  readonly #of: Statement<[number], Row>;
  readonly #after: Statement<[number, number], Row>;
  readonly #put: Statement<[number, number, number]>;
  readonly #removeBefore: Statement<[number, number]>;
  readonly #clear: Statement<[]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "moment_ms");
    this.#of = database.rawStatement(spanSql.of);
    this.#after = database.rawStatement(spanSql.after);
    this.#put = database.statement(spanSql.put);
    this.#removeBefore = database.statement(spanSql.removeBefore);
    this.#clear = database.statement("DELETE FROM moment_ms");
  }

  /** Returns the row that covers a revision, or undefined if the revision precedes the first row. */
  of(revision: number): SpanRow | undefined {
    const row = this.#of.get(revision);
    return row && this.#checked(row);
  }

  /** Returns the rows that start after a revision. */
  after(revision: number, rowsMax: number): readonly SpanRow[] {
    return this.#after.all(revision, rowsMax).map((row) => this.#checked(row));
  }

  put({ first, span }: SpanRow): void {
    this.#put.run(first, span, rowChecksum([first, span]));
  }

  /** Removes up to `rowsMax` of the oldest rows that end before a revision. */
  removeBefore(revision: number, rowsMax: number): void {
    this.#removeBefore.run(revision, rowsMax);
  }

  clear(): void {
    this.#clear.run();
  }

  #checked([first, span, crc]: Row): SpanRow {
    this.#check.assert(crc, [first, span]);
    return { first: Number(first), span: Number(span) };
  }
}

const spanSql = {
  of: "SELECT first, span, crc FROM moment_ms WHERE first <= ? ORDER BY first DESC LIMIT 1",
  after: "SELECT first, span, crc FROM moment_ms WHERE first > ? ORDER BY first LIMIT ?",
  put: "INSERT OR REPLACE INTO moment_ms(first, span, crc) VALUES (?, ?, ?)",
  removeBefore: `DELETE FROM moment_ms WHERE first IN (SELECT first FROM moment_ms
    WHERE first < (SELECT max(first) FROM moment_ms WHERE first <= ?) ORDER BY first LIMIT ?)`,
} as const;
