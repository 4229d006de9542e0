/** Range scans over many unmerged keys: their results, the work that they do, and when they ask for a merge. */
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, describe, expect, it, onTestFinished, vi } from "vitest";
import type { RangeRequest, RequestOp } from "../../../../proto/gen/etcd/rpc.js";
import { crc32 } from "../../../../src/server/sqlite/checksum.js";
import { openStateReader } from "../../../../src/server/state/file/open-reader.js";
import { defaultLimits, sharedRecentMemory } from "../../../../src/server/state/index/memory.js";
import { Memtable } from "../../../../src/server/state/index/memtable.js";
import { RevisionTable, revisionId } from "../../../../src/server/state/kv/revision-table.js";
import type { StateReader } from "../../../../src/server/state/types.js";
import { fc } from "../../../support/fast-check.js";
import { op, range, StateFixture, text, toEnd } from "../state-fixture.js";

afterEach(() => vi.restoreAllMocks());

const keyAt = (n: number): string => `k${10_000 + n}`;

function setUp(changesMax = defaultLimits.changesMax) {
  const recent = sharedRecentMemory({ ...defaultLimits, changesMax });
  const fixture = new StateFixture({ recent, groupCommit: true });
  const handle = openStateReader({ dir: fixture.dir, file: fixture.state.file, recent });
  /** Changes every `step`th key in [from, to) in one revision. */
  const change = ([from, to, step = 1]: [number, number, number?], operation: (key: string) => RequestOp): void => {
    const keys = Array.from({ length: Math.ceil((to - from) / step) }, (_, n) => keyAt(from + n * step));
    fixture.txn({ success: keys.map(operation) });
  };
  const close = (): void => {
    handle.close();
    fixture.close();
  };
  return { fixture, reader: handle.reader, change, close, [Symbol.dispose]: close };
}

function open(changesMax?: number) {
  const parts = setUp(changesMax);
  onTestFinished(parts.close);
  return parts;
}

const putSmall = (key: string): RequestOp => op.put(key, "1");
const remove = (key: string): RequestOp => op.del(key);

function results(reader: StateReader, request: RangeRequest) {
  const { kvs, count, more } = reader.range(request);
  const chunk = reader.rangeChunk(request);
  return {
    count,
    range: [more, kvs.map(({ key, modRevision, value }) => `${text(key)}@${modRevision}=${text(value)}`).join()],
    chunk: [chunk.more, chunk.pairs.map((pair) => crc32(pair)).join()],
  };
}

