/** Tests that offline commands and members exclude each other, and that reads do not modify a data directory. Needs `dist`. */
import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { ReadLock } from "../../../src/server/offline/directory-lock.js";
import { type RestoreOptions, restoreSnapshot } from "../../../src/server/offline/snapshot-restore.js";
import { openLogDatabase, openLogStore } from "../../../src/server/raft-log/log-store.js";
import { createScratchDirectory } from "../../../src/server/sqlite/data-directory-files.js";
import { litecd, Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { fill, run } from "./filled-member.js";

let member: Member;
let dir: string;
beforeAll(async () => {
  member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  dir = join(member.dataDir, "member");
  await member.start();
  await fill(member.endpoint);
});
afterAll(() => member.dispose());

const inUse = "is in use by another litecd process: stop the running member, or wait for the offline command";
const mayMount = spawnSync("unshare", ["-rm", "true"]).status === 0;
const contents = () =>
  readdirSync(dir)
    .filter((name) => !name.endsWith("-shm"))
    .map((name) => [name, readFileSync(join(dir, name)).toString("hex")]);

/** Runs litectl with the data directory on a read-only mount. */
function onReadOnlyMount(...argv: string[]): { stdout: string; stderr: string } {
  const script = 'mount --bind "$0" "$0" && mount -o remount,bind,ro "$0" && exec "$@"';
  const command = ["-rm", "sh", "-c", script, member.dataDir, process.execPath, "bin/litectl.js", ...argv];
  const { stdout, stderr } = spawnSync("unshare", command, { encoding: "utf8" });
  return { stdout, stderr };
}

describe("while the member runs", () => {
  it("its state file is refused, also through a symlink", async () => {
    const link = join(member.dataDir, "link.db");
    symlinkSync(join(dir, "state-1.db"), link);
    for (const path of [join(dir, "state-1.db"), link]) {
      expect((await litectl(["utl", "hashkv", path])).stderr).toContain(inUse);
      expect((await litectl(["utl", "snapshot", "status", path])).stderr).toContain(inUse);
    }
  });

  it.runIf(mayMount)("a read-only view of its directory is refused", () => {
    expect(onReadOnlyMount("utl", "hashkv", member.dataDir).stderr).toContain(inUse);
  });
});

describe.each(["SIGKILL", "SIGTERM"] as const)("after the member is stopped by %s", (signal) => {
  beforeAll(async () => {
    if (signal === "SIGTERM") await member.start();
    await member.end(signal);
  });

  it("reading changes no file and leaves none behind", async () => {
    const [names, before] = [readdirSync(dir), contents()];
    expect(await run("utl", "hashkv", member.dataDir)).toMatch(/, 7, 4\n$/);
    expect([readdirSync(dir), contents()]).toEqual([names, before]);
  });

  it.runIf(mayMount)("a read-only directory gives the same hash", async () => {
    const stdout = await run("utl", "hashkv", member.dataDir);
    expect(onReadOnlyMount("utl", "hashkv", member.dataDir)).toEqual({ stdout, stderr: "" });
  });

  it("its state file is restored with all writes", async () => {
    const target = join(member.dataDir, `restored-${signal}`);
    const flags = ["--skip-hash-check", "--accept-loss", "--data-dir", target];
    await run("utl", "snapshot", "restore", join(dir, "state-1.db"), ...flags);
    expect(await run("utl", "hashkv", target)).toBe(await run("utl", "hashkv", member.dataDir));
  });

  it("the member cannot start during a read, but other readers can", async () => {
    using lock = new ReadLock(dir);
    lock.stateFile();
    expect(spawnSync(process.execPath, ["bin/litectl.js", "utl", "hashkv", member.dataDir]).status).toBe(0);
    member.launch();
    expect(await member.gone()).toBe(1);
    expect(member.log).toContain(inUse);
  });
});

function restore(name: string, more: Partial<RestoreOptions>): Promise<unknown> {
  const initialCluster = [{ name: "a", peerUrls: ["http://localhost:2380"] }];
  const paths = { snapshot: join(dir, "state-1.db"), dataDir: join(member.dataDir, name), walDir: undefined };
  return restoreSnapshot({
    ...paths,
    initialCluster,
    name: "a",
    clusterToken: "t",
    hashCheck: "skip",
    bumpRevision: 0n,
    ...more,
  });
}

describe("a restore", () => {
  it("locks members out of its source and target, and leaves nothing behind if interrupted", async () => {
    const [target, walDir] = [join(member.dataDir, "interrupted"), join(member.dataDir, "interrupted-wal")];
    const controller = new AbortController();
    const onProgress = (): void => {
      for (const locked of [dir, join(target, "member")]) expect(() => openLogStore({ dir: locked })).toThrow(inUse);
      controller.abort(new Error("interrupted"));
    };
    await expect(restore("interrupted", { walDir, onProgress, signal: controller.signal })).rejects.toThrow(
      /^interrupted$/,
    );
    expect([existsSync(target), existsSync(walDir)]).toEqual([false, false]);
  });

  it("deletes no files of a member that locked the directory first", async () => {
    const restoring = restore("taken", {});
    const log = openLogDatabase({ dir: join(member.dataDir, "taken", "member") });
    onTestFinished(() => log.close());
    await expect(restoring).rejects.toThrow(inUse);
    expect(existsSync(log.path)).toBe(true);
  });

  it("rejects an inconsistent file, even with a revision bump", async () => {
    const snapshot = join(member.dataDir, "torn.db");
    copyFileSync(join(dir, "state-1.db"), snapshot);
    const database = new BetterSqlite3(snapshot);
    database.exec("UPDATE meta SET v = 6, crc = NULL WHERE k = 'revision'");
    database.close();
    await expect(restore("torn", { snapshot, bumpRevision: 100n })).rejects.toThrow("its current revision is only 6");
    expect(existsSync(join(member.dataDir, "torn"))).toBe(false);
  });
});

it("deletes the temporary copy that an interrupted command left behind", () => {
  const parent = join(member.dataDir, "tmp");
  const ended = spawnSync("true").pid;
  const [stale, live] = [ended, process.pid].map((pid) => join(parent, `litecd-copy-${pid}-abcdef`)) as [
    string,
    string,
  ];
  for (const path of [stale, live]) mkdirSync(path, { recursive: true });
  vi.stubEnv("TMPDIR", parent);
  onTestFinished(() => void vi.unstubAllEnvs());
  createScratchDirectory();
  expect([existsSync(stale), existsSync(live)]).toEqual([false, true]);
});
