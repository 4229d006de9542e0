/** Commands whose cost grows with the data: their memory is bounded, and their effect does not depend on who builds a response. */
import { afterEach, describe, expect, it, vi } from "vitest";
import {
  Compare_CompareResult,
  Compare_CompareTarget,
  type RangeRequest,
  type RequestOp,
} from "../../../../proto/gen/etcd/rpc.js";
import { status } from "../../../../proto/status.js";
import { serverCaller } from "../../../../src/server/state/auth/auth-types.js";
import type { StateOptions } from "../../../../src/server/state/file/open-state.js";
import { StateStore } from "../../../../src/server/state/file/state-file-connection.js";
import { privateRecentMemory } from "../../../../src/server/state/index/memory.js";
import { Scanner } from "../../../../src/server/state/kv/range-scan.js";
import { RevisionTable } from "../../../../src/server/state/kv/revision-table.js";
import { mayBeExpensive } from "../../../../src/server/state/kv/txn-cost.js";
import { assertScansFit, hasManyScans } from "../../../../src/server/state/kv/txn-scans.js";
import type { Applied } from "../../../../src/server/state/types.js";
import { fc } from "../../../support/fast-check.js";
import { command } from "../command-arbitraries.js";
import {
  bytes,
  compare,
  del,
  failure,
  memberId,
  op,
  put,
  StateFixture,
  text,
  tinyLimits,
  txn,
} from "../state-fixture.js";

const fixtures: StateFixture[] = [];
afterEach(() => {
  vi.restoreAllMocks();
  for (const fixture of fixtures.splice(0)) fixture.close();
});

function open(options: Partial<StateOptions> = {}): StateFixture {
  const fixture = new StateFixture(options);
  fixtures.push(fixture);
  return fixture;
}

const waiting = (bytesMax: number) => ({ responder: { origin: memberId, boot: 1, bytesMax } });
const keyAt = (n: number): string => `k/${String(n).padStart(4, "0")}`;
const numbers = (count: number): number[] => Array.from({ length: count }, (_, n) => n);
const changedKeys = ({ changes }: Applied): string[] => Array.from(changes?.changes ?? [], ({ kv }) => text(kv.key));

const differs = (value: string, end = "k0") =>
  compare("k/", {
    rangeEnd: bytes(end),
    target: Compare_CompareTarget.VALUE,
    result: Compare_CompareResult.NOT_EQUAL,
    targetUnion: { $case: "value", value: bytes(value) },
  });

function fill(fixture: StateFixture, count: number, valueBytes = 1): void {
  fixture.txn({ success: numbers(count).map((n) => op.put(keyAt(n), "v".repeat(valueBytes))) });
}

/** Returns a function that counts the values that have been loaded since this call. */
function countLoads(): () => number {
  const spy = vi.spyOn(RevisionTable.prototype, "assertChecksum");
  return () => spy.mock.calls.length;
}

