/** Offline commands and members exclude each other, and reading changes nothing in a data directory. Needs `dist`. */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { ReadLock } from "../../../src/server/offline/lock.js";
import { createScratchDirectory } from "../../../src/server/sqlite/files.js";
import { litecd, Member } from "../../support/member.js";
import { litectl } from "../captured.js";
import { fill, run } from "./worlds.js";

let member: Member;
let dir: string;
beforeAll(async () => {
  member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  dir = join(member.dataDir, "member");
  await member.start();
  await fill(member.endpoint);
}, 30_000);
afterAll(() => member.dispose());

const inUse = "is in use by another litecd process: a member, or an offline command";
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
  it("its state file is refused, also through a link", async () => {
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

describe.each(["SIGKILL", "SIGTERM"] as const)("after the member was ended by %s", (signal) => {
  beforeAll(async () => {
    if (signal === "SIGTERM") await member.start();
    await member.end(signal);
  }, 30_000);

  it("reading changes no file and leaves none behind", async () => {
    const [names, before] = [readdirSync(dir), contents()];
    expect(await run("utl", "hashkv", member.dataDir)).toMatch(/, 7, 4\n$/);
    expect([readdirSync(dir), contents()]).toEqual([names, before]);
  });

  it.runIf(mayMount)("a read-only directory gives the same hash", async () => {
    const stdout = await run("utl", "hashkv", member.dataDir);
    expect(onReadOnlyMount("utl", "hashkv", member.dataDir)).toEqual({ stdout, stderr: "" });
  });

  it("the member cannot start during a read, and other readers can", async () => {
    using lock = new ReadLock(dir);
    lock.stateFile();
    expect(spawnSync(process.execPath, ["bin/litectl.js", "utl", "hashkv", member.dataDir]).status).toBe(0);
    member.launch();
    expect(await member.gone()).toBe(1);
    expect(member.log).toContain(inUse);
  });
});

it("deletes the temporary copy that an interrupted command has left", () => {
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
