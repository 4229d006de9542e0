/** Checks which reads run on the range thread, and that their responses equal those of the main thread. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { Compare_CompareTarget } from "../../../proto/gen/etcd/rpc.js";
import { systemClock } from "../../../src/runtime/clock.js";
import type { Services } from "../../../src/server/api/types.js";
import { changesBackMax } from "../../../src/server/state/kv/long-read-estimate.js";
import type { ReadOnWorker } from "../../../src/server/state/types.js";
import { encodeRead } from "../../../src/server/workers/encoded-responses.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import { useFixtures } from "./fixture.js";
import { all, compare, del, op, put, range, text, times, txn } from "./wire.js";

const openFixture = useFixtures(afterEach);
const keyAt = (n: number): string => `k${String(n).padStart(4, "0")}`;

type Call = (services: Services, context: CallContext) => Promise<unknown>;

/** The returned `isLong` makes a call without and with a range thread, compares the responses, and returns whether the thread was used. */
function openMember() {
  const { services, context, replica } = openFixture();
  const isLong = async (call: Call): Promise<boolean> => {
    const expected = await call(services, context());
    let wasUsed = false;
    const readOnWorker: ReadOnWorker = (read, caller, done) => {
      wasUsed = true;
      done({ kind: "read", result: encodeRead(replica.state, read, caller) });
    };
    Object.assign(replica.state, { readOnWorker });
    const response = await call(services, context());
    Object.assign(replica.state, { readOnWorker: undefined });
    expect(serialize(response) === serialize(expected), "the responses are equal").toBe(true);
    return wasUsed;
  };
  return { services, context, replica, isStalled: isLong };
}

/** Serializes a value independently of field order. Comparing the strings is much faster than a deep comparison of megabytes. */
function serialize(value: unknown): string {
  if (value instanceof Uint8Array) return text(value);
  if (typeof value !== "object" || value === null) return String(value);
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return `{${fields
    .map(([name, field]) => `${name}:${serialize(field)}`)
    .toSorted()
    .join()}}`;
}

const rangeCall =
  (...request: Parameters<typeof range>): Call =>
  ({ kv }, context) =>
    kv.range(range(...request), context);
const txnCall =
  (...request: Parameters<typeof txn>): Call =>
  ({ kv }, context) =>
    kv.txn(txn(...request), context);
const leaseKeysCall =
  (ID: bigint): Call =>
  ({ lease }, context) =>
    lease.leaseTimeToLive({ ID, keys: true }, context);
const listLeasesCall: Call = ({ lease }, context) => lease.leaseLeases({}, context);
const sortedStreamCall: Call = ({ kv }, context) => all(kv.rangeStream(range("k", "l", { sortTarget: 3 }), context));
const historicalStreamCall: Call = ({ kv }, context) => all(kv.rangeStream(range("k", "l", { revision: 2n }), context));
const everyKey = { rangeEnd: Buffer.from("l") };

