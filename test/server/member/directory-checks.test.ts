/** An unusable data or WAL directory is reported in one line that names the directory and the problem. */
import { execFileSync } from "node:child_process";
import { chownSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { silentLogger } from "../../../src/runtime/logger.js";
import { startServerWith } from "../../../src/server/server.js";
import { describeSystemError } from "../../../src/server/sqlite/system-errors.js";
import { noSmallDisk, SmallDisk } from "../../support/files/small-disk.js";
import { configOf } from "../config/parse.js";

let directory: string;
const at = (...names: string[]): string => join(directory, ...names);

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-usable-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

function onFatal(error: unknown): void {
  throw error;
}

/** Starts and stops a member with these flags. Returns the error message if the start failed. */
async function start(flags: string): Promise<string | undefined> {
  const urls = "--listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://127.0.0.1:0";
  const config = configOf(`${urls} --listen-peer-urls=http://127.0.0.1:0 ${flags}`);
  try {
    const server = await startServerWith({ config, logger: silentLogger, onFatal }, "inline");
    await server.close();
  } catch (error) {
    expect(error).toMatchObject({ reason: "unusable" });
    return (error as Error).message;
  }
  return undefined;
}

describe("an unusable directory is reported", () => {
  it("if a file is in place of the member directory", async () => {
    mkdirSync(at("data"));
    writeFileSync(at("data", "member"), "");
    const message = await start(`--data-dir=${at("data")}`);
    expect(message).toBe(`cannot access data directory ${at("data")}: not a directory: ${at("data", "member")}`);
  });

  it("if it is a dangling symlink", async () => {
    symlinkSync(at("nowhere", "else"), at("link"));
    expect(await start(`--data-dir=${at("link")}`)).toMatch(/link is a dangling symlink$/);
  });

  it("if it cannot be created", async () => {
    expect(await start("--data-dir=/proc/litecd")).toMatch(/directory \/proc\/litecd.*: .*\/proc/);
  });

  it("if it belongs to another user", () => {
    const root = process.getuid?.() === 0;
    const theirs = root ? at("theirs") : "/";
    if (root) {
      mkdirSync(theirs);
      chownSync(theirs, 65_534, 65_534);
    }
    const error = Object.assign(new Error(), { code: "EACCES", errno: -constants.errno.EACCES, path: theirs });
    const [owner, user] = [root ? 65_534 : 0, process.getuid?.()];
    expect(describeSystemError(error)).toBe(
      `permission denied: ${theirs} is owned by user ${owner}, but this process runs as user ${user}`,
    );
  });

  it.skipIf(noSmallDisk !== undefined)("if its disk is read-only, whether or not it already holds data", async () => {
    const disk = new SmallDisk(at("disk"), 80);
    try {
      expect(await start(`--data-dir=${at("disk", "used")}`)).toBeUndefined();
      execFileSync("mount", ["-o", "remount,ro", at("disk")]);
      const reason = "read-only file system";
      const used = at("disk", "used");
      expect(await start(`--data-dir=${used}`)).toBe(
        `cannot access data directory ${used}: ${reason}: ${join(used, "member")}`,
      );
      const fresh = `--data-dir=${at("disk", "new")}`;
      expect(await start(fresh)).toBe(`cannot access data directory ${at("disk", "new")}: ${reason}: ${at("disk")}`);
      const wal = `--data-dir=${at("data")} --wal-dir=${at("disk", "wal")}`;
      expect(await start(wal)).toBe(`cannot access WAL directory ${at("disk", "wal")}: ${reason}: ${at("disk")}`);
      expect(readdirSync(directory)).toEqual(["disk"]);
    } finally {
      disk.remove();
    }
  });
});
