/** Tests which files `snapshot agent` keeps and removes. */
import { mkdtemp, readdir, rm, stat, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { SnapshotDirectory, selectExpired } from "../../../src/cli/snapshot/snapshot-retention.js";

const hourMs = 3_600_000;
const nowMs = Date.parse("2026-03-01T12:00:00Z");

describe("retention", () => {
  const snapshots = [0, 1, 2, 30, 60].map((hours) => ({ name: `${hours}`, takenMs: nowMs - hours * hourMs }));
  const gone = (countMax: number, ageHoursMax: number) =>
    selectExpired(snapshots, { countMax, ageMsMax: ageHoursMax * hourMs }, nowMs).map(({ name, reason }) => [
      name,
      reason,
    ]);

  it("removes snapshots over the count or age limit, oldest first", () => {
    expect(gone(0, 0)).toEqual([]);
    expect(gone(5, 60)).toEqual([]);
    expect(gone(4, 0)).toEqual([["60", "count"]]);
    expect(gone(0, 59)).toEqual([["60", "age"]]);
    expect(gone(4, 24)).toEqual([
      ["60", "count"],
      ["30", "age"],
    ]);
  });

  it("never removes the newest snapshot", () => {
    const [newest] = selectExpired([{ name: "old", takenMs: 0 }], { countMax: 1, ageMsMax: 1 }, nowMs);
    expect(newest).toBeUndefined();
    expect(gone(1, 1).map(([name]) => name)).not.toContain("0");
  });
});

describe("the snapshot directory", () => {
  let directory: string;
  beforeEach(async () => {
    directory = join(await mkdtemp(join(tmpdir(), "litecd-snapshots-")), "a", "b");
  });
  afterEach(() => rm(join(directory, "..", ".."), { recursive: true }));

  it("is private to its owner, and recognizes snapshots by file name", async () => {
    const opened = await SnapshotDirectory.open(directory);
    expect((await stat(directory)).mode & 0o777).toBe(0o700);
    expect(opened.pathAt(nowMs + 999)).toBe(join(directory, "snapshot-2026-03-01T12-00-00Z.db"));
    for (const path of [opened.pathAt(nowMs), opened.pathAt(nowMs + hourMs)]) await writeFile(path, "");
    for (const name of ["snapshot.db", "snapshot-2026-03-01T12-00-00Z.db.bak", "snapshot-2026-99-01T12-00-00Z.db"]) {
      await writeFile(join(directory, name), "");
    }
    expect((await opened.snapshots()).map(({ takenMs }) => takenMs)).toEqual([nowMs + hourMs, nowMs]);
  });

  it("removes only its own .part files that were last written over an hour ago", async () => {
    const opened = await SnapshotDirectory.open(directory);
    for (const [hour, ageMs] of [hourMs - 1, hourMs + 1].entries()) {
      const writtenAt = new Date(nowMs - ageMs);
      for (const suffix of ["", ".part"]) {
        const path = opened.pathAt(nowMs + hour * hourMs) + suffix;
        await writeFile(path, "");
        await utimes(path, writtenAt, writtenAt);
      }
    }
    await writeFile(join(directory, "mine.part"), "");
    await opened.removePartialFiles(nowMs);
    expect((await readdir(directory)).toSorted()).toEqual([
      "mine.part",
      "snapshot-2026-03-01T12-00-00Z.db",
      "snapshot-2026-03-01T12-00-00Z.db.part",
      "snapshot-2026-03-01T13-00-00Z.db",
    ]);
  });
});