describe("a member whose client does not wait", () => {
  it.each([
    ["another member", { origin: 1n, boot: 1, bytesMax: 2 ** 30 }],
    ["a restarted member", { origin: memberId, boot: 2, bytesMax: 2 ** 30 }],
    ["a replay", "none"],
  ] as const)("loads no value for a response: %s", (_, responder) => {
    const fixture = open({ responder });
    fill(fixture, 10);
    const loads = countLoads();
    const previous = { prevKv: true };
    const applied = fixture.applyBatch([
      { $case: "put", value: put(keyAt(0), "1", previous) },
      {
        $case: "txn",
        value: txn({ success: [op.txn({ success: [op.range("k/", "k0")] }), op.put(keyAt(1), "2", previous)] }),
      },
      { $case: "deleteRange", value: del("k/", "k0", true) },
    ]);
    expect(loads()).toBe(0);
    expect(applied.map(({ result }) => result.kind === "ok" && result.response)).toEqual([
      { kind: "put", previous: undefined },
      { kind: "txn", response: { header: undefined, succeeded: true, responses: [] } },
      { kind: "deleteRange", deleted: 10, previous: [] },
    ]);
  });

  it("still fails a transaction with a range at a compacted or future revision", () => {
    const fixture = open({ responder: "none" });
    for (const value of "abc") fixture.put("a", value);
    fixture.compact(4);
    const readAt = (revision: bigint) =>
      failure(fixture.txn({ success: [op.put("b", "1"), op.txn({ success: [op.range("a", "b", { revision })] })] }));
    expect([readAt(2n), readAt(5n)]).toEqual([status.Compacted.message, status.FutureRev.message]);
    expect(fixture.reader.revision()).toBe(4);
  });

  it("reaches the same state and errors as members with any response limit, for random commands", () => {
    const [full, none, limited] = [open(), open({ responder: "none" }), open(waiting(200))];
    let exceeded = 0;
    for (const body of fc.sample(command, { seed: 7, numRuns: 600 })) {
      const expected = full.apply(body);
      const [skipped, bounded] = [none.apply(body), limited.apply(body)];
      expect(failure(skipped)).toBe(failure(expected));
      for (const one of [skipped, bounded]) expect(changedKeys(one)).toEqual(changedKeys(expected));
      if (bounded.result.kind === "failed" && expected.result.kind === "ok") {
        const error = expected.changes === undefined ? status.ResponseTooLarge : status.AppliedWithoutResponse;
        expect(bounded.result.status).toEqual(error);
        exceeded += 1;
      } else expect(bounded.result).toEqual(expected.result);
    }
    expect(exceeded).toBeGreaterThan(0);
    for (const one of [none, limited]) expect(one.reader.hashAll()).toBe(full.reader.hashAll());
  });
});

describe.each(["merged", "recent", "overwritten"])("the response limit, with %s keys,", (index) => {
  const requests: Readonly<Record<string, Partial<RangeRequest>>> = {
    ascending: {},
    descending: { sortOrder: 2 },
    "sorted by revision": { sortOrder: 2, sortTarget: 3 },
    "sorted by value": { sortOrder: 1, sortTarget: 4, limit: 1n },
    filtered: { minModRevision: 1n },
    historical: { revision: 2n },
  };

  it.each(Object.entries(requests))("stops a range early and applies the write: %s", (_, more) => {
    const fixture = open(waiting(600_000));
    fill(fixture, 60, 100_000);
    if (index !== "recent") fixture.merge();
    if (index === "overwritten") fixture.put(keyAt(1), "w");
    const loads = countLoads();
    const applied = fixture.txn({ success: [op.put("a", "1"), ...numbers(20).map(() => op.range("k/", "k0", more))] });
    expect(loads()).toBeLessThan(12);
    expect(failure(applied)).toBe(status.AppliedWithoutResponse.message);
    expect(changedKeys(applied)).toEqual(["a"]);
    expect(failure(fixture.txn({ success: [op.put("a", "2"), op.range("k/", keyAt(5), more)] }))).toBeUndefined();
  });
});

