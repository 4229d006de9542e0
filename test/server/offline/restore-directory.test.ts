/** A restore must not overwrite or delete a member that appears in its target directory. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { NewDirectory } from "../../../src/server/offline/restore-directory.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";

it("leaves the files of a member that started and stopped before the restore took the lock", () => {
  const dataDir = mkdtempSync(join(tmpdir(), "litecd-new-directory-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }));
  const target = new NewDirectory({ dataDir, walDir: undefined });
  const { dir } = target;
  const identity = { clusterId: 9n, memberId: 1n };
  const membership = { voters: [1n], learners: [] };
  openLogStore({ dir, bootstrap: { kind: "join", identity, membership, createdSeconds: 1 } }).close();
  const readFiles = () => ["raft.db", "raft.sentinel"].map((name) => readFileSync(join(dir, name), "base64"));
  const before = readFiles();

  expect(() => target.lock()).toThrow("not empty");
  target.discard();

  expect(readFiles()).toEqual(before);
  // Opening fails if the restore still holds the lock.
  openLogStore({ dir }).close();
});
