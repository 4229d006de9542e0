/** The KV service on a real state machine: read barriers, response headers, the quota and RangeStream. */
import { afterEach, describe, expect, it } from "vitest";
import { AlarmRequest_AlarmAction, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import { clusterId, memberId, useFixtures } from "./fixture.js";
import { all, bytes, compare, del, like, next, op, open, put, range, text, times, txn } from "./wire.js";

const openFixture = useFixtures(afterEach);
const header = (revision: bigint) => ({ clusterId, memberId, revision, raftTerm: 2n });

describe("response headers", () => {
  it("contain the member, its term and the revision after the request", async () => {
    const { services, context } = openFixture();
    const call = context();
    expect((await services.kv.put(put("a"), call)).header).toEqual(header(2n));
    expect((await services.kv.deleteRange(del("zz"), call)).header).toEqual(header(2n));
    expect((await services.kv.deleteRange(del("a"), call)).header).toEqual(header(3n));
    expect((await services.kv.txn(txn({ success: [op.put("a"), op.put("b")] }), call)).header).toEqual(header(4n));
    expect((await services.kv.txn(txn({ success: [op.range("a")] }), call)).header).toEqual(header(4n));
    expect((await services.kv.compact({ revision: 3n, physical: false }, call)).header).toEqual(header(4n));
  });

  it("contain the current revision for a historical range", async () => {
    const { services, context } = openFixture();
    for (const value of ["1", "2"]) await services.kv.put(put("a", value), context());
    const old = await services.kv.range(range("a", "", { revision: 2n }), context());
    expect([old.header?.revision, text(old.kvs[0]?.value)]).toEqual([3n, "1"]);
  });

  it("contain only the revision inside a transaction", async () => {
    const { services, context } = openFixture();
    const { responses } = await services.kv.txn(txn({ success: [op.range("a"), op.put("a")] }), context());
    const inner = responses.map(({ response }) => response?.value.header);
    expect(inner).toEqual([
      { clusterId: 0n, memberId: 0n, revision: 1n, raftTerm: 0n },
      { clusterId: 0n, memberId: 0n, revision: 2n, raftTerm: 0n },
    ]);
  });
});

describe("the read barrier", () => {
  it("precedes every read that is not serializable", async () => {
    const { services, context, replica } = openFixture();
    await services.kv.range(range("a", "", { serializable: true }), context());
    await services.kv.txn(txn({ success: [op.range("a", "", { serializable: true })] }), context());
    await all(services.kv.rangeStream(range("a", "", { serializable: true }), context()));
    expect(replica.barriers).toBe(0);
    await services.kv.range(range("a"), context());
    await services.kv.txn(txn({ success: [op.range("a")] }), context());
    await all(services.kv.rangeStream(range("a"), context()));
    expect(replica.barriers).toBe(3);
    expect(replica.proposed).toEqual([]);
  });

  it("runs after validation, and fails the request if it fails", async () => {
    const { services, context, replica } = openFixture();
    replica.refusal = status.Timeout;
    await expect(services.kv.range(range(""), context())).rejects.toMatchObject(like(status.EmptyKey));
    await expect(services.kv.range(range("a"), context())).rejects.toMatchObject(like(status.Timeout));
    await expect(all(services.kv.rangeStream(range("a"), context()))).rejects.toMatchObject(like(status.Timeout));
    expect((await services.kv.range(range("a", "", { serializable: true }), context())).count).toBe(0n);
  });
});

it("counts only successful calls", async () => {
  const { services, context, calls } = openFixture();
  await services.kv.put(put("a"), context());
  await expect(services.kv.put(put(""), context())).rejects.toThrow(WireError);
  await services.kv.range(range("a"), context());
  await services.kv.deleteRange(del("a"), context());
  await services.kv.txn(txn({}), context());
  expect(calls).toEqual(["put", "range", "deleteRange", "txn"]);
});

it("responds to a physical compaction only after the history is deleted from the file", async () => {
  const { services, context, state } = openFixture();
  for (let n = 0; n < 5; n += 1) await services.kv.put(put("a"), context());
  await services.kv.compact({ revision: 5n, physical: true }, context());
  expect(state.compactStep()).toBe(false);
});

describe("the quota", () => {
  const quota = { quotaBackendBytes: 1 };

  it("rejects writes that need space before validating them, and raises the alarm once", async () => {
    const { services, context, replica } = openFixture(quota);
    for (const call of [
      services.kv.put(put(""), context()),
      services.kv.txn(txn({ failure: [op.txn({ success: [op.put("")] })] }), context()),
      services.lease.leaseGrant({ ID: 0n, TTL: 2n ** 62n }, context()),
    ]) {
      await expect(call).rejects.toMatchObject(like(status.NoSpace));
    }
    const alarm = { action: AlarmRequest_AlarmAction.ACTIVATE, memberID: memberId, alarm: AlarmType.NOSPACE };
    expect(replica.proposed).toContainEqual({ $case: "alarm", value: alarm });
    await expect(services.kv.put(put("a"), context())).rejects.toMatchObject(like(status.NoSpace));
    expect(replica.state.alarms()).toEqual([{ memberId, type: "NOSPACE" }]);
    expect(replica.proposed.every(({ $case }) => $case === "alarm")).toBe(true);
  });

  it("allows requests that need no space", async () => {
    const { services, context } = openFixture(quota);
    await services.kv.deleteRange(del("a"), context());
    await services.kv.range(range("a"), context());
    await services.kv.txn(txn({ success: [op.del("a"), op.range("a")] }), context());
  });

  it("rejects the write even if the alarm cannot be raised", async () => {
    const { services, context, replica } = openFixture(quota);
    replica.refusal = status.Timeout;
    await expect(services.kv.put(put("a"), context())).rejects.toMatchObject(like(status.NoSpace));
  });

  it("is disabled if negative, and defaults to 2 GiB if 0", async () => {
    for (const [quotaBackendBytes, shown] of [
      [-1, -1n],
      [0, 2_147_483_648n],
    ] as const) {
      const { services, context } = openFixture({ quotaBackendBytes });
      await services.kv.put(put("a"), context());
      expect((await services.maintenance.status({}, context())).dbSizeQuota).toBe(shown);
    }
  });

  it("counts the bytes written since the file size was last measured", async () => {
    const { services, context, state } = openFixture({ quotaBackendBytes: 400_000 });
    const write = () => services.kv.put(put("a", "x".repeat(50_000)), context());
    await expect(
      (async () => {
        for (let n = 0; n < 40; n += 1) await write();
      })(),
    ).rejects.toMatchObject(like(status.NoSpace));
    // The file exceeds the quota by at most one write and its pages.
    expect(state.reader.size().allocatedBytes).toBeLessThan(480_000);
  });

  it("rejects writes while a NOSPACE alarm is active, and accepts them once it is deactivated", async () => {
    const { services, context, replica } = openFixture();
    const { kv, maintenance } = services;
    await maintenance.alarm(
      { action: AlarmRequest_AlarmAction.ACTIVATE, memberID: 7n, alarm: AlarmType.NOSPACE },
      context(),
    );
    await expect(kv.put(put("a"), context())).rejects.toMatchObject(like(status.NoSpace));
    await maintenance.alarm(
      { action: AlarmRequest_AlarmAction.DEACTIVATE, memberID: 7n, alarm: AlarmType.NOSPACE },
      context(),
    );
    await kv.put(put("a"), context());
    expect(replica.state.alarms()).toEqual([]);
  });
});

function keyAt(n: number): string {
  return `k${String(n).padStart(4, "0")}`;
}

describe("RangeStream", () => {
  it("sends ten keys first, then doubles the chunk size, all at one revision", async () => {
    const { services, context } = openFixture();
    for (let n = 0; n < 4; n += 1) {
      await services.kv.txn(txn({ success: times(25, (m) => op.put(keyAt(n * 25 + m))) }), context());
    }
    const stream = services.kv.rangeStream(range("k", "l"), context())[Symbol.asyncIterator]();
    const first = await next(stream);
    await services.kv.put(put("k9999"), context());
    await services.kv.deleteRange(del(keyAt(99)), context());
    const rest: Awaited<ReturnType<typeof next<{ rangeResponse: unknown }>>>[] = [];
    for (let step = await stream.next(); step.done !== true; step = await stream.next()) rest.push(step.value);
    const chunks = [first, ...(rest as (typeof first)[])].map(({ rangeResponse }) => rangeResponse);
    expect(chunks.map((chunk) => chunk?.kvs.length)).toEqual([10, 20, 40, 30]);
    expect(chunks.flatMap((chunk) => chunk?.kvs.map(({ key }) => text(key)))).toEqual(
      Array.from({ length: 100 }, (_, n) => keyAt(n)),
    );
    expect(chunks.map((chunk) => [chunk?.header, chunk?.count, chunk?.more])).toEqual([
      [undefined, 0n, false],
      [undefined, 0n, false],
      [undefined, 0n, false],
      [header(5n), 100n, false],
    ]);
  });

  it("sends smaller chunks when values are large", async () => {
    const { services, context } = openFixture({ limits: { requestBytesMax: 4000 } });
    for (let n = 0; n < 30; n += 1) await services.kv.put(put(keyAt(n), "x".repeat(1000)), context());
    const messages = await all(services.kv.rangeStream(range("k", "l"), context()));
    expect(messages.map(({ rangeResponse }) => rangeResponse?.kvs.length)).toEqual([10, 5, 5, 5, 5]);
  });

  it("respects the request's limit and reports whether there are more keys", async () => {
    const { services, context } = openFixture();
    for (let n = 0; n < 20; n += 1) await services.kv.put(put(keyAt(n)), context());
    for (const [limit, lengths, more] of [
      [3n, [3], true],
      [10n, [10], true],
      [15n, [10, 5], true],
      [20n, [10, 10], false],
      [25n, [10, 10], false],
    ] as const) {
      const messages = await all(services.kv.rangeStream(range("k", open, { limit }), context()));
      const chunks = messages.map(({ rangeResponse }) => rangeResponse);
      expect(chunks.map((chunk) => chunk?.kvs.length)).toEqual(lengths);
      expect([chunks.at(-1)?.more, chunks.at(-1)?.count]).toEqual([more, 20n]);
    }
  });

  it("sorts the whole result if a sort target is given without an order, as Range does", async () => {
    const { services, context } = openFixture();
    for (let n = 0; n < 35; n += 1) await services.kv.put(put(keyAt(n), String((n * 11) % 35).padStart(2)), context());
    for (const limit of [0n, 15n]) {
      const request = range("k", "l", { sortTarget: 4, limit });
      const { kvs, count, more } = await services.kv.range(request, context());
      const chunks = (await all(services.kv.rangeStream(request, context()))).map(({ rangeResponse }) => rangeResponse);
      expect(chunks.length).toBeGreaterThan(1);
      expect(chunks.flatMap((chunk) => chunk?.kvs)).toEqual(kvs);
      expect(chunks.map((chunk) => chunk?.count)).toEqual([...chunks.slice(1).map(() => 0n), count]);
      expect([chunks.at(-1)?.more, chunks.at(-1)?.header]).toEqual([more, header(36n)]);
    }
  });

  it("rejects sort orders and filters that cannot be streamed", async () => {
    const { services, context } = openFixture();
    const readStream = (more: Parameters<typeof range>[2]) =>
      all(services.kv.rangeStream(range("a", "b", more), context()));
    await expect(readStream({ sortOrder: 2 })).rejects.toMatchObject(like(status.RangeStreamSortUnsupported));
    await expect(readStream({ sortOrder: 1, sortTarget: 1 })).rejects.toMatchObject(
      like(status.RangeStreamSortUnsupported),
    );
    await expect(readStream({ minModRevision: 1n })).rejects.toMatchObject(like(status.RangeStreamFilterUnsupported));
    await expect(readStream({ sortTarget: 9 as never })).rejects.toMatchObject(like(status.InvalidSortOption));
    expect(await readStream({ sortOrder: 1 })).toHaveLength(1);
  });

  it("fails with the compacted error if its revision is compacted mid-stream", async () => {
    const { services, context } = openFixture();
    for (let n = 0; n < 20; n += 1) await services.kv.put(put(keyAt(n)), context());
    const stream = services.kv.rangeStream(range("k", "l"), context())[Symbol.asyncIterator]();
    await next(stream);
    for (let n = 0; n < 2; n += 1) await services.kv.put(put("z"), context());
    await services.kv.compact({ revision: 23n, physical: false }, context());
    await expect(stream.next()).rejects.toMatchObject(like(status.Compacted));
  });

  it("stops when the caller cancels", async () => {
    const { services, context } = openFixture();
    for (let n = 0; n < 20; n += 1) await services.kv.put(put(keyAt(n)), context());
    const abort = new AbortController();
    const stream = services.kv.rangeStream(range("k", "l"), context(abort.signal))[Symbol.asyncIterator]();
    await next(stream);
    abort.abort();
    await expect(stream.next()).rejects.toMatchObject(like(status.Canceled));
  });
});

it("returns prev_kv for puts and deletes", async () => {
  const { services, context } = openFixture();
  await services.kv.put(put("a", "1"), context());
  expect(text((await services.kv.put(put("a", "2", { prevKv: true }), context())).prevKv?.value)).toBe("1");
  const deleted = await services.kv.deleteRange({ key: bytes("a"), rangeEnd: bytes(""), prevKv: true }, context());
  expect(deleted.prevKvs.map(({ value }) => text(value))).toEqual(["2"]);
  expect(deleted.deleted).toBe(1n);
});

it("evaluates a transaction's compares before its writes", async () => {
  const { services, context } = openFixture();
  const absent = compare("a", { target: 1, targetUnion: { $case: "createRevision", value: 0n } });
  const create = txn({ compare: [absent], success: [op.put("a", "mine")], failure: [op.range("a")] });
  expect((await services.kv.txn(create, context())).succeeded).toBe(true);
  expect((await services.kv.txn(create, context())).succeeded).toBe(false);
});
