/** Tests of the Raft log store (raft.db): persistence of appended entries, detection of corruption, and locking. */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { InvariantError } from "../../../src/base/invariant.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import { Sentinel, type SentinelRecord } from "../../../src/server/raft-log/sentinel.js";
import type { Bootstrap, LogBatch, PipelinedLogStore } from "../../../src/server/raft-log/types.js";
import { entryChecksum } from "../../../src/server/sqlite/checksum.js";
import { StorageFailure } from "../../../src/server/sqlite/storage-errors.js";

const bootstrap: Bootstrap = {
  kind: "join",
  identity: { clusterId: 0xcdf818194e3a8c32n, memberId: 0x8e9e05c52164694dn },
  membership: { voters: [0x8e9e05c52164694dn], learners: [] },
  createdSeconds: 1_700_000_000,
};

const emptyBatch: LogBatch = {
  hardState: undefined,
  truncateFrom: undefined,
  entries: [],
  compact: undefined,
  install: undefined,
};
const singleMember = bootstrap.membership;

function entry(index: number, term = 1, data = `entry ${index}`): Entry {
  return { index, term, kind: "command", data: Buffer.from(data) };
}

let dir: string;
let open: PipelinedLogStore[];
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-log-"));
  open = [];
});
afterEach(() => {
  for (const store of open) store.close();
  rmSync(dir, { recursive: true, force: true });
});

function openStore(): PipelinedLogStore {
  const store = openLogStore({ dir, bootstrap });
  open.push(store);
  return store;
}

function close(): void {
  open.pop()?.close();
}

function reopen(): PipelinedLogStore {
  close();
  return openStore();
}

/** Opens a store with entries 1 to 5: two of term 1 and three of term 2. */
function filled(): PipelinedLogStore {
  const store = openStore();
  store.append({ ...emptyBatch, entries: [entry(1), entry(2), entry(3, 2), entry(4, 2), entry(5, 2)] });
  return store;
}

function positions({ initial }: PipelinedLogStore): string[] {
  return initial.entries.map(({ index, term }) => `${index}@${term}`);
}

/** Modifies a closed raft.db directly, bypassing the store. */
function tamper(sql: string): void {
  const database = new BetterSqlite3(join(dir, "raft.db"));
  expect(database.prepare(sql).run().changes).toBeGreaterThan(0);
  database.close();
}

describe("a new log store", () => {
  it("starts with the identity and membership of its bootstrap", () => {
    expect(openStore().initial).toEqual({
      identity: bootstrap.identity,
      hardState: { term: 0, vote: undefined, commit: 0 },
      membership: bootstrap.membership,
      firstIndex: 1,
      previousTerm: 0,
      entries: [],
      initialMembers: [],
      stateFile: "state-1.db",
      bootCount: 1,
    });
  });

  it("of an initial member starts after the bootstrap entry and records the initial members", () => {
    const initialMembers = [
      { id: 2n ** 64n - 1n, name: "", peerUrls: ["http://a:2380", "http://b:2380"], clientUrls: [], learner: false },
      { id: 1n, name: "", peerUrls: ["http://c:2380"], clientUrls: [], learner: false },
    ];
    const membership = { voters: [2n ** 64n - 1n, 1n], learners: [] };
    openLogStore({ dir, bootstrap: { ...bootstrap, kind: "initial", membership, initialMembers } }).close();
    expect(openStore().initial).toMatchObject({
      firstIndex: 2,
      previousTerm: 1,
      hardState: { term: 1, vote: undefined, commit: 1 },
      membership,
      initialMembers,
      entries: [],
      bootCount: 2,
    });
  });

  it("ignores the bootstrap if the directory already contains a member", () => {
    openStore();
    close();
    const other = {
      ...bootstrap,
      identity: { clusterId: 1n, memberId: 2n },
      membership: { voters: [2n], learners: [] },
    };
    const store = openLogStore({ dir, bootstrap: other });
    open.push(store);
    expect(store.initial.identity).toEqual(bootstrap.identity);
    expect(store.initial.membership).toEqual(bootstrap.membership);
  });

  it("is not created without a bootstrap", () => {
    expect(() => openLogStore({ dir })).toThrow(`data directory ${dir} contains no member`);
  });

  it("preserves IDs above 2^63, and learners", () => {
    const membership = { voters: [2n ** 64n - 1n, 1n], learners: [2n ** 63n] };
    const identity = { clusterId: 2n ** 64n - 2n, memberId: 2n ** 64n - 1n };
    openLogStore({ dir, bootstrap: { ...bootstrap, identity, membership } }).close();
    const { initial } = openStore();
    expect([initial.identity, initial.membership]).toEqual([identity, membership]);
  });

  it("is readable only by its owner", () => {
    openLogStore({ dir: join(dir, "deep", "member"), bootstrap }).close();
    const mode = (...path: string[]): number => statSync(join(dir, "deep", ...path)).mode & 0o777;
    expect([mode(), mode("member"), mode("member", "raft.db"), mode("member", "raft.sentinel")]).toEqual([
      0o700, 0o700, 0o600, 0o600,
    ]);
  });
});

