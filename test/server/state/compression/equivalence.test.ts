/** Neither clients nor the hashes that compare members depend on which values a member stores compressed. */
import { describe, expect, it } from "vitest";
import { WireError } from "../../../../proto/status.js";
import { sharedRecentMemory } from "../../../../src/server/state/index/memory.js";
import { plainPair } from "../../../../src/server/state/kv/key-value-codec.js";
import type { Applied, Change, CommandBody } from "../../../../src/server/state/types.js";
import { compressible } from "../../../support/compressible.js";
import { fc } from "../../../support/fast-check.js";
import { command, rangeRequest, readOnlyTxn } from "../command-arbitraries.js";
import { op, put, range, tinyLimits, toEnd } from "../state-fixture.js";
import { CompressingFixture, openCompressing, versions, withLargeValues } from "./compressing-fixture.js";

/** Also shows a `compressed` field that has leaked into a response. */
function describeValue(value: unknown): string {
  return JSON.stringify(value, function (this: Record<string, unknown>, key, converted: unknown) {
    const original = this[key];
    if (original instanceof Uint8Array) return Buffer.from(original).toString("latin1");
    return typeof converted === "bigint" ? converted.toString() : converted;
  });
}

function outcome(read: () => unknown): string {
  try {
    return describeValue(read());
  } catch (error) {
    if (error instanceof WireError) return error.message;
    throw error;
  }
}

function events(changes: Iterable<Change>): unknown[] {
  return [...changes].map((change) => [change.kind, change.kv, change.sizeBytes, change.previous()]);
}

function describeApplied({ result, changes }: Applied): string {
  return describeValue([result, changes && { ...changes.counts, savedBytes: 0 }, events(changes?.changes ?? [])]);
}

const upkeep = {
  nothing: () => undefined,
  merge: (fixture: CompressingFixture) => fixture.merge(),
  sweep: (fixture: CompressingFixture) => fixture.state.compactStep(2),
  defragment: (fixture: CompressingFixture) => fixture.defragment(),
};
const upkeepName = fc.oneof(
  { weight: 4, arbitrary: fc.constant("nothing" as const) },
  { weight: 1, arbitrary: fc.constantFrom("merge", "sweep", "sweep", "defragment" as const) },
);
const step = fc.record({
  body: command.map(withLargeValues),
  ranges: fc.array(rangeRequest, { minLength: 2, maxLength: 2 }),
  txn: readOnlyTxn.map(withLargeValues),
  bytesMax: fc.integer({ min: 1, max: 3000 }),
  work: upkeepName,
});

it("a store of compressed values responds like a store of plain values", () => {
  let savedBytes = 0;
  const steps = fc.array(step, { minLength: 40, maxLength: 60 });
  const property = fc.property(steps, fc.boolean(), (script, isTiny) => {
    const open = () =>
      new CompressingFixture({ groupCommit: true, ...(isTiny && { recent: sharedRecentMemory(tinyLimits) }) });
    const [plain, compressing] = [open(), open()];
    const expectSame = (read: (fixture: CompressingFixture) => unknown): void =>
      expect(outcome(() => read(compressing))).toBe(outcome(() => read(plain)));
    try {
      plain.compresses = false;
      // Without a cluster version, a defragmentation leaves the plain store's values as they are.
      compressing.setVersion(versions.compressing);
      plain.ok({ $case: "leaseCheckpoint", value: { leases: [], onlyInTerm: 0n } });
      for (const { body, ranges, txn, bytesMax, work } of script) {
        expect(describeApplied(compressing.apply(body))).toBe(describeApplied(plain.apply(body)));
        for (const fixture of [plain, compressing]) upkeep[work](fixture);
        for (const request of ranges) {
          expectSame(({ reader }) => reader.range(request));
          const inKeyOrder = range("", request.rangeEnd, {
            key: request.key,
            revision: request.revision,
            keysOnly: request.keysOnly,
          });
          expectSame(({ reader }) => {
            const chunk = reader.rangeChunk(inKeyOrder, undefined, bytesMax);
            return [chunk.more, chunk.revision, chunk.pairs.map((pair) => plainPair(pair))];
          });
        }
        expectSame(({ reader }) => reader.range(range("\0", toEnd, { sortTarget: 4, sortOrder: 2, limit: 3n })));
        expectSame(({ reader }) => reader.readTxn(txn));
        expectSame(({ reader }) => {
          const from = Math.max(reader.compactRevision() + 1, reader.revision() - 5, 1);
          return reader.changesSince(from, 100, bytesMax).map(({ changes }) => events(changes));
        });
        expectSame(({ reader }) => reader.hashKv(0));
      }
      expect(plain.verifiedSavings()).toBe(0);
      savedBytes += compressing.verifiedSavings();
      compressing.expectConsistent();
    } finally {
      plain.close();
      compressing.close();
    }
  });
  fc.assert(property, { numRuns: 20 });
  expect(savedBytes).toBeGreaterThan(0);
});

