/** The offline tools on the directory of a member that was killed, and `utl migrate` on that of a running member. Needs `dist`. */
import { copyFileSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { expect, it, onTestFinished, vi } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { ReadLock } from "../../../src/server/offline/directory-lock.js";
import { litectl } from "../../cli/captured.js";
import { litecd, Member } from "../../support/member.js";

/** Returns the version in the state file's header, and the keys that plain SQL finds in the key index. */
function plainView({ dataDir }: Member): unknown[] {
  const dir = join(dataDir, "member");
  const [file = ""] = readdirSync(dir).filter((name) => /^state-\d+\.db$/.test(name));
  const database = new BetterSqlite3(join(dir, file), { readonly: true });
  const keys = database.prepare("SELECT CAST(key AS TEXT) FROM cur ORDER BY key").pluck().all();
  const version = database.pragma("user_version", { simple: true });
  database.close();
  return [version, keys];
}

it.each([
  ["migrate", ["--target-version", "3.7"]],
  ["defrag", []],
])("utl %s merges the key index, so that sqlite3 shows all keys", async (command, flags) => {
  await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  await member.start();
  const client = createClient({ endpoints: [member.endpoint] });
  onTestFinished(() => client.close());
  await client.put("a", "1");
  const { revision } = (await client.put("b", "1")).header;
  // Timestamps are read from SQLite, so this request commits the put.
  expect((await client.moments("b", [revision])).size).toBe(1);
  await member.end("SIGKILL");
  expect(plainView(member)).toEqual([7, []]);
  const hashKv = () => litectl(["utl", "hashkv", member.dataDir]);
  const before = await hashKv();
  const converted = await litectl(["utl", command, "--data-dir", member.dataDir, ...flags]);
  expect(converted.exitCode).toBe(0);
  expect(plainView(member)).toEqual([7, ["a", "b"]]);
  expect(await hashKv()).toMatchObject({ stdout: before.stdout, exitCode: 0 });
  await member.start();
  expect((await client.moments("b", [revision])).size).toBe(1);
});

it.each(["SIGKILL", "SIGTERM"] as const)(
  "after %s, the tools refuse a state file only if the state may lack the last writes",
  async (signal) => {
    await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
    await member.start();
    await litectl(["--endpoints", member.endpoint, "lease", "grant", "60"]);
    await member.end(signal);
    const file = join(member.dataDir, "member", "state-1.db");
    expect(await litectl(["utl", "hashkv", member.dataDir])).toMatchObject({ exitCode: 0, stderr: "" });
    for (const args of [
      ["hashkv", file],
      ["snapshot", "status", file],
    ]) {
      const { exitCode, stderr } = await litectl(["utl", ...args]);
      const isKilled = signal === "SIGKILL";
      expect([args, exitCode, stderr.includes("may lack the last writes")]).toEqual([args, Number(isKilled), isKilled]);
      expect(await litectl(["utl", ...args, "--accept-loss"])).toMatchObject({ exitCode: 0 });
    }
    for (const command of ["get", "export"]) {
      const args = [command, `--from-snapshot=${file}`, ...(command === "get" ? ["key"] : [])];
      const { exitCode, stderr } = await litectl(args);
      expect([exitCode, stderr.includes("--accept-loss")]).toEqual(signal === "SIGKILL" ? [1, true] : [0, false]);
      expect(await litectl(args, { LITECTL_ACCEPT_LOSS: "1" })).toMatchObject({ exitCode: 0 });
    }
    const output = join(member.dataDir, "copy");
    for (const args of [
      ["restore", file, "--data-dir", output],
      ["convert", "--to=etcd", file, output],
    ]) {
      const { exitCode, stderr } = await litectl(["snapshot", ...args, "--skip-hash-check"]);
      const expected = signal === "SIGKILL" ? [1, true, false] : [0, false, true];
      expect([exitCode, stderr.includes("--accept-loss"), existsSync(output)]).toEqual(expected);
      rmSync(output, { recursive: true, force: true });
      expect(await litectl(["snapshot", ...args, "--skip-hash-check", "--accept-loss"])).toMatchObject({ exitCode: 0 });
      rmSync(output, { recursive: true });
    }
  },
);

it.each([
  ["migrate", ["--target-version", "3.7"]],
  ["defrag", []],
])("hashkv includes the log after utl %s, until the member has applied it", async (command, flags) => {
  await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  await member.start();
  await member.end("SIGTERM");
  const file = join(member.dataDir, "member", "state-1.db");
  const beforePut = readFileSync(file);
  await member.start();
  await litectl(["--endpoints", member.endpoint, "put", "a", "1"]);
  await member.end("SIGTERM");
  // The same files as after a kill between the put and the next group commit.
  writeFileSync(file, beforePut);
  expect((await litectl(["utl", command, "--data-dir", member.dataDir, ...flags])).exitCode).toBe(0);
  const inspect = async () => {
    const { stdout } = await litectl(["utl", "hashkv", member.dataDir]);
    return Number(stdout.split(", ")[1]);
  };
  expect(await inspect()).toBe(2);
  await member.start();
  await litectl(["--endpoints", member.endpoint, "get", "a"]);
  await member.end("SIGTERM");
  expect(await inspect()).toBe(2);
});

it("utl migrate refuses a running member, even for the current version", async () => {
  await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  await member.start();
  const result = await litectl(["utl", "migrate", "--data-dir", member.dataDir, "--target-version", "3.7"]);
  expect(result.exitCode).not.toBe(0);
  expect(result.stderr).toContain("is in use by another litecd process");
});

it("refuses a state file that was copied out of its directory, unless the loss is accepted", async () => {
  await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  await member.start();
  await member.end("SIGTERM");
  const alone = join(member.directory, "alone.db");
  copyFileSync(join(member.dataDir, "member", "state-1.db"), alone);
  const argv = ["export", `--from-snapshot=${alone}`];
  expect(await litectl(argv)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("pass --accept-loss") });
  expect(await litectl([...argv, "--accept-loss"])).toMatchObject({ exitCode: 0 });
});

