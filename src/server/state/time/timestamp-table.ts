/**
 * The `moment` table, which stores the timestamp and author of each revision. A row covers the revisions from its `first` column up to the
 * start of the next row.
 */

import { RowCheck, rowChecksum } from "../../sqlite/checksum.js";
import type { Database, Statement } from "../../sqlite/database.js";
import type { RevisionTimestamp } from "./timestamp-types.js";

/** A timestamp and the first revision that it applies to. */
export interface StoredTimestamp extends RevisionTimestamp {
  readonly first: number;
}

type Row = [first: bigint, time: bigint, doubt: bigint, user: string, lease: bigint, crc: bigint | null];

export class TimestampTable {
  readonly #check: RowCheck;
  readonly #newest: Statement<[], Row>;
  readonly #of: Statement<[number], Row>;
  readonly #after: Statement<[number, number], Row>;
  readonly #until: Statement<[number], Row>;
  readonly #next: Statement<[number], Row>;
  readonly #firstReliableFrom: Statement<[number], Row>;
  readonly #put: Statement<[number, number, number, string, bigint, number]>;
  readonly #touched: Statement<[{ readonly from: bigint; readonly to: bigint }], [first: bigint | null]>;
  readonly #removeEmpty: Statement<[{ readonly first: bigint; readonly before: number }]>;
  readonly #clear: Statement<[]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "moment");
    this.#newest = database.rawStatement(timestampSql.newest);
    this.#of = database.rawStatement(timestampSql.of);
    this.#after = database.rawStatement(timestampSql.after);
    this.#until = database.rawStatement(timestampSql.until);
    this.#next = database.rawStatement(timestampSql.next);
    this.#firstReliableFrom = database.rawStatement(timestampSql.firstReliableFrom);
    this.#put = database.statement(timestampSql.put);
    this.#touched = database.rawStatement(timestampSql.touched);
    this.#removeEmpty = database.statement(timestampSql.removeEmpty);
    this.#clear = database.statement("DELETE FROM moment");
  }

  newest(): StoredTimestamp | undefined {
    return this.#checked(this.#newest.get());
  }

  /** Returns the row that covers a revision, or undefined if the revision precedes the first row. */
  of(revision: number): StoredTimestamp | undefined {
    return this.#checked(this.#of.get(revision));
  }

  /** Returns the rows that start after a revision. */
  after(revision: number, rowsMax: number): readonly StoredTimestamp[] {
    return this.#after.all(revision, rowsMax).map((row) => this.#verify(row));
  }

  /** Returns the latest row with a reliable time at or before `seconds`. */
  until(seconds: number): StoredTimestamp | undefined {
    return this.#checked(this.#until.get(seconds));
  }

  /** Returns the first row with a reliable time after `seconds`. */
  next(seconds: number): StoredTimestamp | undefined {
    return this.#checked(this.#next.get(seconds));
  }

  /** Returns the first row with a reliable time that starts at or after `revision`. */
  firstReliableFrom(revision: number): StoredTimestamp | undefined {
    return this.#checked(this.#firstReliableFrom.get(revision));
  }

  put({ first, seconds, isDoubtful, user, lease }: StoredTimestamp): void {
    const fields = [first, seconds, isDoubtful ? 1 : 0, user, lease] as const;
    this.#put.run(...fields, rowChecksum(fields));
  }

  /**
   * Finds the rows that may have no changes left once the changes in [from, to] are compacted. A row qualifies if it covers one of those
   * changes, or the previous change to the same key. Returns the first revision of each row.
   */
  touched(from: bigint, to: bigint): readonly bigint[] {
    return this.#touched.all({ from, to }).flatMap(([first]) => first ?? []);
  }

  /**
   * Removes a row if all of its revisions precede `before` and all of their changes have been deleted. The previous row then covers those
   * revisions.
   */
  removeEmpty(first: bigint, before: number): void {
    this.#removeEmpty.run({ first, before });
  }

  clear(): void {
    this.#clear.run();
  }

  #checked(row: Row | undefined): StoredTimestamp | undefined {
    return row === undefined ? undefined : this.#verify(row);
  }

  #verify([first, time, doubt, user, lease, crc]: Row): StoredTimestamp {
    this.#check.assert(crc, [first, time, doubt, user, lease]);
    return { first: Number(first), seconds: Number(time), isDoubtful: doubt !== 0n, user, lease };
  }
}

const columns = "first, time, doubt, user, lease, crc";
const nextRow = "(SELECT min(first) FROM moment WHERE first > @first)";

/** Tests check the query plans of these statements. */
export const timestampSql = {
  newest: `SELECT ${columns} FROM moment ORDER BY first DESC LIMIT 1`,
  of: `SELECT ${columns} FROM moment WHERE first <= ? ORDER BY first DESC LIMIT 1`,
  after: `SELECT ${columns} FROM moment WHERE first > ? ORDER BY first LIMIT ?`,
  until: `SELECT ${columns} FROM moment WHERE doubt = 0 AND time <= ? ORDER BY time DESC, first DESC LIMIT 1`,
  next: `SELECT ${columns} FROM moment WHERE doubt = 0 AND time > ? ORDER BY time, first LIMIT 1`,
  firstReliableFrom: `SELECT ${columns} FROM moment WHERE first >= ? AND doubt = 0 ORDER BY first LIMIT 1`,
  put: `REPLACE INTO moment(${columns}) VALUES (?, ?, ?, ?, ?, ?)`,
  touched: `SELECT max(first) FROM moment WHERE first <= @from >> 20
    UNION SELECT first FROM moment WHERE first > @from >> 20 AND first <= @to >> 20
    UNION SELECT (SELECT max(first) FROM moment WHERE first <= prev >> 20) FROM rev WHERE id BETWEEN @from AND @to AND prev IS NOT NULL`,
  removeEmpty: `DELETE FROM moment WHERE first = @first AND ${nextRow} <= @before
    AND NOT EXISTS (SELECT 1 FROM rev WHERE id >= @first << 20 AND id < ${nextRow} << 20)`,
} as const;