describe("a log store", () => {
  it("returns the entries and hard state after a reopen", () => {
    const hardState = { term: 2, vote: undefined, commit: 2 };
    openStore().append({
      ...emptyBatch,
      hardState,
      entries: [entry(1), entry(2, 2), { ...entry(3, 2, ""), kind: "noop" }],
    });
    const { initial } = reopen();
    expect(initial.hardState).toEqual(hardState);
    expect(
      initial.entries.map(({ index, term, kind, data }) => [index, term, kind, Buffer.from(data).toString()]),
    ).toEqual([
      [1, 1, "command", "entry 1"],
      [2, 2, "command", "entry 2"],
      [3, 2, "noop", ""],
    ]);
  });

  it("increments the boot count on every open", () => {
    openStore();
    expect(reopen().initial.bootCount).toBe(2);
    expect(reopen().initial.bootCount).toBe(3);
  });

  it("replaces the tail of the log", () => {
    filled().append({ ...emptyBatch, truncateFrom: 3, entries: [entry(3, 4)] });
    expect(positions(reopen())).toEqual(["1@1", "2@1", "3@4"]);
  });

  it("truncates the tail of the log without appending", () => {
    filled().append({ ...emptyBatch, truncateFrom: 2 });
    expect(positions(reopen())).toEqual(["1@1"]);
  });

  it("treats a truncation beyond the last entry as a no-op", () => {
    filled().append({ ...emptyBatch, truncateFrom: 6, entries: [entry(6, 2)] });
    expect(positions(reopen())).toHaveLength(6);
  });

  it("compacts the start of the log and records the term of the last compacted entry", () => {
    const store = filled();
    store.append({ ...emptyBatch, compact: { to: 2, membership: singleMember } });
    store.append({ ...emptyBatch, compact: { to: 1, membership: singleMember } });
    store.append({ ...emptyBatch, entries: [entry(6, 3)], compact: { to: 3, membership: singleMember } });
    const { initial } = reopen();
    expect([initial.firstIndex, initial.previousTerm, initial.entries.map(({ index }) => index)]).toEqual([
      4,
      2,
      [4, 5, 6],
    ]);
  });

  it("keeps a short tail when it compacts a long log, and does not write the discarded pages again", () => {
    const entries = Array.from({ length: 2000 }, (_, n) => entry(n + 1, 1, String(n).padEnd(250)));
    const store = openStore();
    store.append({ ...emptyBatch, entries });
    const wal = join(dir, "raft.db-wal");
    const before = statSync(wal).size;
    store.append({ ...emptyBatch, compact: { to: 1950, membership: singleMember } });
    expect(statSync(wal).size - before).toBeLessThan(before / 10);
    expect(reopen().initial.entries).toEqual(entries.slice(1950));
  });

  it("records the membership as of the last compacted entry", () => {
    const store = filled();
    const later = { voters: [1n, 2n ** 64n - 1n], learners: [3n] };
    store.append({ ...emptyBatch, compact: { to: 2, membership: later } });
    expect(reopen().initial.membership).toEqual(later);
    // Compacting to an index that is already compacted changes nothing.
    open[0]?.append({ ...emptyBatch, compact: { to: 2, membership: singleMember } });
    expect(reopen().initial).toMatchObject({ firstIndex: 3, membership: later });
  });

  it("stores membership changes as a separate entry kind", () => {
    openStore().append({ ...emptyBatch, entries: [{ ...entry(1), kind: "change" }] });
    expect(reopen().initial.entries[0]).toMatchObject({ kind: "change", data: Buffer.from("entry 1") });
  });

  it("accepts appends after the whole log was compacted", () => {
    filled().append({ ...emptyBatch, compact: { to: 5, membership: singleMember } });
    const store = reopen();
    expect([store.initial.firstIndex, store.initial.previousTerm, store.initial.entries]).toEqual([6, 2, []]);
    store.append({ ...emptyBatch, entries: [entry(6, 3)] });
    expect(positions(reopen())).toEqual(["6@3"]);
  });

  it("reads a range of entries up to a size limit, but at least one", () => {
    const store = filled();
    expect(store.read({ from: 2, to: 4, bytesMax: 100 })).toEqual([entry(2), entry(3, 2), entry(4, 2)]);
    expect(store.read({ from: 2, to: 5, bytesMax: 14 })).toEqual([entry(2), entry(3, 2)]);
    expect(store.read({ from: 5, to: 5, bytesMax: 0 })).toEqual([entry(5, 2)]);
    store.append({ ...emptyBatch, compact: { to: 2, membership: singleMember } });
    expect(() => store.read({ from: 2, to: 3, bytesMax: 100 })).toThrow(InvariantError);
    expect(() => store.read({ from: 5, to: 6, bytesMax: 100 })).toThrow(InvariantError);
  });

  it("persists a switch to another state file", () => {
    const store = filled();
    store.switchStateFile("state-2.db");
    store.append({ ...emptyBatch, compact: { to: 1, membership: singleMember } });
    expect(reopen().initial.stateFile).toBe("state-2.db");
  });

  it("never switches back to a state file that a later one has replaced", () => {
    const store = filled();
    store.switchStateFile("state-3.db");
    for (const file of ["state-2.db", "state-3.db", "elsewhere.db"]) {
      expect(() => store.switchStateFile(file)).toThrow(InvariantError);
      const install = { index: 9, term: 2, membership: singleMember, file };
      expect(() => store.append({ ...emptyBatch, install })).toThrow(InvariantError);
    }
    expect(reopen().initial).toMatchObject({ stateFile: "state-3.db", firstIndex: 1 });
  });

  it("loses nothing if the process exits without closing it", () => {
    filled();
    const copy = mkdtempSync(join(tmpdir(), "litecd-log-copy-"));
    cpSync(dir, copy, { recursive: true });
    const store = openLogStore({ dir: copy });
    expect(store.initial.entries).toHaveLength(5);
    store.close();
    rmSync(copy, { recursive: true });
  });

  it("works with unsafeNoFsync", () => {
    const store = openLogStore({ dir, bootstrap, unsafeNoFsync: true });
    store.append({ ...emptyBatch, entries: [entry(1)] });
    store.close();
    expect(positions(openStore())).toEqual(["1@1"]);
  });

  it("is locked: a second open fails with an error that names the directory", () => {
    openStore();
    expect(() => openLogStore({ dir, bootstrap })).toThrow(`data directory ${dir} is in use`);
    close();
    expect(openStore().initial.bootCount).toBe(2);
  });

  it.each([
    ["a gap", [entry(7, 2)]],
    ["an index that already exists", [entry(5, 2)]],
    ["a decreasing term", [entry(6, 1)]],
    ["a gap inside the batch", [entry(6, 2), entry(8, 2)]],
  ])("throws an invariant error for %s", (_what, entries) => {
    const store = filled();
    expect(() => store.append({ ...emptyBatch, entries })).toThrow(InvariantError);
    // The store then rejects further writes, because the outcome of the failed write is unknown.
    expect(() => store.append({ ...emptyBatch, entries: [entry(6, 2)] })).toThrow(StorageFailure);
  });

  it("throws an invariant error for a truncation of compacted entries and for a compaction beyond the last entry", () => {
    const store = filled();
    store.append({ ...emptyBatch, compact: { to: 3, membership: singleMember } });
    expect(() => store.append({ ...emptyBatch, truncateFrom: 3 })).toThrow(InvariantError);
    expect(() => store.append({ ...emptyBatch, compact: { to: 6, membership: singleMember } })).toThrow(InvariantError);
  });
});

