/** The `moment` table: the timestamp and author of each revision. A row covers all revisions up to the next row. */
import { RowCheck, rowChecksum } from "../sqlite/checksum.js";
import type { Database, Statement } from "../sqlite/database.js";

/** The author of a revision: a user, a lease expiry, or unknown. */
export interface Author {
  /** Empty if the write was not authenticated. */
  readonly user: string;
  /** ID of the expired lease, or 0n. */
  readonly lease: bigint;
}

/** The timestamp and author of a revision. */
export interface Moment extends Author {
  /** Unix time, or 0 if unknown. */
  readonly seconds: number;
  /** Whether the time is unreliable, because a clock was wrong or the time is unknown. */
  readonly isDoubtful: boolean;
}

/** A timestamp and the first revision that it applies to. */
export interface StoredMoment extends Moment {
  readonly first: number;
}

type Row = [first: bigint, time: bigint, doubt: bigint, user: string, lease: bigint, crc: bigint | null];

export class MomentTable {
  readonly #check: RowCheck;
  readonly #newest: Statement<[], Row>;
  readonly #of: Statement<[number], Row>;
  readonly #after: Statement<[number, number], Row>;
  readonly #until: Statement<[number], Row>;
  readonly #next: Statement<[number], Row>;
  readonly #sureFrom: Statement<[number], Row>;
  readonly #put: Statement<[number, number, number, string, bigint, number]>;
  readonly #touched: Statement<[{ readonly from: bigint; readonly to: bigint }], [first: bigint | null]>;
  readonly #removeEmpty: Statement<[{ readonly first: bigint; readonly before: number }]>;
  readonly #clear: Statement<[]>;

  constructor(database: Database) {
    this.#check = new RowCheck(database, "moment");
    this.#newest = database.rawStatement(momentSql.newest);
    this.#of = database.rawStatement(momentSql.of);
    this.#after = database.rawStatement(momentSql.after);
    this.#until = database.rawStatement(momentSql.until);
    this.#next = database.rawStatement(momentSql.next);
    this.#sureFrom = database.rawStatement(momentSql.sureFrom);
    this.#put = database.statement(momentSql.put);
    this.#touched = database.rawStatement(momentSql.touched);
    this.#removeEmpty = database.statement(momentSql.removeEmpty);
    this.#clear = database.statement("DELETE FROM moment");
  }

  newest(): StoredMoment | undefined {
    return this.#checked(this.#newest.get());
  }

  /** Returns the row that covers a revision, or undefined if the revision precedes the first row. */
  of(revision: number): StoredMoment | undefined {
    return this.#checked(this.#of.get(revision));
  }

  /** Returns the rows that start after a revision. */
  after(revision: number, rowsMax: number): readonly StoredMoment[] {
    return this.#after.all(revision, rowsMax).map((row) => this.#sound(row));
  }

  /** Returns the latest row with a reliable time at or before `seconds`. */
  until(seconds: number): StoredMoment | undefined {
    return this.#checked(this.#until.get(seconds));
  }

  /** Returns the first row with a reliable time after `seconds`. */
  next(seconds: number): StoredMoment | undefined {
    return this.#checked(this.#next.get(seconds));
  }

  /** Returns the first row with a reliable time that starts at or after `revision`. */
  sureFrom(revision: number): StoredMoment | undefined {
    return this.#checked(this.#sureFrom.get(revision));
  }

  put({ first, seconds, isDoubtful, user, lease }: StoredMoment): void {
    const fields = [first, seconds, isDoubtful ? 1 : 0, user, lease] as const;
    this.#put.run(...fields, rowChecksum(fields));
  }

  /** Returns the first revision of each row that covers a change in [from, to] or the predecessor of such a change. */
  touched(from: bigint, to: bigint): readonly bigint[] {
    return this.#touched.all({ from, to }).flatMap(([first]) => first ?? []);
  }

  /** Removes a row if all of its revisions precede `before` and none of their changes remain. The previous row then covers its range. */
  removeEmpty(first: bigint, before: number): void {
    this.#removeEmpty.run({ first, before });
  }

  clear(): void {
    this.#clear.run();
  }

  #checked(row: Row | undefined): StoredMoment | undefined {
    return row === undefined ? undefined : this.#sound(row);
  }

  #sound([first, time, doubt, user, lease, crc]: Row): StoredMoment {
    this.#check.assert(crc, [first, time, doubt, user, lease]);
    return { first: Number(first), seconds: Number(time), isDoubtful: doubt !== 0n, user, lease };
  }
}

const columns = "first, time, doubt, user, lease, crc";
const nextRow = "(SELECT min(first) FROM moment WHERE first > @first)";

/** Tests pin the query plans of these statements. */
export const momentSql = {
  newest: `SELECT ${columns} FROM moment ORDER BY first DESC LIMIT 1`,
  of: `SELECT ${columns} FROM moment WHERE first <= ? ORDER BY first DESC LIMIT 1`,
  after: `SELECT ${columns} FROM moment WHERE first > ? ORDER BY first LIMIT ?`,
  until: `SELECT ${columns} FROM moment WHERE doubt = 0 AND time <= ? ORDER BY time DESC, first DESC LIMIT 1`,
  next: `SELECT ${columns} FROM moment WHERE doubt = 0 AND time > ? ORDER BY time, first LIMIT 1`,
  sureFrom: `SELECT ${columns} FROM moment WHERE first >= ? AND doubt = 0 ORDER BY first LIMIT 1`,
  put: `REPLACE INTO moment(${columns}) VALUES (?, ?, ?, ?, ?, ?)`,
  touched: `SELECT max(first) FROM moment WHERE first <= @from >> 20
    UNION SELECT first FROM moment WHERE first > @from >> 20 AND first <= @to >> 20
    UNION SELECT (SELECT max(first) FROM moment WHERE first <= prev >> 20) FROM rev WHERE id BETWEEN @from AND @to AND prev IS NOT NULL`,
  removeEmpty: `DELETE FROM moment WHERE first = @first AND ${nextRow} <= @before
    AND NOT EXISTS (SELECT 1 FROM rev WHERE id >= @first << 20 AND id < ${nextRow} << 20)`,
} as const;
