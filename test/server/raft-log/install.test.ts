/** Installing a snapshot replaces the log atomically, whenever the process crashes or the power fails. */
import { cpSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { InvariantError } from "../../../src/base/invariant.js";
import type { Entry, SnapshotMeta } from "../../../src/server/raft/types.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import { Sentinel } from "../../../src/server/raft-log/sentinel.js";
import type { InitialState, LogBatch, LogStore } from "../../../src/server/raft-log/types.js";

const emptyBatch: LogBatch = {
  hardState: undefined,
  truncateFrom: undefined,
  entries: [],
  compact: undefined,
  install: undefined,
};
const initialMembership = { voters: [1n, 2n, 3n], learners: [] };
const installed = { voters: [1n, 2n, 3n, 2n ** 64n - 1n], learners: [5n] };

function entry(index: number, term = 1): Entry {
  return { index, term, kind: "command", data: Buffer.from(`entry ${index}`) };
}

function snapshot(index: number, term: number): SnapshotMeta {
  return { index, term, membership: installed, file: "state-2.db" };
}

let dir: string;
let store: LogStore;
let copies: string[];
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "litecd-install-"));
  copies = [];
});
afterEach(() => {
  store.close();
  for (const path of [dir, ...copies]) rmSync(path, { recursive: true });
});

/** Returns a copy of the directory as a crash at this point would leave it. */
function crashed(): string {
  const copy = mkdtempSync(join(tmpdir(), "litecd-install-crash-"));
  copies.push(copy);
  cpSync(dir, copy, { recursive: true });
  return copy;
}

function wal(at: string): string {
  return join(at, "raft.db-wal");
}

/** Opens the log in a directory and returns its initial state. Throws if the member would refuse to start. */
function restart(at: string): InitialState {
  const restarted = openLogStore({ dir: at });
  restarted.close();
  return restarted.initial;
}

function joinCluster(): void {
  store = openLogStore({
    dir,
    bootstrap: {
      kind: "join",
      identity: { clusterId: 7n, memberId: 9n },
      membership: { voters: [], learners: [] },
    },
  });
}

/** Bootstraps a log with entries 2 to 10 of term 1 and commit index 5. */
function bootstrapLog(): void {
  store = openLogStore({
    dir,
    bootstrap: { kind: "initial", identity: { clusterId: 7n, memberId: 1n }, membership: initialMembership },
  });
  const entries = Array.from({ length: 9 }, (_, at) => entry(at + 2));
  store.append({ ...emptyBatch, entries, hardState: { term: 1, vote: undefined, commit: 5 } });
}

function install(meta: SnapshotMeta): void {
  const hardState = { term: Math.max(meta.term, 4), vote: undefined, commit: meta.index };
  store.append({ ...emptyBatch, hardState, install: meta });
}

describe("installing a snapshot", () => {
  it("leaves an empty log that starts after the snapshot, with its membership, its state file and the hard state", () => {
    bootstrapLog();
    install(snapshot(40, 3));
    expect(restart(crashed())).toMatchObject({
      firstIndex: 41,
      previousTerm: 3,
      entries: [],
      membership: installed,
      stateFile: "state-2.db",
      hardState: { term: 4, vote: undefined, commit: 40 },
    });
  });

  it("initializes the log of a joining member", () => {
    joinCluster();
    expect(store.initial).toMatchObject({ firstIndex: 1, previousTerm: 0, hardState: { term: 0, commit: 0 } });
    install(snapshot(12, 2));
    expect(restart(crashed())).toMatchObject({ firstIndex: 13, previousTerm: 2, membership: installed });
  });

  it("can be followed by entries, compactions and further snapshots", () => {
    bootstrapLog();
    install(snapshot(40, 3));
    store.append({ ...emptyBatch, entries: [entry(41, 3), entry(42, 4)] });
    expect(restart(crashed()).entries.map(({ index, term }) => [index, term])).toEqual([
      [41, 3],
      [42, 4],
    ]);
    store.append({ ...emptyBatch, compact: { to: 41, membership: initialMembership } });
    expect(restart(crashed())).toMatchObject({ firstIndex: 42, previousTerm: 3, membership: initialMembership });
    store.append({ ...emptyBatch, install: { ...snapshot(50, 6), file: "state-3.db" } });
    expect(restart(crashed())).toMatchObject({ firstIndex: 51, previousTerm: 6, stateFile: "state-3.db" });
  });

  it("requires a snapshot that is newer than the start of the log, is alone in its batch, and names a state file", () => {
    bootstrapLog();
    store.append({ ...emptyBatch, compact: { to: 4, membership: initialMembership } });
    const refused = (more: Partial<LogBatch>): void => {
      expect(() => store.append({ ...emptyBatch, install: snapshot(40, 3), ...more })).toThrow(InvariantError);
    };
    refused({ install: snapshot(4, 1) });
    refused({ entries: [entry(41, 3)] });
    refused({ truncateFrom: 6 });
    refused({ compact: { to: 6, membership: initialMembership } });
    refused({ install: { ...snapshot(40, 3), file: "../elsewhere.db" } });
    // None of the rejected batches reached the disk.
    expect(restart(crashed())).toMatchObject({ firstIndex: 5, membership: initialMembership, stateFile: "state-1.db" });
  });
});

