/** Restores from snapshots that were stored intact, but whose state file is older, newer or inconsistent. */
import Sqlite from "better-sqlite3";
import { describe, expect, it } from "vitest";
import { BackupFixture } from "./backup-fixture.js";

function execute(path: string, sql: string): void {
  new Sqlite(path).exec(sql).close();
}

const downgrade = (path: string) =>
  execute(path, "DROP TABLE dictionary; DROP TABLE moment_ms; DROP TABLE moment; PRAGMA user_version = 3");
const dropHistory = (path: string) => execute(path, "DELETE FROM rev");

async function restoreAfter(...edits: ((path: string) => void)[]) {
  using backup = await BackupFixture.create();
  await backup.writer
    .newLeader()
    .put("a", "1")
    .snapshot("base", {}, (path) => {
      for (const edit of edits) edit(path);
    });
  await backup.writer.put("b", "2").ship();
  return await backup.restore();
}

describe("a backup's snapshot", () => {
  it("is upgraded from an older schema", async () => {
    expect(await restoreAfter(downgrade)).toMatchObject({ revision: 3, hashes: 1, state: { keys: ["a=1", "b=2"] } });
  });

  it("is refused with a newer schema", async () => {
    const restoring = restoreAfter((path) => execute(path, "PRAGMA user_version = 99"));
    await expect(restoring).rejects.toThrow(/was written by a newer litecd .*: use a newer litectl/);
  });

  it.each([
    ["the current", [dropHistory]],
    ["an older", [downgrade, dropHistory]],
  ])("is refused if it has %s schema and is inconsistent", async (_, edits) => {
    await expect(restoreAfter(...edits)).rejects.toThrow("is damaged: it is inconsistent");
  });
});
