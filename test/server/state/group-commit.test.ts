/** Group commit as other connections see it: when a batch is committed, and what happens at the limits of the shared memory. */
import { join } from "node:path";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { checkStateFile } from "../../../src/server/state/file/inspect-state-file.js";
import { openStateReader, type StateReaderHandle } from "../../../src/server/state/file/open-reader.js";
import { restoreState } from "../../../src/server/state/file/restore.js";
import {
  addNewTables,
  defaultLimits,
  type RecentLimits,
  sharedRecentMemory,
} from "../../../src/server/state/index/memory.js";
import { decodeKey } from "../../../src/server/state/kv/key-value-codec.js";
import { ChunkCursor } from "../../../src/server/state/kv/range-chunks.js";
import { RevisionTable } from "../../../src/server/state/kv/revision-table.js";
import type { CommandBody, StateReader } from "../../../src/server/state/types.js";
import { clusterId, memberId, op, put, range, StateFixture, text, tinyLimits, toEnd } from "./state-fixture.js";

const everything = range("\0", toEnd);

function setUp(limits: RecentLimits = defaultLimits, crashed?: StateFixture) {
  const recent = sharedRecentMemory(limits);
  const fixture = new StateFixture({ recent, groupCommit: true }, crashed);
  const handles: StateReaderHandle[] = [];
  onTestFinished(() => {
    for (const handle of handles) handle.close();
    fixture.close();
  });
  /** With `holds`, the reader keeps its first snapshot until `invalidate` is called. */
  const openReader = (holds = false): StateReaderHandle => {
    const afterIteration = holds ? () => undefined : undefined;
    const handle = openStateReader({ dir: fixture.dir, file: fixture.state.file, recent, afterIteration });
    handles.push(handle);
    return handle;
  };
  const isCommitted = (): boolean => {
    const [[index]] = fixture.rows("SELECT v FROM meta WHERE k = 'applied_index'") as [[number]];
    return index === fixture.reader.appliedIndex();
  };
  return { fixture, recent, openReader, isCommitted, reader: openReader().reader };
}

function list(reader: StateReader, revision = 0): string[] {
  const { kvs } = reader.range({ ...everything, revision: BigInt(revision) });
  return kvs.map(({ key, value }) => `${text(key)}=${text(value)}`);
}

it("a reader that has not received a new memtable slot yet reads the history instead, including the uncommitted rows", () => {
  const { fixture, isCommitted, recent } = setUp();
  const own = { ...recent, tables: [] };
  const handle = openStateReader({ dir: fixture.dir, file: fixture.state.file, recent: own });
  using _ = { [Symbol.dispose]: () => handle.close() };
  fixture.put("a", "1");
  fixture.state.commit();
  fixture.txn({ success: [op.put("b", "1"), op.del("a")] });
  expect([list(handle.reader), list(handle.reader, 2), isCommitted()]).toEqual([["b=1"], ["a=1"], false]);
  fixture.put("c", "1");
  expect(list(handle.reader)).toEqual(["b=1", "c=1"]);
  addNewTables(own, recent.tables);
  fixture.put("d", "1");
  const scans = vi.spyOn(RevisionTable.prototype, "between");
  onTestFinished(() => scans.mockRestore());
  expect(list(handle.reader)).toEqual(["b=1", "c=1", "d=1"]);
  expect(scans).not.toHaveBeenCalled();
});

it("readers use the large memtable after a recovery that overflowed a small one", () => {
  const crashed = setUp().fixture;
  const keys = Array.from({ length: 20 }, (_, n) => `k${10 + n}`);
  for (const key of keys) crashed.put(key, "1");
  crashed.state.commit();
  const { reader } = setUp({ ...defaultLimits, smallTableBytes: 1024, tableBytes: 8192 }, crashed);
  expect(list(reader)).toEqual(keys.map((key) => `${key}=1`));
});