describe("a scan of unmerged keys", () => {
  const position = fc.nat({ max: 900 });
  const run = fc.record({
    from: position,
    length: fc.integer({ min: 1, max: 700 }),
    step: fc.constantFrom(1, 1, 2, 7),
    deletes: fc.boolean(),
    merged: fc.constantFrom(0, 0, 100, 10_000),
  });
  const scan = fc.record({
    from: position,
    length: fc.option(position),
    limit: fc.constantFrom(0n, 1n, 2n, 63n, 64n, 200n, 600n),
    sortOrder: fc.constantFrom(0, 2),
    sortTarget: fc.constantFrom(0, 0, 3),
    keysOnly: fc.boolean(),
    back: fc.nat({ max: 3 }),
    minModRevision: fc.constantFrom(0n, 0n, 4n),
  });

  it("has the same result as after a merge", () => {
    let longScans = 0;
    fc.assert(
      fc.property(
        fc.array(run, { minLength: 6, maxLength: 6 }),
        fc.array(scan, { minLength: 40, maxLength: 40 }),
        (runs, scans) => {
          using parts = setUp();
          const { fixture, reader, change } = parts;
          change([0, 1200, 2], putSmall);
          for (const [at, { from, length, step, deletes, merged }] of runs.entries()) {
            change([from, from + length, step], deletes ? remove : (key) => op.put(key, String(at)));
            if (merged > 0 && at < 4) fixture.state.mergeStep(merged);
          }
          const requests = scans.map(({ from, length, back, ...rest }) => {
            const revision = BigInt(Math.max(fixture.reader.revision() - back, 1));
            return range(keyAt(from), length === null ? toEnd : keyAt(from + length), { ...rest, revision });
          });
          const unmerged = requests.map((request) => results(reader, request));
          longScans += unmerged.filter(({ count }) => count > 200).length;
          fixture.merge();
          expect(unmerged).toEqual(requests.map((request) => results(reader, request)));
        },
      ),
      { numRuns: 20, unbiased: true, endOnFailure: true },
    );
    expect(longScans).toBeGreaterThan(200);
  });

  it.each([63, 64, 65, 100])("ends a chunk at its size limit, which key %i reaches", (keys) => {
    const { fixture, reader, change } = open();
    change([0, keys - 4], putSmall);
    change([keys - 4, keys], (key) => op.put(key, "x".repeat(2 ** 20)));
    const chunk = () => reader.rangeChunk(range("k", toEnd, { limit: 200n }));
    expect(chunk()).toMatchObject({ pairs: { length: keys }, more: false });
    change([keys, 300], putSmall);
    expect(chunk()).toMatchObject({ pairs: { length: keys }, more: true });
    fixture.merge();
    expect(chunk()).toMatchObject({ pairs: { length: keys }, more: true });
  });

  it.each([40, 40_000])("returns committed and uncommitted overwrites among %i keys", (keys) => {
    const { fixture, reader, change } = open();
    for (let from = 0; from < keys; from += keys / 40) change([from, from + keys / 40], putSmall);
    fixture.merge();
    change([0, keys, 3], (key) => op.put(key, "committed"));
    fixture.state.commit();
    change([0, keys, 13], (key) => op.put(key, "uncommitted"));
    const values = Array.from({ length: keys }, (_, n) =>
      n % 13 === 0 ? "uncommitted" : n % 3 === 0 ? "committed" : "1",
    );
    const read = (sortOrder: RangeRequest["sortOrder"]) =>
      reader.range(range("k", toEnd, { sortOrder })).kvs.map(({ value }) => text(value));
    expect(read(0)).toEqual(values);
    expect(read(2)).toEqual(values.toReversed());
  });

  it("ends a chunk at its size limit if an uncommitted overwrite reaches it", () => {
    const { fixture, reader, change } = open();
    change([0, 20], putSmall);
    fixture.merge();
    change([5, 15], (key) => op.put(key, "x".repeat(2 ** 20)));
    expect(reader.rangeChunk(range("k", toEnd, { limit: 20n }))).toMatchObject({ pairs: { length: 9 }, more: true });
  });

  it("names a missing change among uncommitted ones", () => {
    const { fixture, reader, change } = open();
    change([0, 20], putSmall);
    fixture.merge();
    const database = new BetterSqlite3(join(fixture.dir, fixture.state.file));
    database.exec("DELETE FROM rev WHERE id = (SELECT min(id) FROM cur)");
    database.close();
    change([1, 20], putSmall);
    expect(() => reader.rangeChunk(range("k", toEnd, { limit: 20n }))).toThrow(/change \d+ is missing/);
  });

  it.each([false, true])("does not visit the deleted keys after its result (keys only: %s)", (keysOnly) => {
    const { fixture, reader, change } = open();
    change([0, 2000], putSmall);
    fixture.merge();
    change([1, 2000, 2], remove);
    const visits = vi.spyOn(Memtable.prototype, "isDead");
    expect(reader.rangeChunk(range("k", toEnd, { limit: 5n, keysOnly })).pairs).toHaveLength(5);
    // One window, of the smallest size.
    expect(visits).toHaveBeenCalledTimes(64);
  });

  it("loads few values after its result if new and stored keys alternate", () => {
    const { fixture, reader, change } = open();
    change([0, 4000, 2], putSmall);
    fixture.merge();
    change([1, 4000, 2], putSmall);
    fixture.state.commit();
    const loads = vi.spyOn(RevisionTable.prototype, "assertChecksum");
    expect(reader.rangeChunk(range("k", toEnd, { limit: 1000n })).pairs).toHaveLength(1000);
    expect(loads.mock.calls.length).toBeLessThan(1300);
  });
});

/** Returns the number of counts after which the load is high, or 0 if it stays low. */
function countsUntilHigh(reader: StateReader, keys: number): number {
  for (let counts = 1; counts <= 200; counts++) {
    reader.range(range(keyAt(0), keyAt(keys), { countOnly: true }));
    if (reader.isScanLoadHigh()) return counts;
  }
  return 0;
}

describe("the scan load", () => {
  it("is high on every connection once scans have visited each unmerged key about eight times, until the merge is complete", () => {
    const { fixture, reader, change } = open(2000);
    change([0, 400], putSmall);
    expect([countsUntilHigh(reader, 200), fixture.reader.isScanLoadHigh()]).toEqual([18, true]);
    fixture.state.mergeStep(300);
    change([500, 510], putSmall);
    expect(reader.isScanLoadHigh()).toBe(true);
    fixture.state.mergeStep(300);
    expect(reader.isScanLoadHigh()).toBe(false);
  });

  it("needs a minimum of visits, however few keys are unmerged", () => {
    const { reader, change } = open(2000);
    change([0, 10], putSmall);
    expect(countsUntilHigh(reader, 10)).toBe(111);
  });

  it.each([
    [11, false],
    [5, true],
  ])("with every %ith scanned key unmerged, becomes high: %s", (step, isHigh) => {
    const { fixture, reader, change } = open(2000);
    change([0, 1100], putSmall);
    fixture.merge();
    change([0, 1100, step], putSmall);
    expect(countsUntilHigh(reader, 1100) > 0).toBe(isHigh);
  });

  it("stays low under gets, and under scans of merged keys", () => {
    const { fixture, reader, change } = open(100);
    change([0, 50], putSmall);
    fixture.merge();
    change([50, 55], putSmall);
    for (let n = 0; n < 200; n++) reader.range(range(keyAt(50)));
    expect(countsUntilHigh(reader, 50)).toBe(0);
  });
});

it("a change id is exact above 2^53", () => {
  for (const revision of [1, 2 ** 33 - 1, 2 ** 33, 2 ** 42 + 1]) {
    expect(revisionId(revision, 3)).toBe((BigInt(revision) << 20n) + 3n);
  }
});