/** Leaves raft.db as a kill during a change of its page size does: partly overwritten, with the old pages in a rollback journal. */
function interruptRewrite(path: string): void {
  const database = new BetterSqlite3(path);
  database.exec(`PRAGMA journal_mode = DELETE; PRAGMA cache_size = 1; BEGIN; DELETE FROM base;
    CREATE TABLE filler (data); INSERT INTO filler VALUES (zeroblob(1000000))`);
  for (const suffix of ["", "-journal"]) copyFileSync(path + suffix, `${path + suffix}.killed`);
  database.close();
  for (const suffix of ["", "-journal"]) renameSync(`${path + suffix}.killed`, path + suffix);
}

it("read-only tools work after a kill during the conversion of raft.db, lock the directory and change nothing", async () => {
  await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  await member.start();
  await litectl(["--endpoints", member.endpoint, "put", "a", "1"]);
  await member.end("SIGTERM");
  const dir = join(member.dataDir, "member");
  const inspect = async () => [
    await litectl(["utl", "hashkv", member.dataDir]),
    await litectl(["utl", "snapshot", "status", join(dir, "state-1.db")]),
  ];
  const expected = (await inspect()).map(({ stdout }) => ({ stdout, exitCode: 0 }));
  interruptRewrite(join(dir, "raft.db"));
  const files = () => readdirSync(dir).map((name) => [name, readFileSync(join(dir, name), "base64")]);
  const before = files();
  expect(await inspect()).toMatchObject(expected);
  {
    using lock = new ReadLock(dir);
    expect(lock.stateFile()).toBe(join(dir, "state-1.db"));
    await expect(member.start()).rejects.toThrow("is in use by another litecd process");
  }
  {
    using platform = vi.spyOn(process, "platform", "get").mockReturnValue("win32");
    expect(() => new ReadLock(dir)).toThrow("start the member once and stop it");
    expect(platform).toHaveBeenCalled();
  }
  expect(files()).toEqual(before);
  await member.start();
});