describe("corruption", () => {
  beforeEach(() => {
    filled().append({ ...emptyBatch, hardState: { term: 2, vote: 5n, commit: 4 } });
    close();
  });

  it.each([
    ["the data of an entry", "UPDATE log SET data = x'00' WHERE idx = 3", "log entry 3 has a wrong checksum"],
    ["the term of an entry", "UPDATE log SET term = 1 WHERE idx = 3", "log entry 3 has a wrong checksum"],
    ["the kind of an entry", "UPDATE log SET kind = 0 WHERE idx = 3", "log entry 3 has a wrong checksum"],
    ["an entry in the middle", "DELETE FROM log WHERE idx = 3", "entry 4 of term 2 follows entry 2 of term 1"],
    ["the first entry", "DELETE FROM log WHERE idx = 1", "entry 2 of term 1 follows entry 0 of term 0"],
    ["the vote", "UPDATE hard SET vote = x'0000000000000006'", "table hard"],
    ["the term", "UPDATE hard SET term = 1", "table hard"],
    ["the membership", "UPDATE base SET members = '{}'", "table base"],
    ["the state file name", "UPDATE base SET state_file = 'state-9.db'", "table base"],
    ["a required metadata row", "DELETE FROM base", "is missing a required metadata row"],
  ])("of %s is detected when the store is opened", (_what, sql, message) => {
    tamper(sql);
    expect(() => openStore()).toThrow(message);
    expect(() => openLogStore({ dir, loadedBytesMax: 1 })).toThrow(message);
  });

  it.each([
    ["the last entry", "DELETE FROM log WHERE idx = 5", "entry 5 of term 2 was written"],
    ["committed entries", "DELETE FROM log WHERE idx >= 4", "entry 4 was committed"],
  ])("that loses %s prevents the member from starting", (_what, sql, message) => {
    tamper(sql);
    expect(() => openStore()).toThrow(message);
    expect(() => openStore()).toThrow(expect.objectContaining({ reason: "lostTail", exitCode: 70 }));
  });

  it("of one bit in the database file is detected", () => {
    const path = join(dir, "raft.db");
    const content = readFileSync(path);
    const at = content.indexOf("entry 4");
    content.writeUInt8(content.readUInt8(at) ^ 1, at);
    writeFileSync(path, content);
    expect(() => openStore()).toThrow(expect.objectContaining({ reason: "corrupt" }));
  });

  it("that leaves no valid database is detected", () => {
    writeFileSync(join(dir, "raft.db"), Buffer.alloc(8192, 7));
    expect(() => openStore()).toThrow(expect.objectContaining({ name: "StorageFailure", reason: "corrupt" }));
  });
});

