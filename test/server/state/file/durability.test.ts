/** Tests of the state's durability: crashes, copies, defragmentation, and detection of corruption. */
import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { InvariantError } from "../../../../src/base/invariant.js";
import { openLogStore } from "../../../../src/server/raft-log/log-store.js";
import type { LogStore } from "../../../../src/server/raft-log/types.js";
import { removeStrayStateFiles } from "../../../../src/server/sqlite/data-directory-files.js";
import { ExportFailed, type StorageFailure } from "../../../../src/server/sqlite/storage-errors.js";
import { defragState, openState } from "../../../../src/server/state/file/open-state.js";
import type { State } from "../../../../src/server/state/types.js";
import { clusterId, memberId, op, put, range, StateFixture, text, toEnd } from "../state-fixture.js";

let fixture: StateFixture;
let copies: string[];
beforeEach(() => {
  fixture = new StateFixture();
  copies = [];
});
afterEach(() => {
  fixture.close();
  for (const copy of copies) rmSync(copy, { recursive: true });
});

/** Returns a copy of the directory as a crash at this point would leave it. */
function crashed(): string {
  const copy = mkdtempSync(join(tmpdir(), "litecd-crash-"));
  copies.push(copy);
  cpSync(fixture.dir, copy, { recursive: true });
  return copy;
}

function open(dir: string, file = "state-1.db"): State {
  return openState({ dir, file, clusterId, unsafeNoFsync: true });
}

function contents(state: State): string[] {
  return state.reader.range(range("\0", toEnd)).kvs.map(({ key, value }) => `${text(key)}=${text(value)}`);
}

describe("a crash", () => {
  it("after a batch preserves the whole batch and its applied index", () => {
    fixture.applyBatch([
      { $case: "put", value: put("a", "1") },
      { $case: "put", value: put("b", "2") },
    ]);
    const state = open(crashed());
    expect([contents(state), state.reader.appliedIndex(), state.reader.revision()]).toEqual([["a=1", "b=2"], 3, 3]);
    state.close();
  });

  it("in the middle of a batch leaves none of its changes", () => {
    fixture.put("a", "1");
    const good = fixture.entry({ $case: "put", value: put("b", "2") });
    const gap = fixture.entry({ $case: "put", value: put("c", "3") }, 5);
    expect(() => fixture.state.apply([good, gap])).toThrow(InvariantError);
    const state = open(crashed());
    expect([contents(state), state.reader.appliedIndex()]).toEqual([["a=1"], 2]);
    state.close();
  });

  it("on an entry that is not a valid command leaves the state unusable", () => {
    const entry = { index: 2, term: 1, kind: "command" as const, data: Buffer.from([0x10, 0x01]) };
    expect(() => fixture.state.apply([entry])).toThrow("unknown command or field");
    expect(() => fixture.put("a", "1")).toThrow("used after a failure");
    expect(() => fixture.reader.range(range("a"))).toThrow("used after a failure");
  });

  it("between two steps of a compaction is harmless", () => {
    for (let n = 0; n < 10; n++) fixture.put("a", String(n));
    fixture.compact(9);
    fixture.state.compactStep(3);
    const state = open(crashed());
    while (state.compactStep(3));
    expect(state.reader.compactRevision()).toBe(9);
    expect(state.reader.range({ ...range("a"), revision: 9n }).kvs[0]?.version).toBe(8n);
    state.close();
  });

  it("does not cause an entry to be applied twice, because the applied index is committed with its changes", () => {
    fixture.put("a", "1");
    const again = fixture.entry({ $case: "put", value: put("a", "2") }, 0);
    const state = open(crashed());
    expect(() => state.apply([again])).toThrow("must be applied in log order");
  });
});

describe("makeDurable", () => {
  it("returns the applied index that survives a power loss", () => {
    fixture.put("a", "1");
    fixture.put("b", "2");
    expect(fixture.state.makeDurable()).toBe(3);
    expect(fixture.rows("SELECT v FROM meta WHERE k = 'durable_index'")).toEqual([[3]]);
    expect(fixture.put("c", "3")).toBe(4);
  });
});

describe("opening", () => {
  it("refuses the file of another cluster", () => {
    fixture.state.close();
    expect(() => openState({ dir: fixture.dir, file: "state-1.db", clusterId: 1n })).toThrow(
      "belongs to cluster cdf818194e3a8c32",
    );
  });

  it("refuses to create a state file that should already exist", () => {
    expect(() => open(fixture.dir, "state-7.db")).toThrow("state-7.db is missing");
    expect(existsSync(join(fixture.dir, "state-7.db"))).toBe(false);
  });

  it("initializes an empty file again if the log still starts at the bootstrap entry", () => {
    const empty = new BetterSqlite3(join(fixture.dir, "state-8.db"));
    empty.close();
    expect(() => open(fixture.dir, "state-8.db")).toThrow("is empty");
    const state = openState({ dir: fixture.dir, file: "state-8.db", clusterId, bootstrap: { kind: "join" } });
    expect(state.reader.revision()).toBe(1);
    state.close();
  });
});

