/** Tests the snapshot files in a data directory: each is either complete and durable, or deleted. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { silentLogger } from "../../../../src/runtime/logger.js";
import { snapshotFilesIn } from "../../../../src/server/replica/snapshots/snapshot-files.js";

let dir: string;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-files-"));
});

afterEach(() => rmSync(dir, { recursive: true }));

describe("snapshot files", () => {
  it("contain the written chunks in order", async () => {
    const file = await snapshotFilesIn(dir, silentLogger).create("state-2.db");
    await file.write(new Uint8Array([1, 2]));
    await file.write(new Uint8Array([3]));
    await file.finish();
    expect([...readFileSync(join(dir, "state-2.db"))]).toEqual([1, 2, 3]);
  });

  it("are synced every 4 MiB, with at most one sync outstanding", async () => {
    const handle = await open(dir, "r");
    const synced = vi.spyOn(Object.getPrototypeOf(handle) as Pick<FileHandle, "datasync">, "datasync");
    await handle.close();
    const file = await snapshotFilesIn(dir, silentLogger).create("state-2.db");
    for (let part = 0; part < 13; part += 1) {
      await file.write(new Uint8Array(1024 * 1024).fill(part));
      expect(synced.mock.calls.length).toBeGreaterThanOrEqual(Math.floor((part + 1) / 4) - 1);
    }
    await file.finish();
    expect(synced).toHaveBeenCalledTimes(3);
    synced.mockRestore();
    const content = readFileSync(join(dir, "state-2.db"));
    expect(content).toHaveLength(13 * 1024 * 1024);
    expect(Array.from({ length: 13 }, (_, part) => content[part * 1024 * 1024])).toEqual([...Array(13).keys()]);
  });

  it("report a failed write from finish", async () => {
    const handle = await open(dir, "r");
    const writing = vi.spyOn(Object.getPrototypeOf(handle) as { write: () => Promise<never> }, "write");
    await handle.close();
    const file = await snapshotFilesIn(dir, silentLogger).create("state-2.db");
    writing.mockRejectedValueOnce(new Error("no space left"));
    await file.write(new Uint8Array(4 * 1024 * 1024));
    await expect(file.finish()).rejects.toThrow("no space left");
    writing.mockRestore();
  });

  it("replace an old file of the same name, and delete its WAL", async () => {
    for (const name of ["state-2.db", "state-2.db-wal", "state-3.db"]) writeFileSync(join(dir, name), "old");
    const file = await snapshotFilesIn(dir, silentLogger).create("state-2.db");
    await file.finish();
    expect(snapshotFilesIn(dir, silentLogger).names().toSorted()).toEqual(["state-2.db", "state-3.db"]);
    expect(readFileSync(join(dir, "state-2.db"))).toHaveLength(0);
  });

  it("are deleted when they are discarded or removed", async () => {
    const files = snapshotFilesIn(dir, silentLogger);
    const file = await files.create("state-2.db");
    await file.write(new Uint8Array([1]));
    await file.discard();
    writeFileSync(join(dir, "outgoing-1.db.tmp"), "old");
    files.remove("outgoing-1.db.tmp");
    expect(existsSync(join(dir, "outgoing-1.db.tmp"))).toBe(false);
    await files.settled();
    expect(readdirSync(dir)).toEqual([]);
  });

  it("release their names immediately on removal, and their disk space in the background", async () => {
    const files = snapshotFilesIn(dir, silentLogger);
    for (const name of ["state-2.db", "state-2.db-wal", "state-2.db-shm"]) writeFileSync(join(dir, name), name);
    files.remove("state-2.db");
    // Deleting a gigabyte file synchronously would block the event loop.
    expect(readdirSync(dir).toSorted()).toEqual(["removed-1.tmp", "removed-2.tmp"]);
    writeFileSync(join(dir, "state-2.db"), "another");
    files.remove("state-2.db");
    await files.settled();
    expect(readdirSync(dir)).toEqual([]);
  });

  it("left behind by an interrupted removal are deleted by the next process", async () => {
    for (const name of ["removed-7.tmp", "raft.db"]) writeFileSync(join(dir, name), name);
    const files = snapshotFilesIn(dir, silentLogger);
    writeFileSync(join(dir, "state-2.db"), "old");
    files.remove("state-2.db");
    await files.settled();
    expect(readdirSync(dir)).toEqual(["raft.db"]);
  });

  it("that cannot be deleted cause a warning", async () => {
    const warnings: unknown[] = [];
    mkdirSync(join(dir, "removed-1.tmp"));
    const files = snapshotFilesIn(dir, { warn: (message) => warnings.push(message) });
    await files.settled();
    expect(warnings).toEqual(["failed to delete a file"]);
  });
});
