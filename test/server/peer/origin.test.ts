/** The file that records a member's origin. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { readOriginRecord, writeOriginRecord } from "../../../src/server/peer/origin.js";

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-origin-"));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

it("reads an empty record if there is no file, and recovers from an interrupted write", async () => {
  writeFileSync(join(dir, "origin.json.tmp"), '{"orig');
  expect(readOriginRecord(dir)).toEqual({});
  await writeOriginRecord(dir, { origin: "forced-1", forceFlagUsed: true });
  expect(readOriginRecord(dir)).toEqual({ origin: "forced-1", forceFlagUsed: true });
  expect(readdirSync(dir)).toEqual(["origin.json"]);
});

it.each(["", "null", '{"origin":5}', '{"origin":"a\\nb"}', '{"forceFlagUsed":"yes"}'])(
  "refuses %j as damaged",
  (text) => {
    writeFileSync(join(dir, "origin.json"), text);
    expect(() => readOriginRecord(dir)).toThrow(/origin\.json is damaged: copy this file/);
  },
);