describe.each([
  ["large", undefined],
  ["tiny", tinyLimits],
])("with %s memtables,", (_, limits) => {
  /** Every third key is attached to lease 7. Some of them are merged, some are recent, and some were recently detached. */
  function manyKeys(): { fixture: StateFixture; attached: string[] } {
    const fixture = open({ recent: privateRecentMemory(limits) });
    fixture.grant(7n);
    const write = (step: number, lease: (n: number) => boolean): void => {
      const chosen = numbers(1500).filter((n) => n % step === 0);
      fixture.txn({ success: chosen.map((n) => op.put(keyAt(n), "v", { lease: lease(n) ? 7n : 0n })) });
    };
    write(1, (n) => (n % 2 === 1 ? n % 3 === 0 : n % 4 === 0));
    fixture.merge();
    write(2, (n) => n % 3 === 0);
    return { fixture, attached: numbers(500).map((n) => keyAt(3 * n)) };
  }

  it("a compare and a delete read their range in pages", () => {
    const { fixture } = manyKeys();
    fixture.put(keyAt(1499), "last");
    const scans = [vi.spyOn(Scanner.prototype, "latest"), vi.spyOn(Scanner.prototype, "latestKeys")];
    const pages = vi.spyOn(Scanner.prototype, "latestRows");
    const allEqualUpTo = (end: string) => {
      const targetUnion = { $case: "value", value: bytes("v") } as const;
      const [target, result] = [Compare_CompareTarget.VALUE, Compare_CompareResult.EQUAL];
      return fixture.txn({ compare: [compare("k/", { rangeEnd: bytes(end), target, result, targetUnion })] }).result;
    };
    expect(allEqualUpTo(keyAt(1499))).toMatchObject({ response: { response: { succeeded: true } } });
    expect(allEqualUpTo("k0")).toMatchObject({ response: { response: { succeeded: false } } });
    const deleted = fixture.apply({ $case: "deleteRange", value: del("k/", "k0", true) });
    expect(changedKeys(deleted)).toEqual(numbers(1500).map(keyAt));
    expect(deleted.result).toMatchObject({ response: { deleted: 1500, previous: { length: 1500 } } });
    const pageSizes = scans.flatMap(({ mock }) => mock.calls.map(([{ rowsMax }]) => rowsMax));
    expect(pageSizes.filter((rowsMax) => rowsMax < 0 || rowsMax > 256)).toEqual([]);
    expect(Math.max(...pages.mock.calls.map(([, rowsMax]) => rowsMax))).toBe(256);
  });

  it("a revocation deletes the keys of many pages in byte order", () => {
    const { fixture, attached } = manyKeys();
    expect(fixture.reader.leaseKeys(7n).map(text)).toEqual(attached);
    expect(changedKeys(fixture.apply({ $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } }))).toEqual(attached);
    expect(fixture.list("k/", "k0")).toHaveLength(1000);
  });
});

const ranges = (count: number) => ({
  compare: [compare("k/", { rangeEnd: bytes("k0") })],
  failure: [op.txn({ success: numbers(count - 1).map(() => op.del("k/", "k0")) })],
});
const values = (count: number) => ({
  compare: numbers(count).map(() => compare(keyAt(1), { target: Compare_CompareTarget.VALUE })),
});

const repeated = (count: number, operation: RequestOp) => ({
  success: [op.txn({ success: numbers(count).map(() => operation) })],
});
const reads = (count: number, revision = 0n) =>
  repeated(count, op.range("k/", "k0", { minModRevision: 99n, revision }));
const gets = (count: number) => repeated(count, op.range(keyAt(1)));
const pastGets = (count: number, revision: bigint) => repeated(count, op.range("hot", "", { revision }));
const rewrites = (count: number) => repeated(count, op.put(keyAt(1), "", { ignoreValue: true }));
const valueRanges = (count: number) => ({
  compare: numbers(count).map(() => compare("k/", { rangeEnd: bytes("k0"), target: Compare_CompareTarget.VALUE })),
});
const isMeasured = (request: Parameters<typeof txn>[0]) => hasManyScans(txn(request));

it("measures a transaction only if it has many scans or rewrites", () => {
  expect([ranges(4), values(128), reads(4), rewrites(16)].map(isMeasured)).not.toContain(true);
  expect([ranges(5), values(129), reads(5), rewrites(17), valueRanges(1)].map(isMeasured)).not.toContain(false);
});

it("estimates the cost of every kind of scan and rewrite", () => {
  const fixture = open();
  fill(fixture, 10, 1_000_000);
  const cost = (request: Parameters<typeof txn>[0]) =>
    mayBeExpensive(txn(request), false) ? fixture.reader.measureWrite(txn(request)) : 0;
  expect([values(4), gets(4)].map(cost)).toEqual([0, 0]);
  expect(cost(ranges(4))).toBeLessThan(0.001);
  const pages = [2n, 2n ** 62n].map((limit) => repeated(1, op.range("k/", "k0", { limit })));
  expect([rewrites(1), ...pages].map((request) => cost(request).toFixed(2))).toEqual(["0.18", "0.02", "0.11"]);
  for (const request of [values(10), gets(10), valueRanges(1), reads(1), ranges(550)])
    expect(cost(request)).toBeCloseTo(0.11, 2);
  expect([rewrites(6), values(100), ranges(6000)].map(cost)).toEqual([1, 1, 1]);
  for (const request of [rewrites(34), values(540)])
    expect(() => cost(request)).toThrow(status.TxnScansTooMuch.message);
});