describe("the rolling hash", () => {
  const reuse: readonly CommandBody[] = [
    { $case: "put", value: put("a", "", { ignoreValue: true }) },
    {
      $case: "txn",
      value: { compare: [], success: [op.put("b", "", { ignoreValue: true, prevKv: true })], failure: [] },
    },
    { $case: "put", value: put("a", compressible("new")) },
  ];

  it("is the same on a member that has compressed its old values, also after ignore_value", () => {
    const members = [openCompressing({ markIntervalEntries: 1 }), openCompressing({ markIntervalEntries: 1 })] as const;
    const [converted, untouched] = members;
    for (const member of members) {
      member.compresses = false;
      member.setVersion(versions.compressing);
      for (const key of ["a", "b"]) member.put(key, compressible(key));
    }
    converted.defragment();
    expect([converted.verifiedSavings() > 0, untouched.verifiedSavings() > 0]).toEqual([true, false]);
    for (const member of members) for (const body of reuse) member.ok(body);
    expect(converted.reader.stateMarks()).toEqual(untouched.reader.stateMarks());
    expect(new Set(converted.reader.stateMarks().map(({ hash }) => hash)).size).toBeGreaterThan(5);
    expect(converted.reader.hashAll()).toBe(untouched.reader.hashAll());
    for (const member of members) expect(member.list("b")).toEqual([`b=${compressible("b")}`]);
  });
});

function fill(fixture: CompressingFixture, round: number): void {
  for (let key = 0; key < 10; key++) fixture.put(`k${key}`, key % 3 === 0 ? "small" : compressible(round * 10 + key));
}

describe("the count of saved bytes", () => {
  it("follows each step of a compaction, down to 0", () => {
    const fixture = openCompressing();
    for (const round of [1, 2, 3]) fill(fixture, round);
    fixture.del("\0", toEnd);
    fixture.compact(fixture.put("last", "small"));
    fixture.merge();
    const counts = new Set([fixture.verifiedSavings()]);
    while (fixture.state.compactStep(3)) counts.add(fixture.verifiedSavings());
    expect(counts.size).toBeGreaterThan(5);
    expect(fixture.verifiedSavings()).toBe(0);
  });

  it("follows a defragmentation, which compresses the plain values", () => {
    const fixture = openCompressing();
    fixture.setVersion(versions.compressing);
    for (const round of [1, 2]) {
      fixture.compresses = round === 2;
      fill(fixture, round);
    }
    const [before, { hash }] = [fixture.verifiedSavings(), fixture.reader.hashKv(0)];
    fixture.defragment();
    expect(fixture.verifiedSavings()).toBeGreaterThan(1.5 * before);
    expect(fixture.reader.hashKv(0).hash).toBe(hash);
  });

  it("excludes the batches that a crash loses", () => {
    const fixture = openCompressing({ groupCommit: true });
    fill(fixture, 1);
    const committed = fixture.verifiedSavings();
    fill(fixture, 2);
    const restarted = openCompressing({}, fixture);
    expect(restarted.verifiedSavings()).toBe(committed);
    fill(restarted, 2);
    expect(restarted.verifiedSavings()).toBe(fixture.verifiedSavings());
  });
});
