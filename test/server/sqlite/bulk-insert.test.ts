/** Multi-row inserts store the same rows as single inserts. */
import BetterSqlite3 from "better-sqlite3";
import { expect, it, onTestFinished } from "vitest";
import { BulkInsert } from "../../../src/server/sqlite/bulk-insert.js";
import type { Database } from "../../../src/server/sqlite/database.js";

it.each([
  { rows: 0, large: -1, statements: 0 },
  { rows: 15, large: -1, statements: 15 },
  { rows: 16, large: -1, statements: 1 },
  { rows: 35, large: -1, statements: 5 },
  { rows: 35, large: 2, statements: 5 },
  { rows: 16, large: 15, statements: 16 },
])("inserts $rows rows, of which row $large is large, with $statements statements", ({ rows, large, statements }) => {
  const executed: unknown[] = [];
  const connection = new BetterSqlite3(":memory:", { verbose: (sql) => executed.push(sql) });
  onTestFinished(() => void connection.close());
  connection.exec("CREATE TABLE t(n, data)");
  const database = { statement: (sql: string) => connection.prepare(sql) } as unknown as Database;
  const expected = Array.from({ length: rows }, (_, n) => [n, Buffer.alloc(n === large ? 5000 : 3, n)]);
  executed.length = 0;
  new BulkInsert(database, 2, (values) => `INSERT INTO t VALUES ${values}`).run(expected.flat());
  expect(executed).toHaveLength(statements);
  expect(connection.prepare("SELECT * FROM t ORDER BY rowid").raw().all()).toEqual(expected);
});