it("estimates a read of an old revision by the old value", () => {
  const fixture = open();
  fixture.apply({ $case: "put", value: put("hot", "v".repeat(1_000_000)) });
  fixture.apply({ $case: "deleteRange", value: del("hot") });
  const costs = () => [2n, 3n].map((at) => fixture.reader.measureWrite(txn(pastGets(10, at))).toFixed(2));
  expect(costs()).toEqual(["0.13", "0.02"]);
  fixture.merge();
  expect(costs()).toEqual(["0.13", "0.02"]);
});

it("counts the later changes that a read of an old revision steps over", () => {
  const fixture = open();
  for (const n of numbers(1001)) fixture.apply({ $case: "put", value: put("hot", `${n}`) });
  fixture.merge();
  const { reader } = fixture;
  expect([
    mayBeExpensive(txn(pastGets(1, 2n)), false),
    isMeasured(pastGets(4, 2n)),
    isMeasured(pastGets(5, 2n)),
  ]).toEqual([true, false, true]);
  const costs = [2n, 502n, 1002n, 2n ** 63n - 1n].map((revision) => reader.measureWrite(txn(pastGets(10, revision))));
  expect(costs.map((cost) => cost.toFixed(2))).toEqual(["0.12", "0.07", "0.02", "0.00"]);
  expect(() => reader.measureWrite(txn(pastGets(601, 2n)), serverCaller)).toThrow(status.TxnScansTooMuch.message);
});

it("refuses a transaction that scans or rewrites too much", () => {
  const fixture = open();
  fill(fixture, 10, 1000);
  fixture.merge();
  const store = new StateStore({ dir: fixture.dir, file: fixture.state.file, mode: "secondary" });
  const limits = { keysMax: 50, valueBytesMax: 200_000, rewrittenBytesMax: 20_000 };
  const check =
    (request: Parameters<typeof txn>[0], keysMax = limits.keysMax) =>
    () =>
      store.readSnapshot(() => assertScansFit(store, txn(request), { ...limits, keysMax }));
  for (const request of [ranges(6), values(190), valueRanges(2), reads(20), reads(5, 11n), rewrites(19)])
    expect(check(request)).not.toThrow();
  for (const request of [ranges(7), values(200), valueRanges(3), reads(21), reads(6, 11n), rewrites(20)])
    expect(check(request)).toThrow(status.TxnScansTooMuch.message);
  const disjoint = { success: numbers(9).map((n) => op.del(keyAt(n), keyAt(n + 1))) };
  expect(check(disjoint, 0)).not.toThrow();
  store.close();
});

it("omits the changes that would take a batch over its memory limit", () => {
  const fixture = open();
  fill(fixture, 20, 1_000_000);
  const rewrite = txn({ success: numbers(20).map((n) => op.put(keyAt(n), "", { ignoreValue: true })) });
  const applied = fixture.applyBatch([
    { $case: "txn", value: rewrite },
    { $case: "txn", value: rewrite },
    { $case: "put", value: put("a", "1") },
  ]);
  expect(
    applied.map((entry) => [entry.changes?.counts.puts, changedKeys(entry).length, entry.changes?.isOmitted]),
  ).toEqual([
    [20, 20, undefined],
    [20, 0, true],
    [1, 1, undefined],
  ]);
});

it("the compares of one range share a scan, which reaches the last of many large values", () => {
  const fixture = open();
  fill(fixture, 40, 200_000);
  fixture.put(keyAt(40), "last");
  const loads = countLoads();
  expect(fixture.txn({ compare: ["a", "b", "c", "d"].map((value) => differs(value)) }).result).toMatchObject({
    response: { response: { succeeded: true } },
  });
  expect(loads()).toBeLessThan(82);
  for (const [end, succeeded] of [
    ["k0", false],
    [keyAt(40), true],
  ] as const)
    expect(fixture.txn({ compare: [differs("a"), differs("last", end)] }).result).toMatchObject({
      response: { response: { succeeded } },
    });
});