describe("the range thread", () => {
  it("performs the reads that load many keys, and no others", async () => {
    const { services, context, isStalled } = openMember();
    for (const ID of [7n, 8n]) await services.lease.leaseGrant({ ID, TTL: 60n }, context());
    await services.kv.put(put("other", "v", { lease: 8n }), context());
    for (let n = 0; n < 1200; n += 100) {
      await services.kv.txn(txn({ success: times(100, (m) => op.put(keyAt(n + m), "v", { lease: 7n })) }), context());
    }
    const cases: Record<string, readonly [Call, boolean]> = {
      sorted: [rangeCall("k", "l", { sortOrder: 2 }), true],
      "sorted, limit 1": [rangeCall("k", "l", { sortOrder: 1, sortTarget: 2, limit: 1n }), false],
      "sorted by value, limit 1": [rangeCall("k", "l", { sortOrder: 1, sortTarget: 4, limit: 1n }), true],
      "a few keys, sorted": [rangeCall("k", keyAt(100), { sortOrder: 2 }), false],
      "sorted stream": [sortedStreamCall, true],
      "range in a transaction": [txnCall({ success: [op.range("other"), op.range("k", "l")] }), true],
      "range in the failure branch": [txnCall({ compare: [compare("other")], failure: [op.range("k", "l")] }), true],
      "short ranges that add up": [txnCall({ success: times(20, () => op.range("k", keyAt(100))) }), true],
      "count in a transaction": [txnCall({ success: [op.range("k", "l", { countOnly: true })] }), false],
      gets: [txnCall({ success: times(100, (n) => op.range(keyAt(n))) }), false],
      "range comparison": [txnCall({ compare: [compare("k", everyKey)] }), true],
      "keys of a lease with many keys": [leaseKeysCall(7n), true],
      "keys of a lease with one key": [leaseKeysCall(8n), false],
    };
    for (const [name, [call, expected]] of Object.entries(cases)) expect(await isStalled(call), name).toBe(expected);
  });

  it("performs the reads that load a few large values, including deleted values", async () => {
    const { services, context, replica, isStalled } = openMember();
    for (let n = 0; n < 5; n += 1) await services.kv.put(put(keyAt(n), "x".repeat(900_000)), context());
    expect(await isStalled(rangeCall("k", "l", { minModRevision: 1n }))).toBe(true);
    expect(await isStalled(txnCall({ success: times(5, (n) => op.range(keyAt(n))) }))).toBe(true);
    expect(await isStalled(txnCall({ success: [op.range(keyAt(0))] }))).toBe(false);
    const values = compare("k", { ...everyKey, target: Compare_CompareTarget.VALUE });
    expect(await isStalled(txnCall({ compare: [values] }))).toBe(true);
    const revision = BigInt(replica.state.revision());
    await services.kv.deleteRange(del("k", "l"), context());
    expect(await isStalled(rangeCall("k", "l", { sortOrder: 2 }))).toBe(false);
    expect(await isStalled(rangeCall("k", "l", { sortOrder: 2, revision }))).toBe(true);
  });

  it("lists leases if there are many, in expiry order", async () => {
    const { services, context, isStalled } = openMember();
    const grant = (n: number) =>
      services.lease.leaseGrant({ ID: BigInt(2 * n - 201), TTL: BigInt(900 - n) }, context());
    for (let n = 0; n < 200; n += 1) await grant(n);
    expect(await isStalled(listLeasesCall)).toBe(false);
    await grant(200);
    expect(await isStalled(listLeasesCall)).toBe(true);
  });

  it("reads a key at a revision that is followed by a long history", async () => {
    const { services, context, replica, isStalled } = openMember();
    const rewrite = () => services.kv.put(put("k"), context());
    while (replica.state.revision() <= 2 + changesBackMax) await rewrite();
    expect(await isStalled(rangeCall("k", "", { revision: 2n }))).toBe(true);
    expect(await isStalled(rangeCall("k", "l", { revision: 2n }))).toBe(true);
    expect(await isStalled(rangeCall("k", "", { revision: 1000n }))).toBe(false);
  });

  it("reads every chunk of a range at a revision that is followed by many changes in few revisions", async () => {
    const { services, context, replica, isStalled } = openMember();
    const rewrite = () => services.kv.txn(txn({ success: times(125, (n) => op.put(keyAt(n))) }), context());
    for (let changes = 0; changes <= changesBackMax + 125; changes += 125) await rewrite();
    const calls = [
      rangeCall("k", "l", { revision: 2n }),
      rangeCall("k", "l", { revision: 2n, limit: 100n }),
      historicalStreamCall,
    ];
    for (const call of calls) expect(await isStalled(call)).toBe(true);
    expect(await isStalled(txnCall({ success: [op.range("k", "l", { revision: 2n })] }))).toBe(true);
    const gets = (count: number) => txnCall({ success: times(count, (n) => op.range(keyAt(n), "", { revision: 2n })) });
    expect([await isStalled(gets(128)), await isStalled(gets(100))]).toEqual([true, false]);
    expect(await isStalled(rangeCall("k", "l", { revision: 3n }))).toBe(false);
    expect(await isStalled(rangeCall(keyAt(0), "", { revision: 2n }))).toBe(false);

    const onThread = Object.create(replica.state, {
      rangeChunk: { value: replica.state.rangeChunk.bind(replica.state) },
    });
    const readOnWorker: ReadOnWorker = (read, caller, done) =>
      done({ kind: "read", result: encodeRead(read.kind === "chunk" ? onThread : replica.state, read, caller) });
    Object.assign(replica.state, {
      readOnWorker,
      rangeChunk: () => expect.unreachable("a chunk was read on the main thread"),
    });
    for (const call of calls) await call(services, context());
  });
});

