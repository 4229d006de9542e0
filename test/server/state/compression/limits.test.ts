/** Limits on memory and work count the original size of values. A mebibyte of zeros is stored in a few kilobytes. */
import { describe, expect, it, vi } from "vitest";
import { Compare_CompareTarget, PutRequest } from "../../../../proto/gen/etcd/rpc.js";
import { status } from "../../../../proto/status.js";
import { serverCaller } from "../../../../src/server/state/auth/auth-types.js";
import type { StateOptions } from "../../../../src/server/state/file/open-state.js";
import { plainPair } from "../../../../src/server/state/kv/key-value-codec.js";
import { Scanner } from "../../../../src/server/state/kv/range-scan.js";
import type { CommandBody } from "../../../../src/server/state/types.js";
import { encodeRead } from "../../../../src/server/workers/encoded-responses.js";
import { bytes, compare, del, failure, memberId, op, range, txn } from "../state-fixture.js";
import { type CompressingFixture, openCompressing } from "./compressing-fixture.js";

const mebibyte = 2 ** 20;
const keyCount = 12;
/** The third value exceeds this size. */
const bytesMax = 2.5 * mebibyte;

function putZeros(key: number, length = mebibyte): CommandBody {
  return { $case: "put", value: PutRequest.fromPartial({ key: bytes(`k${10 + key}`), value: Buffer.alloc(length) }) };
}

const read = (end: string, revision = 0n) => txn({ success: [op.range("k", end, { revision })] });

describe.each<[string, (fixture: CompressingFixture) => void]>([
  ["uncommitted", () => undefined],
  ["committed", (fixture) => fixture.state.commit()],
  ["merged", (fixture) => fixture.merge()],
])("with %s zeros", (_, settle) => {
  function filled(options: Partial<StateOptions> = {}): CompressingFixture {
    const fixture = openCompressing({ groupCommit: true, ...options });
    for (let key = 0; key < keyCount; key++) fixture.ok(putZeros(key));
    fixture.put("later", "small");
    settle(fixture);
    return fixture;
  }

  it("a range chunk ends at its size limit, at the latest and at a past revision", () => {
    const { reader } = filled();
    const scans = [vi.spyOn(Scanner.prototype, "latest"), vi.spyOn(Scanner.prototype, "past")] as const;
    for (const revision of [0n, BigInt(keyCount + 1)]) {
      const { pairs, more } = reader.rangeChunk(range("k", "l", { revision }), undefined, bytesMax);
      expect([pairs.map((pair) => plainPair(pair).length > mebibyte), more]).toEqual([[true, true, true], true]);
    }
    for (const scan of scans) {
      expect(scan.mock.results.map(({ value }) => (value as unknown[]).length)).toEqual([4]);
      scan.mockRestore();
    }
  });

  it("a sorted or filtered range stays compressed until it is sent", () => {
    const { reader } = filled();
    for (const revision of [0n, BigInt(keyCount + 1)]) {
      for (const options of [{ sortOrder: 2, sortTarget: 3 }, { sortTarget: 4 }, { minModRevision: 3n }] as const) {
        const request = range("k", "l", { revision, ...options });
        const { list, parts = [] } = encodeRead(reader, { kind: "range", request }, serverCaller);
        expect(list.length).toBeLessThan(mebibyte / 4);
        expect(parts.map(({ plainBytes }) => plainBytes >> 20)).toEqual(reader.range(request).kvs.map(() => 1));
      }
    }
  });

  it("a response over the limit is refused", () => {
    const fixture = filled({ responder: { origin: memberId, boot: 1, bytesMax } });
    const tooLarge = status.ResponseTooLarge.message;
    expect(() => fixture.reader.readTxn(read("k12"), undefined, bytesMax)).not.toThrow();
    expect(() => fixture.reader.readTxn(read("k13"), undefined, bytesMax)).toThrow(tooLarge);
    expect(() => fixture.reader.readTxn(read("k13", BigInt(keyCount)), undefined, bytesMax)).toThrow(tooLarge);
    const rewrites = ["k10", "k11", "k12"].map((key) => op.put(key, "", { prevKv: true, ignoreValue: true }));
    expect(failure(fixture.txn({ success: rewrites }))).toBe(status.AppliedWithoutResponse.message);
    expect(failure(fixture.apply({ $case: "deleteRange", value: del("k", "l", true) }))).toBe(
      status.AppliedWithoutResponse.message,
    );
  });

  it("a transaction that compares too many bytes is refused", () => {
    const { reader } = filled();
    const one = compare("k", { rangeEnd: bytes("l"), target: Compare_CompareTarget.VALUE });
    const comparing = (count: number) =>
      txn({ compare: Array.from({ length: count }, () => one), success: [op.put("a", "v")] });
    expect(() => reader.measureWrite(comparing(40))).not.toThrow();
    expect(() => reader.measureWrite(comparing(44))).toThrow(status.TxnScansTooMuch.message);
  });

  it("a watch reads the history in pages of limited size", () => {
    const fixture = filled();
    expect(fixture.reader.changesSince(2, 100, bytesMax)).toHaveLength(3);
    const revision = fixture.txn({
      success: ["k10", "k11", "k12", "k13", "k14"].map((key) => op.put(key, "", { ignoreValue: true })),
    }).result.revision;
    settle(fixture);
    const [page] = fixture.reader.changesSince(revision, 1, bytesMax, { position: 0, changesMax: 100, bytesMax });
    expect(page?.changes.map(({ sizeBytes }) => sizeBytes)).toEqual([mebibyte + 3, mebibyte + 3, mebibyte + 3]);
    expect(page?.next).toEqual({ revision, position: 3 });
  });
});

it("a batch retains at most 32 MiB of changes for the watchers", () => {
  const fixture = openCompressing();
  const applied = fixture.applyBatch(Array.from({ length: 40 }, (_, key) => putZeros(key)));
  expect(applied.findIndex(({ changes }) => changes?.isOmitted === true)).toBe(31);
  expect(fixture.reader.size().inUseBytes).toBeLessThan(mebibyte);
});
