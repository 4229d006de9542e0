/** A failed export leaves no partial copy, and a full disk does not stop the member. The errors are injected. */
import * as fs from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { ExportFailed, StorageFailure } from "../../../../src/server/sqlite/storage-errors.js";
import { systemError, throwing } from "../../../support/files/system-error.js";
import { StateFixture } from "../state-fixture.js";

vi.mock("node:fs", { spy: true });

const onFailure = vi.fn();
let fixture: StateFixture;
let copy: string;

beforeEach(() => {
  fixture = new StateFixture({ onFailure });
  fixture.put("a", "1");
  copy = join(fixture.dir, "copy.db");
});

afterEach(() => {
  vi.restoreAllMocks();
  vi.resetAllMocks();
  fixture.close();
});

function failVacuum(code: string): void {
  const error = new BetterSqlite3.SqliteError("injected", code);
  vi.spyOn(BetterSqlite3.prototype, "prepare").mockImplementationOnce(throwing(error));
}

function failSync(code: "ENOSPC" | "EIO"): void {
  vi.mocked(fs.fsyncSync).mockImplementationOnce(throwing(systemError(code)));
}

it.each([
  ["written", () => failVacuum("SQLITE_FULL")],
  ["synced", () => failSync("ENOSPC")],
])("keeps the state usable if the disk is full when the copy is %s", (_step, inject) => {
  inject();
  expect(() => fixture.state.exportTo(copy)).toThrow(ExportFailed);
  expect(fs.existsSync(copy)).toBe(false);
  expect(onFailure).not.toHaveBeenCalled();
  fixture.put("a", "2");
  expect(fixture.list("a")).toEqual(["a=2"]);
});

it.each([
  ["written", () => failVacuum("SQLITE_IOERR_READ")],
  ["synced", () => failSync("EIO")],
])("reports a storage failure after an I/O error when the copy is %s", (_step, inject) => {
  inject();
  expect(() => fixture.state.exportTo(copy)).toThrow(StorageFailure);
  expect(fs.existsSync(copy)).toBe(false);
  expect(onFailure).toHaveBeenCalledOnce();
});
