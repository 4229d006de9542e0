/** Tests of reading pages that are in neither the database file nor its WAL. */
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, it } from "vitest";
import { PageReader, pageBytes } from "../../../src/server/workers/page-reader.js";

const dir = mkdtempSync(join(tmpdir(), "litecd-page-reader-"));
writeFileSync(join(dir, "state.db"), Buffer.alloc(pageBytes));
const database = openSync(join(dir, "state.db"), "r");
const reader = new PageReader({ database, wal: -1 }, { pageCount: 300_000, walFrames: 0 });

afterAll(() => {
  closeSync(database);
  rmSync(dir, { recursive: true });
});

it("rejects a read beyond the end of a truncated database file", async () => {
  await expect(reader.read(Buffer.alloc(2 * pageBytes), 0)).rejects.toThrow("page 2 is neither in the database file");
});

it("returns zeros for the lock-byte page at 1 GiB, which SQLite never writes", async () => {
  const page = Buffer.alloc(pageBytes, 0xff);
  await reader.read(page, 2 ** 30);
  expect(page).toEqual(Buffer.alloc(pageBytes));
});
