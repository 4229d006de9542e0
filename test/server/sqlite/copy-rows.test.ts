/** A throttled copy has the same contents as one that `VACUUM INTO` writes. */
import { fdatasyncSync, fstatSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { copyRows } from "../../../src/server/sqlite/copy-rows.js";
import { stateSchema } from "../../../src/server/state/schema.js";

vi.mock("node:fs", { spy: true });

let dir: string;
let source: BetterSqlite3.Database;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-copy-rows-"));
  source = new BetterSqlite3(join(dir, "source.db"));
  source.exec(`
    PRAGMA journal_mode = WAL; PRAGMA application_id = 1234; PRAGMA user_version = 6;
    ${stateSchema.create};
    CREATE TABLE "it's ""quoted"""(a TEXT UNIQUE, b);
    INSERT INTO "it's ""quoted""" VALUES (CAST(x'ff00fe' AS TEXT), 1.5), ('', NULL);
    WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
      INSERT INTO rev SELECT i << 50, NULL, 0, i, zeroblob(i * 3), NULL FROM n;
    DELETE FROM rev WHERE crc % 2 = 0;
    INSERT INTO cur SELECT CAST(printf('key-%04d', crc) AS BLOB), id, 1, 1, crc % 3, 0, NULL FROM rev;
    INSERT INTO meta VALUES ('text', '5', 1), ('integer', 5, 2), ('blob', x'05', 3), ('large', 9223372036854775807, 4)`);
});

afterEach(() => {
  source.close();
  rmSync(dir, { recursive: true });
});

function copy(name: string, pause: (flush?: () => number) => void = () => undefined): string {
  const path = join(dir, name);
  writeFileSync(path, "");
  copyRows(source, path, { pause, isSuspended: false });
  return path;
}

function vacuumed(): string {
  const path = join(dir, "vacuumed.db");
  source.prepare("VACUUM INTO ?").run(path);
  return path;
}

function contents(path: string) {
  const database = new BetterSqlite3(path, { readonly: true }).defaultSafeIntegers();
  try {
    const schema = database.prepare("SELECT type, name, sql FROM sqlite_schema ORDER BY name").all() as {
      type: string;
      name: string;
    }[];
    const tables = schema.filter(({ type }) => type === "table").map(({ name }) => name.replaceAll('"', '""'));
    const pragmas = "application_id user_version page_size journal_mode freelist_count integrity_check".split(" ");
    return {
      schema,
      pragmas: pragmas.map((name) => database.pragma(name)),
      rows: tables.map((name) => database.prepare(`SELECT * FROM "${name}"`).all()).map(asText),
      invalidText: database.prepare(`SELECT hex(a) FROM "it's ""quoted"""`).pluck().all(),
    };
  } finally {
    database.close();
  }
}

/** Comparing text is much faster than comparing buffers. */
function asText(rows: unknown[]): string[] {
  return rows.map((row) =>
    Object.values(row as object)
      .map(fieldText)
      .join(),
  );
}

function fieldText(value: unknown): string {
  return `${typeof value} ${Buffer.isBuffer(value) ? value.toString("hex") : String(value)}`;
}

it("copies the schema, the header and every row, without free space", () => {
  const pause = vi.fn();
  const [path, expected] = [copy("copy.db", pause), vacuumed()];
  expect(contents(path)).toEqual(contents(expected));
  expect(statSync(path).size).toBeLessThan(statSync(expected).size * 1.02);
  expect(pause).toHaveBeenCalledTimes(2007);
});

it("syncs the growing copy when the throttle flushes", () => {
  const synced: { ino: number; size: number }[] = [];
  vi.mocked(fdatasyncSync).mockImplementation((descriptor) => void synced.push(fstatSync(descriptor)));
  onTestFinished(() => void vi.mocked(fdatasyncSync).mockReset());
  let calls = 0;
  const { ino, size } = statSync(copy("copy.db", (flush) => void (++calls % 1000 === 0 && flush?.())));
  expect(synced.map((file) => file.ino)).toEqual([ino, ino]);
  expect(synced[0]?.size).toBeGreaterThan(0);
  expect(synced[0]?.size).toBeLessThan(size);
});

it("copies a single commit while another connection writes", () => {
  const expected = contents(vacuumed());
  const writer = new BetterSqlite3(source.name);
  const pause = vi.fn().mockImplementationOnce(() => {
    writer.exec("DELETE FROM cur; DELETE FROM meta; CREATE TABLE later(a); PRAGMA user_version = 5").close();
  });
  expect(contents(copy("copy.db", pause))).toEqual(expected);
  expect(source.prepare("SELECT count(*) FROM cur").pluck().get()).toBe(0);
});

it("can copy again after the throttle aborted a copy", () => {
  const error = new Error("aborted");
  let calls = 0;
  const abort = (): void => {
    if (++calls === 1500) throw error;
  };
  expect(() => copy("aborted.db", abort)).toThrow(error);
  expect(source.inTransaction).toBe(false);
  expect(contents(copy("copy.db"))).toEqual(contents(vacuumed()));
});

it("reports damage that made two keys equal, instead of dropping one of them", () => {
  const path = source.name;
  source.close();
  writeFileSync(path, readFileSync(path, "latin1").replaceAll("key-0003", "key-0001"), "latin1");
  source = new BetterSqlite3(path);
  expect(() => copy("copy.db")).toThrow(expect.objectContaining({ name: "StorageFailure", reason: "corrupt" }));
});

it("reports at each flush how much the copy has grown", () => {
  source.exec("CREATE TABLE large(a); INSERT INTO large SELECT zeroblob(2e6) FROM json_each('[1,2,3,4]')");
  const flushed: number[] = [];
  const path = copy("copy.db", (flush) => void flushed.push(flush?.() ?? 0));
  const total = flushed.reduce((sum, bytes) => sum + bytes);
  expect(total).toBeGreaterThan(3e6);
  expect(total).toBeLessThan(statSync(path).size);
});
