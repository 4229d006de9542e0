/** Tests the file lock with holders that are alive, dead, or wrongly presumed dead. */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, it, vi } from "vitest";
import { withFileLock } from "../../../src/admin/connection/file-lock.js";
import { onFatalSignal } from "../../../src/base/signals.js";

vi.mock("../../../src/base/signals.js", { spy: true });

let folder: string;
let file: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "litectl-turns-"));
  file = join(folder, "count");
});
beforeEach(() => writeFileSync(file, "0"));
afterAll(() => rmSync(folder, { recursive: true }));

const short = { staleMs: 50, totalMs: 30_000 };

async function count(): Promise<void> {
  const before = Number(readFileSync(file, "utf8"));
  await Promise.resolve();
  writeFileSync(file, String(before + 1));
}

it.each([
  ["removes its own lock", undefined],
  ["leaves a lock that another process has taken over", "another holder"],
])("on a fatal signal, %s", async (_, holder) => {
  const lock = `${file}.lock`;
  await withFileLock(file, async () => {
    if (holder !== undefined) writeFileSync(lock, holder);
    vi.mocked(onFatalSignal).mock.lastCall?.[0]();
    expect(existsSync(lock)).toBe(holder !== undefined);
  });
  rmSync(lock, { force: true });
});

it("serializes writers, also after stale locks of dead processes", async () => {
  writeFileSync(`${file}.lock`, "killed at its work");
  writeFileSync(`${file}.lock.lock`, "killed when it cleaned up");
  await Promise.all(Array.from({ length: 8 }, () => withFileLock(file, count, short)));
  expect([readFileSync(file, "utf8"), readdirSync(folder)]).toEqual(["8", ["count"]]);
});

it("times out a waiter without disturbing the holder", async () => {
  await withFileLock(file, async () => {
    const impatient = withFileLock(file, count, { staleMs: 30_000, totalMs: 1 });
    await expect(impatient).rejects.toThrow("timed out waiting for other processes to release the lock; try again");
    expect(existsSync(`${file}.lock`)).toBe(true);
  });
  expect(readdirSync(folder)).toEqual(["count"]);
});

it("fails a holder whose lock was taken over as stale", async () => {
  const late = withFileLock(file, async (assertLockHeld) => {
    await withFileLock(file, count, short);
    assertLockHeld();
  });
  await expect(late).rejects.toThrow("the update took too long and another process took the lock; try again");
  expect(readFileSync(file, "utf8")).toBe("1");
});
