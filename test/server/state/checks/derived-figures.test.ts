/** The scrubber and a restore agree: both refuse damage to the data, and neither fails for a figure that can be computed again. */
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { expect, it } from "vitest";
import { pairChecksum, revisionChecksum } from "../../../../src/server/sqlite/checksum.js";
import type { StateCheckStep } from "../../../../src/server/state/checks/self-check.js";
import { findDamage } from "../../../../src/server/state/file/inspect-state-file.js";
import { dictionary } from "../../../../src/server/state/kv/dictionary.js";
import { compressible } from "../../../support/compressible.js";
import { type CompressingFixture, openCompressing } from "../compression/compressing-fixture.js";

/** Returns a state that was damaged while it was closed, and the verdict of a restore on it. */
function damaged(damage: (database: BetterSqlite3.Database) => unknown) {
  const fixture = openCompressing();
  for (const key of ["a", "b", "c"]) fixture.put(key, compressible(key));
  fixture.put("plain", "1");
  fixture.state.close();
  const path = join(fixture.dir, fixture.state.file);
  const database = new BetterSqlite3(path);
  damage(database);
  database.close();
  const verdict = findDamage(path);
  fixture.reopen();
  return { fixture, verdict };
}

/** Runs one pass, and returns whether it repaired anything. */
function scrub({ state }: CompressingFixture): boolean {
  const steps: StateCheckStep[] = [];
  while (steps.at(-1)?.done !== true) steps.push(state.check(2));
  return steps.some(({ repairs }) => repairs !== undefined);
}

it.each([
  "UPDATE rev SET size = size + 4 WHERE id = 2 << 20",
  "UPDATE rev SET size = NULL WHERE id = 3 << 20",
  "UPDATE rev SET size = 9 WHERE size IS NULL",
  "UPDATE meta SET v = v + 64 WHERE k = 'saved_bytes'",
  "DELETE FROM meta WHERE k = 'saved_bytes'",
  "UPDATE dictionary SET bytes = zeroblob(length(bytes))",
  "UPDATE dictionary SET number = 3",
])("a state restores, and is repaired, after %s", (sql) => {
  const { fixture, verdict } = damaged((database) => database.exec(sql));
  expect(verdict).toBeUndefined();
  expect([scrub(fixture), scrub(fixture)]).toEqual([true, false]);
  expect(fixture.verifiedSavings()).toBeGreaterThan(0);
  expect(fixture.rows("SELECT bytes FROM dictionary WHERE number = 1")).toEqual([[dictionary]]);
  expect(fixture.list("a")).toEqual([`a=${compressible("a")}`]);
});

it("the count of saved bytes is repaired after a compaction has subtracted a wrong size", () => {
  const { fixture } = damaged((database) => database.exec("UPDATE rev SET size = size + 4096 WHERE id = 2 << 20"));
  fixture.compact(fixture.put("a", "new"));
  fixture.sweep();
  expect(scrub(fixture)).toBe(true);
  expect(fixture.verifiedSavings()).toBeGreaterThan(0);
});

function spoilValue(database: BetterSqlite3.Database): void {
  const id = 2n << 20n;
  const kv = database.prepare<[bigint], Buffer>("SELECT kv FROM rev WHERE id = ?").pluck().get(id) ?? Buffer.of();
  kv.fill(0xff, 12, 20);
  const crc = revisionChecksum(id, 0n, false, pairChecksum(kv));
  database.prepare("UPDATE rev SET kv = ?, crc = ? WHERE id = ?").run(kv, crc, id);
}

function spoilIndex(database: BetterSqlite3.Database): void {
  database.unsafeMode(true).exec(`PRAGMA writable_schema = ON;
    UPDATE sqlite_schema SET sql = replace(sql, 'lease <> 0', 'lease = 0') WHERE name = 'cur_lease'`);
}

it.each([
  ["a value that cannot be inflated", spoilValue, "cannot be inflated"],
  ["an index that differs from its table", spoilIndex, "its pages or indexes are corrupt"],
  [
    "a permission without its role",
    (database: BetterSqlite3.Database) =>
      database.exec("INSERT INTO auth_permission VALUES ('r', x'61', x'', 0, NULL)"),
    "a role that does not exist",
  ],
])("%s fails the scrubber as it fails a restore", (_, damage, problem) => {
  const { fixture, verdict } = damaged(damage);
  expect(verdict).toBeDefined();
  expect(() => scrub(fixture)).toThrow(problem);
});