describe("a batch", () => {
  it("that changes only keys stays uncommitted, and is read from memory without scanning the history", () => {
    const { fixture, reader, isCommitted } = setUp();
    fixture.put("a", "1");
    fixture.state.commit();
    fixture.put("b", "1");
    fixture.txn({ success: [op.put("c", "1"), op.del("a")] });
    const scans = vi.spyOn(RevisionTable.prototype, "between");
    onTestFinished(() => scans.mockRestore());
    expect([list(reader), list(reader, 3), isCommitted()]).toEqual([["b=1", "c=1"], ["a=1", "b=1"], false]);
    expect(scans).not.toHaveBeenCalled();
  });

  it.each<CommandBody>([
    { $case: "leaseGrant", value: { id: 7n, ttlSeconds: 60n } },
    { $case: "compact", value: { revision: 2n, physical: false } },
    { $case: "alarm", value: { action: 1, memberID: memberId, alarm: 1 } },
    { $case: "clusterVersionSet", value: { version: "3.7.0" } },
    { $case: "auth", value: { op: { $case: "roleAdd", value: { name: "reader" } } } },
  ])("with a $$case command is committed at once", (body) => {
    const { fixture, isCommitted } = setUp();
    fixture.applyBatch([{ $case: "put", value: put("a", "1") }, body, { $case: "put", value: put("b", "1") }]);
    expect(isCommitted()).toBe(true);
  });

  it("with the cluster's first time mark is committed at once, so that the peer handshake knows the creation time", () => {
    const { fixture, reader } = setUp();
    fixture.apply({ $case: "clusterVersionSet", value: { version: "3.9.0" } });
    fixture.apply({ $case: "timeMark", value: { seconds: 1_800_000_000n } });
    expect(reader.createdMs()).toBe(1_800_000_000_000);
  });

  it("with a membership change is committed at once", () => {
    const { fixture, reader } = setUp();
    const value = { id: 5n, peerUrls: ["http://b:1"], learner: true };
    fixture.change("addLearner", 5n, { $case: "memberAdd", value });
    expect(reader.members()).toHaveLength(2);
  });

  it("is committed by makeDurable, so that the log may be truncated", () => {
    const { fixture } = setUp();
    fixture.put("a", "1");
    expect(list(setUp(defaultLimits, fixture).reader)).toEqual([]);
    expect(fixture.state.makeDurable()).toBe(2);
    expect(list(setUp(defaultLimits, fixture).reader)).toEqual(["a=1"]);
  });

  it.each([
    ["the slot for uncommitted rows", { ...defaultLimits, pendingBytes: 1024 }],
    ["a memtable", { ...defaultLimits, tableBytes: 4096 }],
  ])("that overflows %s is committed at once, and later batches are deferred again", (_what, limits) => {
    const { fixture, reader, openReader, isCommitted } = setUp(limits);
    fixture.put("k100", "old");
    const slow = openReader(true).reader;
    const keys = Array.from({ length: 120 }, (_, n) => `k${100 + n}`);
    fixture.txn({ success: keys.map((key) => op.put(key, "new")) });
    expect([list(reader), isCommitted()]).toEqual([keys.map((key) => `${key}=new`), true]);
    fixture.del("k101");
    expect([list(reader).length, list(slow), isCommitted()]).toEqual([119, ["k100=old"], false]);
  });
});

it.each([
  ["memtable", (fixture: StateFixture) => fixture.merge()],
  ["slot for uncommitted rows", (fixture: StateFixture) => fixture.state.commit()],
])("writes continue while slow readers pin every %s, and each reader keeps its own state", (_what, release) => {
  const { fixture, reader, openReader, isCommitted } = setUp({ ...tinyLimits, changesMax: 1000 });
  const slow = Array.from({ length: 9 }, (_, round) => {
    release(fixture);
    fixture.put("a", `${round}`);
    expect(list(reader)).toEqual([`a=${round}`]);
    return { wasCommitted: isCommitted(), handle: openReader(true) };
  });
  expect([slow[0]?.wasCommitted, slow.at(-1)?.wasCommitted]).toEqual([false, true]);
  expect(slow.map(({ handle }) => list(handle.reader))).toEqual(slow.map((_, round) => [`a=${round}`]));
  for (const { handle } of slow) handle.invalidate("no auth");
  fixture.put("a", "deferred");
  expect([list(reader), isCommitted()]).toEqual([["a=deferred"], false]);
});

