/** Long ranges that need all keys at once (counts, sorts, filters) run on a worker thread and still read at one revision. */
import { afterEach, describe, expect, it } from "vitest";
import { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import { RangeResponse, type RangeStreamResponse } from "../../../../proto/gen/etcd/rpc.js";
import { status } from "../../../../proto/status.js";
import type { Caller } from "../../../../src/server/state/auth/auth-types.js";
import type { ReadOutcome, WholeRead } from "../../../../src/server/state/types.js";
import { encodeRead } from "../../../../src/server/workers/encoded-responses.js";
import { Encoded } from "../../../../src/serving/grpc/handler-types.js";
import { compressible } from "../../../support/compressible.js";
import { openCompressing } from "../../state/compression/compressing-fixture.js";
import { useFixtures } from "../fixture.js";
import { like, op, put, range, text, times, txn } from "../wire.js";

const openFixture = useFixtures(afterEach);
const keys = 10_100;
const keyAt = (n: number): string => `k${String(n).padStart(5, "0")}`;

const merged = (response: RangeResponse | Encoded): RangeResponse =>
  response instanceof Encoded ? RangeResponse.decode(Buffer.concat(response.produce())) : response;

/** Returns a member with many keys and a fake worker thread that reads after `whileWaiting` resolves. */
async function openFilled({ whileWaiting = async () => undefined }: { whileWaiting?: () => Promise<unknown> } = {}) {
  const { services, context, replica } = openFixture();
  for (let n = 0; n < keys; n += 100) {
    await services.kv.txn(txn({ success: times(100, (m) => op.put(keyAt(n + m))) }), context());
  }
  const workerReads: WholeRead[] = [];
  const readOnWorker = async (read: WholeRead, caller: Caller, done: (outcome: ReadOutcome) => void): Promise<void> => {
    workerReads.push(read);
    await whileWaiting();
    done({ kind: "read", result: encodeRead(replica.state, read, caller) });
  };
  Object.assign(replica.state, { readOnWorker });
  return { services, context, replica, workerReads };
}

describe("a long range that needs all keys at once", () => {
  it("is counted on the worker thread, unlike a short range", async () => {
    const { services, context, workerReads } = await openFilled();
    const count = async (to: string) => (await services.kv.range(range("k", to, { countOnly: true }), context())).count;
    expect([await count(keyAt(9000)), workerReads.length]).toEqual([9000n, 0]);
    expect([await count("l"), workerReads.length]).toEqual([BigInt(keys), 1]);
  });

  it("is sorted and filtered on the worker thread, with the same response", async () => {
    const { services, context, workerReads, replica } = await openFilled();
    for (const more of [
      { sortOrder: 2, limit: 3n },
      { sortOrder: 1, sortTarget: 2 },
      { minModRevision: 100n },
    ] as const) {
      const request = range("k", "l", more);
      const { kvs, count, more: others, revision } = replica.state.range(request);
      const response = merged(await services.kv.rangeEncoded(request, context()));
      expect(response).toMatchObject({ count: BigInt(count), more: others, header: { revision: BigInt(revision) } });
      expect(response.kvs).toEqual(kvs);
    }
    expect(workerReads).toHaveLength(3);
  });

  it("inflates the worker thread's compressed values part by part", async () => {
    const { services, context, replica } = await openFilled();
    const state = openCompressing();
    for (let n = 0; n < 200; n++)
      state.put(keyAt(n), n % 50 < 10 ? "plain" : compressible(n, n === 77 ? 400_000 : 9000));
    const readOnWorker = (read: WholeRead, caller: Caller, done: (outcome: ReadOutcome) => void): void =>
      done({ kind: "read", result: encodeRead(state.reader, read, caller) });
    Object.assign(replica.state, { readOnWorker });
    const request = range("k", "l", { sortTarget: 4 });
    const expected = state.reader.range(request).kvs.map((kv) => text(KeyValue.encode(kv).finish()));
    const response = await services.kv.rangeEncoded(request, context());
    expect(response instanceof Encoded && response.chunks.filter((chunk) => "produce" in chunk).length).toBeGreaterThan(
      5,
    );
    const streamed: KeyValue[] = [];
    for await (const chunk of services.kv.rangeStream(request, context()))
      streamed.push(...(chunk.rangeResponse?.kvs ?? []));
    for (const kvs of [merged(response).kvs, streamed])
      expect(kvs.map((kv) => text(KeyValue.encode(kv).finish()))).toEqual(expected);
  });

  it("returns keys and count from one revision despite concurrent writes", async () => {
    let puts = 0;
    const fixture = await openFilled({
      whileWaiting: async () => fixture.services.kv.put(put(`k/${puts++}`, "new"), fixture.context()),
    });
    const { services, context } = fixture;
    const request = range("k", "l", { limit: 40n });
    const before = BigInt(fixture.replica.state.revision());
    const response = merged(await services.kv.rangeEncoded(request, context()));
    expect([response.count, response.more, response.header?.revision]).toEqual([BigInt(keys + 1), true, before + 1n]);
    expect(response.kvs.map(({ key }) => text(key)).slice(0, 2)).toEqual(["k/0", keyAt(0)]);
    const chunks: RangeStreamResponse[] = [];
    for await (const chunk of services.kv.rangeStream(request, context())) chunks.push(chunk);
    const last = chunks.at(-1)?.rangeResponse;
    expect([last?.count, last?.header?.revision]).toEqual([BigInt(keys + 2), before + 2n]);
    expect(chunks.flatMap(({ rangeResponse }) => rangeResponse?.kvs ?? [])).toHaveLength(40);
  });

  it("is not read if the caller cancels while it is queued", async () => {
    const { services, context, workerReads } = await openFilled();
    const abort = new AbortController();
    const first = services.kv.range(range("k", "l", { countOnly: true }), context());
    const cancelled = services.kv.range(range("k", "l", { countOnly: true }), context(abort.signal));
    abort.abort();
    await expect(cancelled).rejects.toMatchObject(like(status.Canceled));
    expect([(await first).count, workerReads.length]).toEqual([BigInt(keys), 1]);
  });
});