it("validates a transaction with thousands of nested operations in several time slices, and still finds a duplicate key", async () => {
  using after = vi.spyOn(systemClock, "after");
  const { services, context } = openFixture();
  const nested = (last: string) => {
    const parts = times(60, (n) => op.txn({ success: times(60, (m) => op.put(keyAt(60 * n + m))) }));
    return txn({ success: [...parts, op.txn({ success: [op.put(last)] })] });
  };
  await expect(services.kv.txn(nested(keyAt(0)), context())).rejects.toThrow("duplicate key");
  after.mockClear();
  expect((await services.kv.txn(nested("other"), context())).responses).toHaveLength(61);
  expect(after.mock.calls.filter(([delayMs]) => delayMs === 0)).toHaveLength(3);
});

it("ends a chunk of a range early when large values follow small values", async () => {
  const { services, context, replica } = openFixture();
  await services.kv.txn(txn({ success: times(100, (n) => op.put(keyAt(n))) }), context());
  for (let n = 100; n < 112; n += 1) await services.kv.put(put(keyAt(n), "x".repeat(900_000)), context());
  const older = BigInt(replica.state.revision());
  await services.kv.put(put("other"), context());
  for (const more of [{}, { revision: older }, { revision: older, keysOnly: true }]) {
    const chunk = replica.state.rangeChunk(range("k", "l", { ...more, limit: 2048n }));
    expect([chunk.pairs.length, chunk.more]).toEqual([105, true]);
    for (const limit of [0n, 110n]) {
      const { kvs, count } = await services.kv.range(range("k", "l", { ...more, limit }), context());
      const keys = Array.from({ length: Number(limit) || 112 }, (_, n) => keyAt(n));
      expect([kvs.map(({ key }) => text(key)), count]).toEqual([keys, 112n]);
    }
  }
});

it.each([
  ["the latest revision", 0],
  ["a recent revision", 1],
  ["a revision that the range thread reads", changesBackMax + 1],
])("ends the first chunk of a range at 1 MiB, at %s", async (_what, changesBack) => {
  const { services, context, replica } = openFixture();
  for (let n = 0; n < 60; n += 1) await services.kv.put(put(keyAt(n), "x".repeat(40_000)), context());
  const revision = changesBack === 0 ? 0n : BigInt(replica.state.revision());
  for (let n = 0; n < changesBack; n += 100) {
    await services.kv.txn(txn({ success: times(100, (m) => op.put(`other${m}`)) }), context());
  }
  const readOnWorker = vi.fn<ReadOnWorker>((read, caller, done) =>
    done({ kind: "read", result: encodeRead(replica.state, read, caller) }),
  );
  Object.assign(replica.state, { readOnWorker });
  const rangeChunk = vi.spyOn(replica.state, "rangeChunk");
  expect((await services.kv.range(range("k", "l", { revision }), context())).kvs).toHaveLength(60);
  expect(rangeChunk.mock.results.map(({ value }) => value.pairs.length)).toEqual([27, 33]);
  expect(readOnWorker.mock.calls.length > 0).toBe(changesBack > 1);
});