it("keys of 1 MB that differ only at their ends stay distinct, in memory, after a crash and in the index", () => {
  const { fixture, reader } = setUp();
  const prefix = Buffer.alloc(2 ** 20, 0xff);
  const keys = ["", "\0", "\0\0", "\x01", "\xff"].map((end) => Buffer.concat([prefix, Buffer.from(end, "latin1")]));
  const positions = (found: readonly Uint8Array[]): number[] =>
    found.map((key) => keys.findIndex((one) => one.equals(key)));
  const expectAll = (source: StateReader): void => {
    const found = [source.range(everything).kvs.map(({ key }) => key), source.leaseKeys(-1n)];
    expect(found.map(positions)).toEqual([0, 1].map(() => [0, 1, 2, 3, 4]));
  };
  fixture.grant(-1n);
  for (const key of keys.toReversed()) fixture.put("", "v", { key, lease: -1n });
  expectAll(reader);
  fixture.state.mergeStep(2);
  expectAll(setUp(defaultLimits, fixture).reader);
  fixture.merge();
  expectAll(reader);
});

it("chunks that end at their size limit skip no key, wherever the keys are stored", () => {
  const { fixture, reader } = setUp();
  const keys = Array.from({ length: 24 }, (_, n) => `k${10 + n}`);
  const write = (selected: readonly string[]): void => {
    for (const key of selected) fixture.put(key, "v".repeat(600_000));
  };
  write(keys.slice(0, 14));
  fixture.merge();
  write([...keys.slice(12), "k12"]);
  for (const revision of [0n, BigInt(fixture.reader.revision() - 1)]) {
    const cursor = new ChunkCursor(
      { ...everything, revision },
      { keys: 100, bytes: 2 ** 30, lastKey: undefined, revision: 0 },
    );
    const chunks: string[][] = [];
    while (!cursor.isDone) {
      const chunk = reader.rangeChunk(cursor.nextRequest());
      chunks.push(chunk.pairs.map((pair) => text(decodeKey(pair))));
      cursor.advance(chunk);
    }
    expect([chunks.flat(), chunks.map(({ length }) => length)]).toEqual([keys, [7, 7, 7, 3]]);
  }
});

it("revisions whose change ids exceed 2^53 are exact, in memory, after a crash and in the index", () => {
  const old = new StateFixture();
  onTestFinished(() => old.close());
  old.state.close();
  const base = 2 ** 42;
  restoreState({ dir: old.dir, file: "state-1.db", clusterId, members: [], bumpRevision: BigInt(base - 1) });
  const { fixture, reader } = setUp(defaultLimits, old);
  const writeAll = (value: string) => fixture.txn({ success: ["a", "b", "c", "d"].map((key) => op.put(key, value)) });
  const expectAll = (source: StateReader): void => {
    expect([list(source, base + 1), list(source)]).toEqual([
      ["a=1", "b=1", "c=1", "d=1"],
      ["a=2", "c=2", "d=2"],
    ]);
    const [deletion] = source.changesSince(base + 3, 1)[0]?.changes ?? [];
    expect(deletion?.previous()).toMatchObject({ createRevision: BigInt(base + 1), modRevision: BigInt(base + 2) });
  };
  writeAll("1");
  fixture.merge();
  writeAll("2");
  fixture.del("b");
  expectAll(reader);
  fixture.state.mergeStep(1);
  expectAll(setUp(defaultLimits, fixture).reader);
  expect(checkStateFile(join(fixture.dir, "state-1.db"))).toMatchObject({ kind: "intact" });
  fixture.merge();
  expectAll(reader);
});
