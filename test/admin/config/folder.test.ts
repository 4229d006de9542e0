/** Tests folders with one file per key: hidden files, links, and exports that fail. */
import { execFileSync } from "node:child_process";
import { readdirSync, renameSync } from "node:fs";
import { mkdir, mkdtemp, readdir, rm, stat, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { writeFolder } from "../../../src/admin/config/formats/folder.js";
import { readConfig } from "../../../src/admin/config/read-config.js";
import { chunksOf, pairsIn } from "./read.js";

vi.mock("node:fs", async (original) => {
  const real = await original<typeof import("node:fs")>();
  return { ...real, renameSync: vi.fn(real.renameSync) };
});

let parent: string;
let folder: string;
beforeEach(async () => {
  parent = await mkdtemp(join(tmpdir(), "litectl-folder-"));
  folder = join(parent, "config");
});
afterEach(() => rm(parent, { recursive: true, force: true }));

async function fill(files: Record<string, string>): Promise<void> {
  for (const [path, content] of Object.entries(files)) {
    await mkdir(dirname(join(folder, path)), { recursive: true });
    await writeFile(join(folder, path), content);
  }
}
const read = () => readConfig([{ name: folder, format: "dir", chunks: chunksOf("") }], Buffer.alloc(0));
const listing = async (path = folder) => (await readdir(path, { recursive: true })).toSorted();
const write = (names: readonly string[], signal = new AbortController().signal) =>
  writeFolder(
    folder,
    names.map((name) => ({ name, value: Buffer.from("v"), origin: `/c/${name}` })),
    signal,
  );

describe("reading a folder", () => {
  it("stores each file byte for byte, and skips the hidden files of tools", async () => {
    await fill({ "db/host": "\ufeffa\r\n", "50%25": "", "%.env": "b", ".git/config": "x", "db/.host.swp": "x" });
    const config = await read();
    expect(pairsIn(config)).toEqual({ "db/host": "\ufeffa\r\n", "50%25": "", ".env": "b" });
  });

  it("refuses another hidden file, which may be meant as a key", async () => {
    await fill({ a: "1", "db/.env": "x" });
    await expect(read()).rejects.toThrow('the file is hidden: remove it, or put "%" before its name');
  });

  it.each(["../secret", "..", "a", "missing"])("refuses a link to %s", async (target) => {
    await fill({ a: "1", "../secret": "x" });
    await symlink(target, join(folder, "link"));
    await expect(read()).rejects.toThrow('file "link": symbolic links are not followed');
  });

  it("refuses a named pipe instead of waiting for it", async () => {
    await fill({ a: "1" });
    execFileSync("mkfifo", [join(folder, "pipe")]);
    await expect(read()).rejects.toThrow('file "pipe": this is not a regular file');
  });

  it.each([
    [{ a: "1", "%a": "2" }, 'file "a": "a" is already set in file "%a"'],
    [{ "%5%z": "1" }, 'file "%5%z": a name that begins with "%" must be an escaped name'],
    [{ "%TEMP%": "1" }, "must be an escaped name"],
    [{ "%zz": "1" }, "must be an escaped name"],
    [{ a: "1", ".litectl-export/b": "2" }, "an export to this folder did not finish"],
    [{ [`${"d/".repeat(64)}a`]: "1" }, "deeper than 64 levels"],
  ])("refuses %j", async (files, problem) => {
    await fill(files);
    await expect(read()).rejects.toThrow(problem);
  });
});

describe("writing a folder", () => {
  it("escapes only the names that need it, and gives only the owner access", async () => {
    await write(["", "../x", "/etc", "a", "a/b c", "d/", "e\n%"]);
    expect(await listing()).toEqual(["%", "%%", "%..", "%../x", "%/etc", "%a", "%e%0A%25", "a", "a/b c", "d", "d/%"]);
    const modes = await Promise.all(
      ["", "a", "a/b c"].map(async (path) => (await stat(join(folder, path))).mode & 0o777),
    );
    expect(modes).toEqual([0o700, 0o700, 0o600]);
  });

  it("refuses a folder that has files or links, and leaves it unchanged", async () => {
    await mkdir(folder);
    await symlink("..", join(folder, "db"));
    await expect(write(["db/host"])).rejects.toThrow("the folder is not empty");
    expect([await readdir(parent), await readdir(folder)]).toEqual([["config"], ["db"]]);
  });

  it("keeps hidden files, and replaces what a killed export left without following it", async () => {
    await fill({ ".git/config": "x", "../other/file": "x" });
    await symlink("../other", join(folder, ".litectl-export"));
    await write(["a"]);
    expect([await listing(), await listing(join(parent, "other"))]).toEqual([[".git", ".git/config", "a"], ["file"]]);
  });

  it.each(["", "/b"])("refuses a segment that is too long by the key's name, and leaves nothing", async (rest) => {
    await expect(write(["a", "x".repeat(256) + rest])).rejects.toThrow(
      /^cannot write the key "\/c\/x+"…: its name is too long/,
    );
    expect(await listing(parent)).toEqual([]);
  });

  it("fails if a second export starts, which then writes exactly its own files", async () => {
    // An export yields to the event loop after every 1 000 files.
    const [first = [], second = []] = ["a", "b"].map((name) => Array.from({ length: 1_500 }, (_, at) => name + at));
    expect(await Promise.allSettled([write(first), write(second)])).toMatchObject([
      { status: "rejected", reason: { message: expect.stringContaining("another export") } },
      { status: "fulfilled" },
    ]);
    expect(await listing()).toEqual(second.toSorted());
  });

  it("leaves the folder marked as incomplete if the export that it replaces has just published a file", async () => {
    await fill({ ".litectl-export/a": "1", ".litectl-export/b": "2" });
    vi.mocked(renameSync).mockImplementationOnce((from, to) => {
      renameSync(join(folder, ".litectl-export/a"), join(folder, "a"));
      renameSync(from, to);
    });
    await expect(write(["c"])).rejects.toThrow("the folder is not empty");
    await expect(read()).rejects.toThrow("an export to this folder did not finish");
  });

  it("marks the folder as incomplete while it writes", async () => {
    const writing = write(Array.from({ length: 1_500 }, (_, at) => `k${at}`));
    const marks = readdirSync(folder);
    await writing;
    expect(marks).toHaveLength(1);
    await fill({ [`${marks[0]}/k`]: "v" });
    await expect(read()).rejects.toThrow("an export to this folder did not finish");
  });

  it("leaves nothing if it is interrupted", async () => {
    await expect(write(["a", "b"], AbortSignal.abort(new Error("stopped")))).rejects.toThrow("stopped");
    expect(await listing(parent)).toEqual([]);
  });
});