/** Positions of a snapshot relative to the log that it replaces. Each conflicts with the entries after the commit index. */
const positions: readonly (readonly [what: string, meta: SnapshotMeta])[] = [
  ["after the end of the log", snapshot(40, 3)],
  ["at the last entry of the log, with a different term", snapshot(10, 3)],
  ["in the middle of the log", snapshot(7, 3)],
];

describe.each(positions)("a crash around the installation of a snapshot %s", (_what, meta) => {
  it("leaves the old log before the installation and the new log after it", () => {
    bootstrapLog();
    const before = crashed();
    install(meta);
    expect(restart(before)).toMatchObject({ firstIndex: 2, entries: { length: 9 }, stateFile: "state-1.db" });
    expect(restart(crashed())).toMatchObject({ firstIndex: meta.index + 1, entries: [], stateFile: "state-2.db" });
  });

  it("leaves either the complete old log or the complete new log, wherever the transaction is torn", () => {
    bootstrapLog();
    const start = readFileSync(wal(dir)).length;
    const template = crashed();
    install(meta);
    const written = crashed();
    const end = readFileSync(wal(written)).length;
    expect(end).toBeGreaterThan(start);
    // The sentinel is lowered before the transaction begins.
    const lowered = new Sentinel(join(template, "raft.sentinel"));
    lowered.write({ index: 1, term: 1 }, { term: 1, vote: undefined });
    lowered.close();
    const outcomes: string[] = [];
    for (let length = start; length <= end; length += 1030) {
      const torn = mkdtempSync(join(tmpdir(), "litecd-install-torn-"));
      copies.push(torn);
      cpSync(template, torn, { recursive: true });
      cpSync(wal(written), wal(torn));
      truncateSync(wal(torn), Math.min(length, end));
      const { firstIndex, entries, stateFile, membership } = restart(torn);
      const now = `${firstIndex} ${entries.length} ${stateFile} ${membership.voters.length}`;
      if (outcomes.at(-1) !== now) outcomes.push(now);
    }
    expect(outcomes).toEqual(["2 9 state-1.db 3", `${meta.index + 1} 0 state-2.db 4`]);
  });

  it("leaves the new log if it happens after the transaction but before the sentinel is updated", () => {
    bootstrapLog();
    const template = crashed();
    install(meta);
    const late = crashed();
    // The value that the installation writes before its transaction.
    const sentinel = new Sentinel(join(late, "raft.sentinel"));
    sentinel.write({ index: 1, term: 1 }, { term: 1, vote: undefined });
    sentinel.close();
    expect(restart(late)).toMatchObject({ firstIndex: meta.index + 1, stateFile: "state-2.db" });
    // That value also fits the old log, since it is the position just before its first entry.
    cpSync(join(late, "raft.sentinel"), join(template, "raft.sentinel"));
    const again = new Sentinel(join(template, "raft.sentinel"));
    again.write({ index: 1, term: 1 }, { term: 1, vote: undefined });
    again.close();
    expect(restart(template)).toMatchObject({ firstIndex: 2, entries: { length: 9 } });
  });
});

describe("the sentinel during snapshot installation", () => {
  it("is lowered to the start of the old log before the transaction", () => {
    bootstrapLog();
    store.append({ ...emptyBatch, compact: { to: 4, membership: initialMembership } });
    const before = readFileSync(join(dir, "raft.sentinel"));
    // A hard state that violates a column constraint aborts the transaction midway.
    const hardState = { term: 4.5, vote: undefined, commit: 40 };
    expect(() => store.append({ ...emptyBatch, hardState, install: snapshot(40, 3) })).toThrow("SQLITE_CONSTRAINT");
    const sentinel = new Sentinel(join(dir, "raft.sentinel"));
    expect(sentinel.read()).toMatchObject({ index: 4, term: 1 });
    sentinel.close();
    const crashedHere = crashed();
    expect(restart(crashedHere)).toMatchObject({ firstIndex: 5, entries: { length: 6 }, stateFile: "state-1.db" });
    // Without lowering the sentinel, a snapshot in the middle of the log would look like a lost tail.
    expect(before).not.toEqual(readFileSync(join(dir, "raft.sentinel")));
  });

  it("tracks the log afterwards, so that a lost entry is detected", () => {
    bootstrapLog();
    install(snapshot(40, 3));
    store.append({ ...emptyBatch, entries: [entry(41, 4)] });
    store.close();
    const savedSentinel = readFileSync(join(dir, "raft.sentinel"));
    store = openLogStore({ dir });
    store.append({ ...emptyBatch, truncateFrom: 41 });
    store.close();
    writeFileSync(join(dir, "raft.sentinel"), savedSentinel);
    expect(() => restart(dir)).toThrow("ends at entry 40 of term 3, but entry 41 of term 4 was written");
    rmSync(join(dir, "raft.sentinel"));
    store = openLogStore({ dir });
  });
});
