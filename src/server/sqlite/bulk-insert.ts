/** Inserts rows with multi-row statements. Running a statement costs about as much as inserting a small row, so this halves the time. */
import type { Database, Statement } from "./database.js";

export type Value = number | bigint | Uint8Array | null;

/** Rows per statement. Fewer rows than this are inserted one at a time. */
const groupRows = 16;
/** SQLite copies the values of a statement and keeps them until its next run, so a row with a larger value is inserted on its own. */
const groupedBytesMax = 4096;

export class BulkInsert {
  readonly #columns: number;
  readonly #one: Statement<Value[]>;
  readonly #group: Statement<Value[]>;

  /** `sql` returns the statement for a list of VALUES. */
  constructor(database: Database, columns: number, sql: (values: string) => string) {
    const row = `(${Array(columns).fill("?").join()})`;
    this.#columns = columns;
    this.#one = database.statement(sql(row));
    this.#group = database.statement(sql(Array(groupRows).fill(row).join()));
  }

  /** Inserts rows in order. `values` has the columns of the first row, then those of the second, and so on. */
  run(values: readonly Value[]): void {
    const groupValues = groupRows * this.#columns;
    for (let at = 0; at < values.length; ) {
      const isGroup = at + groupValues <= values.length && areSmall(values, at, at + groupValues);
      const end = at + (isGroup ? groupValues : this.#columns);
      (isGroup ? this.#group : this.#one).run(...values.slice(at, end));
      at = end;
    }
  }
}

function areSmall(values: readonly Value[], from: number, to: number): boolean {
  for (let at = from; at < to; at++) {
    const value = values[at];
    if (typeof value === "object" && value !== null && value.length > groupedBytesMax) return false;
  }
  return true;
}
