/** The log counts only synced entries as durable, and refuses to open after it has lost a vote or has a damaged page. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { openLogDatabase, openLogStore } from "../../../src/server/raft-log/log-store.js";
import type { Bootstrap, LogBatch, PipelinedLogStore } from "../../../src/server/raft-log/types.js";
import type { Database } from "../../../src/server/sqlite/database.js";
import { systemError, throwing } from "../../support/files/system-error.js";

vi.mock("node:fs", { spy: true });

const bootstrap: Bootstrap = {
  kind: "join",
  identity: { clusterId: 9n, memberId: 1n },
  membership: { voters: [1n, 2n, 3n], learners: [] },
  createdSeconds: 1_700_000_000,
};
const empty: LogBatch = {
  hardState: undefined,
  truncateFrom: undefined,
  entries: [],
  compact: undefined,
  install: undefined,
};

let dir: string;
let path: string;
const databases: Database[] = [];

beforeEach(() => {
  dir = fs.mkdtempSync(join(tmpdir(), "litecd-log-durability-"));
  path = join(dir, "raft.db");
});

afterEach(() => {
  vi.resetAllMocks();
  for (const database of databases.splice(0)) database.abandon();
  fs.rmSync(dir, { recursive: true });
});

function open(): PipelinedLogStore {
  const options = { dir, bootstrap, defersSync: true };
  const database = openLogDatabase(options);
  databases.push(database);
  return openLogStore(options, database);
}

function entryAt(index: number): LogBatch {
  return { ...empty, entries: [{ index, term: 1, kind: "command", data: Buffer.from("data") }] };
}

function storeVote(term: number, vote: bigint | undefined): void {
  const store = open();
  store.write({ ...empty, hardState: { term, vote, commit: 0 } });
  store.sync();
  store.close();
}

describe("the durable index", () => {
  it("advances with a sync, and not with a write or a failed sync", () => {
    const store = open();
    store.write(entryAt(1));
    expect(store.durableIndex).toBe(0);
    store.sync();
    expect(store.durableIndex).toBe(1);
    store.write(entryAt(2));
    vi.mocked(fs.fdatasyncSync).mockImplementationOnce(throwing(systemError("EIO")));
    expect(() => store.sync()).toThrow("EIO");
    expect(store.durableIndex).toBe(1);
    store.close();
  });

  it("does not advance with a failed asynchronous sync", async () => {
    const store = open();
    store.write(entryAt(1));
    vi.mocked(fs.fdatasync).mockImplementationOnce((_descriptor, done) => done(systemError("EIO")));
    expect(await new Promise((resolve) => store.syncAsync(resolve))).toMatchObject({ reason: "io" });
    expect(store.durableIndex).toBe(0);
    store.close();
  });

  it("does not decrease when an earlier asynchronous sync completes last", async () => {
    const store = open();
    store.write(entryAt(1));
    const earlier = new Promise((resolve) => store.syncAsync(resolve));
    store.write(entryAt(2));
    store.sync();
    await earlier;
    expect(store.durableIndex).toBe(2);
    store.close();
  });
});

describe("the log refuses to open", () => {
  it.each([
    ["a term", 3, undefined],
    ["a vote", 2, 3n],
  ])("if an old copy of raft.db lacks %s", (_lost, term, vote) => {
    storeVote(2, undefined);
    const old = fs.readFileSync(path);
    storeVote(term, vote);
    fs.writeFileSync(path, old);
    expect(open).toThrow(`has lost the term or vote that this member recorded in term ${term}`);
  });

  it.each(["ident", "hard", "base"])("if the page of table %s is damaged but its row is readable", (table) => {
    open().close();
    const database = new BetterSqlite3(path);
    const page = Number(database.prepare("SELECT rootpage FROM sqlite_schema WHERE name = ?").pluck().get(table));
    database.close();
    const bytes = fs.readFileSync(path);
    // Byte 7 of a page header counts the fragmented free bytes, which reads do not use.
    bytes[(page - 1) * 4096 + 7] = 50;
    fs.writeFileSync(path, bytes);
    expect(open).toThrow("failed SQLite's integrity check");
  });
});

describe("a new sentinel", () => {
  it("is synced together with its directory", () => {
    open().close();
    const sentinel = join(dir, "raft.sentinel");
    fs.rmSync(sentinel);
    const synced: number[] = [];
    for (const sync of [fs.fsyncSync, fs.fdatasyncSync])
      vi.mocked(sync).mockImplementation((descriptor) => void synced.push(fs.fstatSync(descriptor).ino));
    open().close();
    const at = synced.indexOf(fs.statSync(sentinel).ino);
    expect(synced.slice(at, at + 2)).toEqual([fs.statSync(sentinel).ino, fs.statSync(dir).ino]);
  });

  it("counts as missing if a power failure left its length without its data", () => {
    open().close();
    const sentinel = join(dir, "raft.sentinel");
    fs.writeFileSync(sentinel, Buffer.alloc(fs.statSync(sentinel).size));
    expect(() => open().close()).not.toThrow();
  });
});