function synced(store: PipelinedLogStore): Promise<void> {
  return new Promise((resolve, reject) => {
    store.syncAsync((failure) => (failure === undefined ? resolve() : reject(failure)));
  });
}

/** Reads the sentinel's record. */
function recorded(): SentinelRecord | undefined {
  const sentinel = new Sentinel(join(dir, "raft.sentinel"));
  const record = sentinel.read();
  sentinel.close();
  return record;
}

describe("a write without a sync", () => {
  it("is durable after the next sync, and only then is recorded in the sentinel", async () => {
    const store = filled();
    store.write({ ...emptyBatch, entries: [entry(6, 2)], hardState: { term: 3, vote: 7n, commit: 5 } });
    expect([store.durableIndex, recorded()?.index, recorded()?.ballot?.vote]).toEqual([5, 5, undefined]);
    const done = synced(store);
    store.write({ ...emptyBatch, entries: [entry(7, 2)] });
    await done;
    expect([store.durableIndex, recorded()?.index, recorded()?.ballot?.vote]).toEqual([6, 6, 7n]);
    await synced(store);
    expect([store.durableIndex, recorded()?.index]).toEqual([7, 7]);
    expect(positions(reopen()).slice(-2)).toEqual(["6@2", "7@2"]);
  });

  it("is also durable after the next append, and an earlier sync that completes afterwards has no effect", async () => {
    const store = filled();
    store.write({ ...emptyBatch, entries: [entry(6, 2)] });
    const done = synced(store);
    store.append({ ...emptyBatch, truncateFrom: 3, entries: [entry(3, 4)] });
    expect([store.durableIndex, recorded()?.index]).toEqual([3, 3]);
    await done;
    expect([store.durableIndex, recorded()?.index]).toEqual([3, 3]);
    expect(positions(reopen())).toEqual(["1@1", "2@1", "3@4"]);
  });

  it("cannot replace entries", () => {
    expect(() => filled().write({ ...emptyBatch, truncateFrom: 3 })).toThrow(InvariantError);
  });
});

