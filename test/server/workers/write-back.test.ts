/** Copies of the state are synced to disk while they are written, and are complete and closed when the export is reported. */
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { ExportFailed } from "../../../src/server/sqlite/storage-errors.js";
import type { StateSummary } from "../../../src/server/workers/runner-interfaces.js";
import { WriteBack } from "../../../src/server/workers/write-back.js";
import { appendAndApply, close, newDirectory, openDurable, puts, report } from "./runner-fixture.js";

const polling = { timeout: 15_000, interval: 1 };

let dir: string;
/** The prototype of all file handles in this process. */
let handle: Pick<FileHandle, "datasync">;

beforeEach(async () => {
  dir = mkdtempSync(join(tmpdir(), "litecd-write-back-"));
  const file = await open(dir, "r");
  handle = Object.getPrototypeOf(file) as Pick<FileHandle, "datasync">;
  await file.close();
});

afterEach(() => {
  vi.restoreAllMocks();
  rmSync(dir, { recursive: true });
});

/** Returns whether this process has the file open. Works only on Linux. */
function isOpen(path: string): boolean {
  return readdirSync("/proc/self/fd").some((descriptor) => {
    try {
      return readlinkSync(`/proc/self/fd/${descriptor}`) === path;
    } catch {
      // The descriptor that was used to list the directory is already closed.
      return false;
    }
  });
}

function failSyncs(code: string): void {
  vi.spyOn(handle, "datasync").mockRejectedValue(Object.assign(new Error(`${code}: from the disk`), { code }));
}

describe.runIf(process.platform === "linux")("write-back", () => {
  it("syncs repeatedly until it is stopped, and then closes the file", async () => {
    const path = join(dir, "copy.db");
    writeFileSync(path, "a");
    const synced = vi.spyOn(handle, "datasync");
    const writeBack = new WriteBack(path);
    for (const step of [2, 4, 6]) {
      await expect.poll(() => synced.mock.calls.length, polling).toBeGreaterThan(step);
      appendFileSync(path, "more");
    }
    expect(isOpen(path)).toBe(true);
    await writeBack.stop();
    expect(isOpen(path)).toBe(false);
  });

  it("waits for a file that does not exist yet, but only until it is stopped", async () => {
    const synced = vi.spyOn(handle, "datasync");
    const late = new WriteBack(join(dir, "late.db"));
    const never = new WriteBack(join(dir, "never.db"));
    writeFileSync(join(dir, "late.db"), "late");
    await expect.poll(() => synced.mock.calls.length, polling).toBeGreaterThan(0);
    await Promise.all([late.stop(), never.stop()]);
    expect(readdirSync(dir)).toEqual(["late.db"]);
  });

  it("rejects stop() with the error if the file could not be synced", async () => {
    mkdirSync(join(dir, "no-file"));
    await expect(new WriteBack(join(dir, "no-file")).stop()).rejects.toThrow("EISDIR");
  });
});

describe("an export by the threaded runner", () => {
  let directory: ReturnType<typeof newDirectory>;
  let fatal: unknown[];

  beforeEach(() => {
    directory = newDirectory();
    fatal = [];
  });

  afterEach(() => directory.remove());

  async function start() {
    const durable = await openDurable({
      dir: directory.dir,
      mode: "threaded",
      onFatal: (error: unknown) => fatal.push(error),
    });
    for (let n = 0; n < 20; n += 1) await appendAndApply(durable, puts(2 + n * 100, 100, 10_000));
    return durable;
  }

  it("is synced to disk while it grows", async () => {
    const durable = await start();
    const synced = vi.spyOn(handle, "datasync");
    const path = join(directory.dir, "copy.db");
    const facts = await report<StateSummary | ExportFailed>((done) => durable.state.exportTo(path, done));
    expect(facts).toMatchObject({ appliedIndex: 2001 });
    expect(synced.mock.calls.length).toBeGreaterThan(0);
    await close(durable);
    expect(fatal).toEqual([]);
  });

  it("is reported before the files are closed", async () => {
    const durable = await start();
    const order: string[] = [];
    durable.state.exportTo(join(directory.dir, "copy.db"), () => order.push("exported"));
    await close(durable);
    expect([...order, "closed"]).toEqual(["exported", "closed"]);
  });

  it("fails and is deleted when the disk is full", async () => {
    const durable = await start();
    failSyncs("ENOSPC");
    const path = join(directory.dir, "copy.db");
    const result = await report<StateSummary | ExportFailed>((done) => durable.state.exportTo(path, done));
    expect(result).toBeInstanceOf(ExportFailed);
    expect(existsSync(path)).toBe(false);
    await close(durable);
    expect(fatal).toEqual([]);
  });

  it("stops the member on an I/O error, which leaves the disk's content unknown", async () => {
    const durable = await start();
    failSyncs("EIO");
    const results: unknown[] = [];
    durable.state.exportTo(join(directory.dir, "copy.db"), (result) => results.push(result));
    await expect.poll(() => fatal, polling).toHaveLength(1);
    expect(fatal[0]).toMatchObject({ name: "StorageFailure", reason: "io", exitCode: 70 });
    await close(durable);
    expect(results).toEqual([]);
  });
});
