/** Tests of inspecting state files from elsewhere: the summary that is read from them, and which files are refused. */
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { readStateSummary } from "../../../../src/server/state/file/inspect-state-file.js";
import { StateStore } from "../../../../src/server/state/file/state-file-connection.js";
import { encodePair } from "../../../../src/server/state/kv/key-value-codec.js";
import { revisionId } from "../../../../src/server/state/kv/revision-table.js";
import { inspectStateFile } from "../state-fixture.js";

let dir: string;
let store: StateStore;
let copy: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-inspect-"));
  store = new StateStore({ dir, file: "state-1.db", mode: "create" });
  store.write(() => {
    const { meta, members, revisions, storedKeys } = store.tables;
    meta.putClusterId(2n ** 64n - 1n);
    meta.putNumber("applied_index", 77);
    meta.putNumber("applied_term", 5);
    meta.putNumber("revision", 2001);
    for (const id of [1n, 2n ** 63n]) {
      members.put({ id, name: "", peerUrls: [], clientUrls: [], learner: id !== 1n });
    }
    for (let n = 2; n <= 2001; n++) {
      const [key, value] = [Buffer.from(`key ${n}`), Buffer.from(`pair ${n} ${"x".repeat(100)}`)];
      const kv = encodePair({ key, value, createRevision: n, modRevision: n, version: 1, lease: 0n });
      storedKeys.put([
        { key, row: { id: revisionId(n, 0), createRevision: BigInt(n), version: 1n, lease: 0n, dead: false } },
      ]);
      revisions.insert({ id: revisionId(n, 0), previous: 0n, deleted: false, kv });
    }
  });
  copy = join(dir, "copy.db");
  store.exportTo(copy);
});
afterEach(() => {
  store.close();
  rmSync(dir, { recursive: true });
});

/** Flips the lowest bit of one byte. */
function damage(at: number): void {
  const content = readFileSync(copy);
  content.writeUInt8(content.readUInt8(at) ^ 1, at);
  writeFileSync(copy, content);
}

function change(sql: string): void {
  const database = new BetterSqlite3(copy);
  database.exec(sql);
  database.close();
}

describe("a copy", () => {
  it("reports its cluster ID, applied index and membership", () => {
    const facts = {
      clusterId: 2n ** 64n - 1n,
      appliedIndex: 77,
      appliedTerm: 5,
      revision: 2001,
      membership: { voters: [1n], learners: [2n ** 63n] },
      sizeBytes: readFileSync(copy).length,
    };
    expect(inspectStateFile(copy)).toEqual(facts);
    expect(readStateSummary(copy)).toEqual(facts);
  });

  it("is not modified by inspection, which leaves no extra files", () => {
    const before = readFileSync(copy);
    inspectStateFile(copy);
    readStateSummary(copy);
    expect(readFileSync(copy).equals(before)).toBe(true);
    // The same holds for a plain copy of a file that a member has closed.
    store.close();
    copyFileSync(join(dir, "state-1.db"), join(dir, "closed.db"));
    expect(inspectStateFile(join(dir, "closed.db"))?.appliedIndex).toBe(77);
    expect(readdirSync(dir).toSorted()).toEqual(["closed.db", "copy.db", "state-1.db"]);
  });
});

describe("inspection refuses a file", () => {
  it("that is missing, empty, truncated, or not a database", () => {
    expect(inspectStateFile(join(dir, "missing.db"))).toBeUndefined();
    writeFileSync(join(dir, "empty.db"), "");
    expect(inspectStateFile(join(dir, "empty.db"))).toBeUndefined();
    writeFileSync(join(dir, "text.db"), "x".repeat(100_000));
    expect(inspectStateFile(join(dir, "text.db"))).toBeUndefined();
    truncateSync(copy, readFileSync(copy).length - 4096);
    expect(inspectStateFile(copy)).toBeUndefined();
  });

  it("of another application, or without a cluster ID", () => {
    change("PRAGMA application_id = 7");
    expect(inspectStateFile(copy)).toBeUndefined();
    rmSync(copy);
    store.write(() => store.tables.meta.putNumber("applied_index", 78));
    store.exportTo(copy);
    expect(inspectStateFile(copy)?.appliedIndex).toBe(78);
    change("DELETE FROM meta WHERE k = 'cluster_id'");
    expect(inspectStateFile(copy)).toBeUndefined();
  });

  it("with a flipped bit in a pair, which SQLite does not detect", () => {
    damage(readFileSync(copy).indexOf("pair 1234 "));
    const database = new BetterSqlite3(copy, { readonly: true });
    expect(database.pragma("integrity_check", { simple: true })).toBe("ok");
    database.close();
    expect(inspectStateFile(copy)).toBeUndefined();
    // `readStateSummary` is for a fresh copy of an intact file, and skips this check.
    expect(readStateSummary(copy)?.appliedIndex).toBe(77);
  });

  it("with a damaged page", () => {
    damage(4096 * 3 + 3);
    expect(inspectStateFile(copy)).toBeUndefined();
  });
});