describe("the sentinel", () => {
  it("detects entries that a corrupt WAL has silently lost", () => {
    filled();
    const copy = mkdtempSync(join(tmpdir(), "litecd-log-copy-"));
    open[0]?.append({ ...emptyBatch, entries: [entry(6, 2, "the last one")] });
    cpSync(dir, copy, { recursive: true });
    const wal = readFileSync(join(copy, "raft.db-wal"));
    const at = wal.lastIndexOf("the last one");
    wal.writeUInt8(wal.readUInt8(at) ^ 1, at);
    writeFileSync(join(copy, "raft.db-wal"), wal);
    expect(() => openLogStore({ dir: copy })).toThrow(/ends at entry 5 of term 2, but entry 6 of term 2 was written/);
    rmSync(copy, { recursive: true });
  });

  it("detects a database that was restored from an older copy", () => {
    filled();
    close();
    cpSync(join(dir, "raft.db"), join(dir, "copy"));
    openStore().append({ ...emptyBatch, truncateFrom: 5, entries: [entry(5, 3)] });
    close();
    cpSync(join(dir, "copy"), join(dir, "raft.db"));
    expect(() => openStore()).toThrow("entry 5 of term 3 was written");
  });

  it("detects a lost entry even if all entries before it are compacted", () => {
    const store = filled();
    store.append({ ...emptyBatch, entries: [entry(6, 3)], compact: { to: 5, membership: singleMember } });
    close();
    tamper("DELETE FROM log WHERE idx = 6");
    expect(() => openStore()).toThrow("ends at entry 5 of term 2, but entry 6 of term 3 was written");
  });

  it("accepts a log that was truncated, and a log that is ahead of the sentinel", () => {
    const before = join(dir, "before");
    const store = filled();
    cpSync(join(dir, "raft.sentinel"), before);
    store.append({ ...emptyBatch, entries: [entry(6, 2)] });
    close();
    cpSync(before, join(dir, "raft.sentinel"));
    openStore().append({ ...emptyBatch, truncateFrom: 2, entries: [entry(2, 3)] });
    expect(positions(reopen())).toEqual(["1@1", "2@3"]);
  });

  it("is lowered before the log is truncated, so that a crash in between is not mistaken for corruption", () => {
    const store = filled();
    expect(() => store.append({ ...emptyBatch, truncateFrom: 2, entries: [entry(9, 3)] })).toThrow(InvariantError);
    const sentinel = new Sentinel(join(dir, "raft.sentinel"));
    expect(sentinel.read()).toMatchObject({ index: 1, term: 1 });
    sentinel.close();
  });

  it("may be missing, for example after copying only the database", () => {
    filled();
    close();
    rmSync(join(dir, "raft.sentinel"));
    expect(positions(openStore())).toHaveLength(5);
  });

  it("causes a storage failure if it cannot be opened, like any other file", () => {
    filled();
    close();
    rmSync(join(dir, "raft.sentinel"));
    mkdirSync(join(dir, "raft.sentinel"));
    expect(() => openStore()).toThrow(expect.objectContaining({ name: "StorageFailure", reason: "io" }));
  });

  it("detects a flipped bit in its own file", () => {
    filled();
    close();
    const path = join(dir, "raft.sentinel");
    const content = readFileSync(path);
    expect(content).toHaveLength(44);
    for (let at = 0; at < content.length * 8; at += 11) {
      const damaged = Buffer.from(content);
      damaged.writeUInt8(damaged.readUInt8(at >> 3) ^ (1 << (at & 7)), at >> 3);
      writeFileSync(path, damaged);
      expect(() => openStore()).toThrow("raft.sentinel is damaged");
    }
    writeFileSync(path, content.subarray(0, 9));
    expect(() => openStore()).toThrow("raft.sentinel is damaged");
    writeFileSync(path, content);
    expect(positions(openStore())).toHaveLength(5);
  });
});

describe("an unsupported version", () => {
  beforeEach(() => {
    filled();
    close();
  });

  it("of the schema is refused", () => {
    const database = new BetterSqlite3(join(dir, "raft.db"));
    database.pragma("user_version = 9");
    database.close();
    expect(() => openStore()).toThrow(
      expect.objectContaining({ name: "StorageRefused", reason: "unsupportedVersion" }),
    );
  });

  it("of an entry is refused", () => {
    const data = Buffer.from("entry 5");
    tamper(`UPDATE log SET kind = 7, crc = ${entryChecksum(5, 2, 7, data)} WHERE idx = 5`);
    expect(() => openStore()).toThrow("log entry 5 has kind 7, which this version of litecd does not support");
  });
});

it("loads only the start of a log that exceeds loadedBytesMax, and appends after its end", () => {
  const entries = [entry(1), entry(2), entry(3, 2), entry(4, 3)];
  openStore().append({ ...emptyBatch, entries });
  close();
  const store = openLogStore({ dir, loadedBytesMax: 15 });
  open.push(store);
  expect([store.initial.entries, store.durableIndex]).toEqual([entries.slice(0, 2), 4]);
  store.append({ ...emptyBatch, entries: [entry(5, 3)] });
  expect(reopen().initial.entries).toEqual([...entries, entry(5, 3)]);
});
