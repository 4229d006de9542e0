/** Atomic file writes: the target is never incomplete, and symlinks, pipes and devices are not replaced. */
import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { type FileHandle, open, rename } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeEach, describe, expect, it, vi } from "vitest";
import { type PendingFile, writeAtomically } from "../../../src/base/files/atomic-write.js";

vi.mock("node:fs/promises", async (original) => {
  const real = await original<typeof import("node:fs/promises")>();
  return { ...real, rename: vi.fn(real.rename) };
});

const run = promisify(execFile);
let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "litecd-files-"));
  return () => rmSync(folder, { recursive: true, force: true });
});

const at = (name: string): string => join(folder, name);
const save = (name: string | Buffer, text: string) => writeAtomically(name, ".part", (draft) => draft.write(text));

async function failMidway({ write }: PendingFile): Promise<void> {
  await write("half");
  throw new Error("interrupted");
}

describe("a file", () => {
  it("is replaced only when complete, and is accessible only to its owner", async () => {
    writeFileSync(at("db"), "old");
    chmodSync(at("db"), 0o644);
    const result = await writeAtomically(at("db"), ".part", async ({ tempPath, write }) => {
      await write("ne");
      expect([tempPath?.toString(), readFileSync(at("db"), "utf8")]).toEqual([at("db.part"), "old"]);
      await write(Buffer.from("w"));
      return 7;
    });
    expect([result, readFileSync(at("db"), "utf8"), statSync(at("db")).mode & 0o777]).toEqual([7, "new", 0o600]);
    expect(readdirSync(folder)).toEqual(["db"]);
  });

  it("is synced every 2 MiB while it is written", async () => {
    await using handle = await open(folder, "r");
    using synced = vi.spyOn(Object.getPrototypeOf(handle) as Pick<FileHandle, "datasync">, "datasync");
    const counts: number[] = [];
    await writeAtomically(at("db"), ".part", async ({ write }) => {
      for (let part = 0; part < 5; part += 1) {
        await write(new Uint8Array(1024 * 1024));
        counts.push(synced.mock.calls.length);
      }
    });
    expect(counts).toEqual([0, 1, 1, 2, 2]);
  });

  it("is unchanged when the write fails, and no temporary file is left", async () => {
    writeFileSync(at("db"), "old");
    await expect(writeAtomically(at("db"), ".part", failMidway)).rejects.toThrow("interrupted");
    expect([readdirSync(folder), readFileSync(at("db"), "utf8")]).toEqual([["db"], "old"]);
  });

  it("replaces a leftover temporary file without inheriting its permissions", async () => {
    writeFileSync(at("db.part"), "a part that is longer", { mode: 0o666 });
    await save(at("db"), "new");
    expect([readFileSync(at("db"), "utf8"), statSync(at("db")).mode & 0o777]).toEqual(["new", 0o600]);
  });

  it.each([
    ["completes", () => Promise.resolve(), "another process replaced or removed the temporary file"],
    ["fails", failMidway, "interrupted"],
  ])("is left to a later writer when an overlapping earlier one %s", async (_, finish, message) => {
    writeFileSync(at("db"), "old");
    const [earlierStarted, laterStarted] = [new AbortController(), new AbortController()];
    const earlier = writeAtomically(at("db"), ".part", async (draft) => {
      earlierStarted.abort();
      await once(laterStarted.signal, "abort");
      await finish(draft);
    });
    await once(earlierStarted.signal, "abort");
    await writeAtomically(at("db"), ".part", async ({ write }) => {
      await write("ne");
      laterStarted.abort();
      await expect(earlier).rejects.toThrow(message);
      expect(readFileSync(at("db"), "utf8")).toBe("old");
      await write("w");
    });
    expect([readdirSync(folder), readFileSync(at("db"), "utf8")]).toEqual([["db"], "new"]);
  });

  it("is unchanged if another writer replaces the temporary file just before the rename", async () => {
    writeFileSync(at("db"), "old");
    vi.mocked(rename).mockImplementationOnce((from, to) => {
      rmSync(at("db.part"));
      writeFileSync(at("db.part"), "ne");
      renameSync(from, to);
      return Promise.resolve();
    });
    await expect(save(at("db"), "new")).rejects.toThrow("another process replaced or removed the temporary file");
    expect([readdirSync(folder), readFileSync(at("db"), "utf8")]).toEqual([["db"], "old"]);
  });

  it("leaves no temporary file when the rename fails", async () => {
    mkdirSync(at("db"));
    await expect(save(at("db"), "new")).rejects.toMatchObject({ code: "EISDIR", path: at("db.part") });
    expect(readdirSync(folder)).toEqual(["db"]);
  });

  it("may have a name that is not valid UTF-8", async () => {
    const name = Buffer.concat([Buffer.from(at("sauvegard")), Buffer.of(0xe9)]);
    await save(name, "new");
    expect(readdirSync(folder, "buffer")).toEqual([name.subarray(folder.length + 1)]);
  });
});

describe("a symlink", () => {
  it.each([
    ["to a file", true],
    ["to a missing file", false],
  ])("%s is preserved, and its target is written", async (_, targetExists) => {
    mkdirSync(at("disk"));
    mkdirSync(at("links"));
    if (targetExists) writeFileSync(at("disk/db"), "old");
    symlinkSync("../disk/db", at("links/near"));
    symlinkSync(at("links/near"), at("far"));
    await save(at("far"), "new");
    expect(readFileSync(at("disk/db"), "utf8")).toBe("new");
    expect([readlinkSync(at("far")), readlinkSync(at("links/near"))]).toEqual([at("links/near"), "../disk/db"]);
    expect([readdirSync(folder).toSorted(), readdirSync(at("disk"))]).toEqual([["disk", "far", "links"], ["db"]]);
  });

  it("that forms a loop is an error", async () => {
    symlinkSync("there", at("here"));
    symlinkSync("here", at("there"));
    await expect(save(at("here"), "new")).rejects.toMatchObject({ code: "ELOOP" });
    expect(readdirSync(folder).toSorted()).toEqual(["here", "there"]);
  });

  it("to a device is preserved, as is the device", async () => {
    symlinkSync("/dev/null", at("nothing"));
    await save(at("nothing"), "new");
    expect([readlinkSync(at("nothing")), statSync(at("nothing")).isCharacterDevice()]).toEqual(["/dev/null", true]);
    expect(readdirSync(folder)).toEqual(["nothing"]);
  });
});

describe("a pipe", () => {
  it("receives the bytes and remains a pipe", async () => {
    execFileSync("mkfifo", [at("pipe")]);
    const reading = run("cat", [at("pipe")], { timeout: 10_000 });
    await writeAtomically(at("pipe"), ".part", async ({ tempPath, write, sync }) => {
      expect(tempPath).toBeUndefined();
      await write("first ");
      await sync();
      await write("second");
    });
    expect((await reading).stdout).toBe("first second");
    expect([lstatSync(at("pipe")).isFIFO(), readdirSync(folder)]).toEqual([true, ["pipe"]]);
  });

  it("with the temporary file's name is not removed", async () => {
    execFileSync("mkfifo", [at("db.part")]);
    await expect(save(at("db"), "new")).rejects.toMatchObject({ code: "EEXIST" });
    expect(lstatSync(at("db.part")).isFIFO()).toBe(true);
  });
});