describe("corruption", () => {
  it("of a stored pair stops the member instead of being served", () => {
    const failures: StorageFailure[] = [];
    fixture.reopen({ onFailure: (one) => failures.push(one) });
    fixture.put("a", "good");
    const database = new BetterSqlite3(join(fixture.dir, "state-1.db"));
    database.exec("UPDATE rev SET kv = CAST(replace(CAST(kv AS TEXT), 'good', 'evil') AS BLOB)");
    database.close();
    const failure = expect.objectContaining({ name: "StorageFailure", exitCode: 70, reason: "corrupt" });
    expect(() => fixture.list("a")).toThrow(failure);
    expect(() => fixture.list("a", "b", { revision: 2n })).toThrow(failure);
    expect(() => fixture.reader.changesSince(2, 1)).toThrow(failure);
    expect(() => fixture.reader.hashKv(0)).toThrow(failure);
    expect(failures.map(({ reason }) => reason)).toEqual(["corrupt", "corrupt", "corrupt", "corrupt"]);
  });
});

describe("defragmentation", () => {
  let log: LogStore;
  beforeEach(() => {
    const identity = { clusterId, memberId };
    const membership = { voters: [memberId], learners: [] };
    log = openLogStore({ dir: fixture.dir, bootstrap: { kind: "initial", identity, membership } });
    fixture.grant(7n);
    for (let n = 0; n < 200; n++) fixture.put(`k${n % 10}`, "x".repeat(5000), { lease: n % 2 === 0 ? 7n : 0n });
    fixture.compact(fixture.reader.revision());
    fixture.sweep(1000);
  });
  afterEach(() => {
    log.close();
  });

  it("shrinks the file and preserves all readable data", () => {
    const { reader } = fixture;
    const summarize = (): unknown => [
      reader.hashAll(),
      reader.revision(),
      reader.appliedIndex(),
      reader.leaseKeys(7n).length,
    ];
    const before = summarize();
    const { allocatedBytes } = reader.size();
    defragState(fixture.state, log, fixture.dir);
    expect(summarize()).toEqual(before);
    expect(reader.size().allocatedBytes).toBeLessThan(allocatedBytes / 2);
    expect(existsSync(join(fixture.dir, "state-1.db"))).toBe(false);
    fixture.txn({ success: [op.put("after", "1")] });
    log.close();
    log = openLogStore({ dir: fixture.dir });
    expect(log.initial.stateFile).toBe("state-2.db");
    fixture.reopen({ file: log.initial.stateFile, bootstrap: undefined });
    expect(fixture.list("after")).toEqual(["after=1"]);
  });

  it("that crashes leaves the old file current before the log's switch to the new file, and the new file after it", () => {
    const crashCopies: string[] = [];
    const switching: LogStore = {
      initial: log.initial,
      releaseEntries: () => log.releaseEntries(),
      append: (batch) => log.append(batch),
      recordCommit: (index) => log.recordCommit(index),
      close: () => log.close(),
      read: (wanted) => log.read(wanted),
      check: (rowsMax) => log.check(rowsMax),
      limitWal: (bytesMax) => log.limitWal(bytesMax),
      switchStateFile: (file) => {
        crashCopies.push(crashed());
        log.switchStateFile(file);
        crashCopies.push(crashed());
      },
    };
    const hash = fixture.reader.hashAll();
    defragState(fixture.state, switching, fixture.dir);
    const files = crashCopies.map((dir) => {
      const restarted = openLogStore({ dir });
      const { stateFile } = restarted.initial;
      restarted.close();
      expect(removeStrayStateFiles(dir, stateFile)).not.toEqual([]);
      const state = open(dir, stateFile);
      expect(state.reader.hashAll()).toBe(hash);
      state.close();
      return stateFile;
    });
    expect(files).toEqual(["state-1.db", "state-2.db"]);
  });

  it("removes the file left by a failed defragmentation", () => {
    fixture.state.exportTo(join(fixture.dir, "state-2.db"));
    defragState(fixture.state, log, fixture.dir);
    expect(fixture.state.file).toBe("state-2.db");
  });

  it("that cannot write its copy leaves the state usable", () => {
    expect(() => defragState(fixture.state, log, join(fixture.dir, "missing"))).toThrow(ExportFailed);
    expect(fixture.put("a", "1")).toBeGreaterThan(200);
  });
});
