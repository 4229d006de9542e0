/** The size limit of the Raft log's WAL, which applies while disk space is low. */
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import { checkpointBytes, type LogStore } from "../../../src/server/raft-log/types.js";
import { prepareWalDirectory } from "../../../src/server/raft-log/wal-directory.js";
import { createDirectory, walFileBytes } from "../../../src/server/sqlite/data-directory-files.js";
import { noSmallDisk, SmallDisk } from "../../support/files/small-disk.js";
import { singleMemberBootstrap as bootstrap } from "../replica/one-member.js";

const mebibyte = 1024 * 1024;
const empty = { hardState: undefined, truncateFrom: undefined, compact: undefined, install: undefined };

function newDirectory(): string {
  const dir = mkdtempSync(join(tmpdir(), "litecd-wal-limit-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  return dir;
}

function append(store: LogStore, index: number, bytes: number): void {
  store.append({ ...empty, entries: [{ index, term: 1, kind: "command", data: Buffer.alloc(bytes, index) }] });
}

it("suspends SQLite's own checkpoints until the limit is lifted", () => {
  const dir = newDirectory();
  const store = openLogStore({ dir, bootstrap });
  onTestFinished(() => store.close());
  const fileBytes = () => statSync(join(dir, "raft.db")).size;
  store.limitWal(mebibyte);
  append(store, 2, checkpointBytes.max + mebibyte);
  expect(fileBytes()).toBeLessThan(mebibyte);
  store.limitWal(Number.POSITIVE_INFINITY);
  append(store, 3, 1);
  expect(fileBytes()).toBeGreaterThan(checkpointBytes.max);
});

it.skipIf(noSmallDisk !== undefined)("checks the free space on the disk of --wal-dir before a checkpoint", () => {
  const root = newDirectory();
  const [dir, walDir] = [join(root, "member"), join(root, "wal")];
  const disk = new SmallDisk(walDir, 16);
  onTestFinished(() => disk.remove());
  createDirectory(dir);
  prepareWalDirectory({ dir, walDir, hasData: false });
  const store = openLogStore({ dir, bootstrap });
  append(store, 2, 4 * mebibyte);
  disk.fill(2 * mebibyte);
  store.limitWal(mebibyte);
  expect(disk.freeBytes).toBe(2 * mebibyte);
  store.close();
  expect(disk.freeBytes).toBe(2 * mebibyte);

  disk.clear();
  const reopened = openLogStore({ dir });
  onTestFinished(() => reopened.close());
  append(reopened, 3, 2 * mebibyte);
  reopened.limitWal(mebibyte);
  expect(walFileBytes(join(dir, "raft.db"))).toBe(0);
  expect(reopened.read({ from: 2, to: 3, bytesMax: Infinity })).toHaveLength(2);
});
