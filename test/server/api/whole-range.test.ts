/** Long ranges that need all keys at once (counts, sorts, filters) run on a worker thread and still read at one revision. */
import { afterEach, describe, expect, it } from "vitest";
import { RangeResponse, type RangeStreamResponse } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { Encoded } from "../../../src/server/api/types.js";
import type { Caller } from "../../../src/server/state/auth-types.js";
import type { ReadOutcome, WholeRead } from "../../../src/server/state/types.js";
import { encodeRead } from "../../../src/server/workers/encoded-responses.js";
import { like, op, put, range, text, times, txn } from "./wire.js";
import { worlds } from "./world.js";

const world = worlds(afterEach);
const keys = 10_100;
const keyOf = (n: number): string => `k${String(n).padStart(5, "0")}`;

const merged = (answer: RangeResponse | Encoded): RangeResponse =>
  answer instanceof Encoded ? RangeResponse.decode(Buffer.concat(answer.pieces)) : answer;

/** Returns a member with many keys and a fake worker thread that reads after `whileWaiting` resolves. */
async function filled({ whileWaiting = async () => undefined }: { whileWaiting?: () => Promise<unknown> } = {}) {
  const { services, context, replica } = world();
  for (let n = 0; n < keys; n += 100) {
    await services.kv.txn(txn({ success: times(100, (m) => op.put(keyOf(n + m))) }), context());
  }
  const asked: WholeRead[] = [];
  const wholeAside = async (read: WholeRead, caller: Caller, done: (outcome: ReadOutcome) => void): Promise<void> => {
    asked.push(read);
    await whileWaiting();
    done({ kind: "read", result: encodeRead(replica.state, read, caller) });
  };
  Object.assign(replica.state, { wholeAside });
  return { services, context, replica, asked };
}

describe("a long range that needs all keys at once", () => {
  it("is counted on the worker thread, unlike a short range", async () => {
    const { services, context, asked } = await filled();
    const count = async (to: string) => (await services.kv.range(range("k", to, { countOnly: true }), context())).count;
    expect([await count(keyOf(9000)), asked.length]).toEqual([9000n, 0]);
    expect([await count("l"), asked.length]).toEqual([BigInt(keys), 1]);
  });

  it("is sorted and filtered on the worker thread, with the same response", async () => {
    const { services, context, asked, replica } = await filled();
    for (const more of [
      { sortOrder: 2, limit: 3n },
      { sortOrder: 1, sortTarget: 2 },
      { minModRevision: 100n },
    ] as const) {
      const request = range("k", "l", more);
      const { kvs, count, more: others, revision } = replica.state.range(request);
      const answer = merged(await services.kv.rangeEncoded(request, context()));
      expect(answer).toMatchObject({ count: BigInt(count), more: others, header: { revision: BigInt(revision) } });
      expect(answer.kvs).toEqual(kvs);
    }
    expect(asked).toHaveLength(3);
  });

  it("returns keys and count from one revision despite concurrent writes", async () => {
    let puts = 0;
    const place = await filled({
      whileWaiting: async () => place.services.kv.put(put(`k/${puts++}`, "new"), place.context()),
    });
    const { services, context } = place;
    const request = range("k", "l", { limit: 40n });
    const before = BigInt(place.replica.state.revision());
    const answer = merged(await services.kv.rangeEncoded(request, context()));
    expect([answer.count, answer.more, answer.header?.revision]).toEqual([BigInt(keys + 1), true, before + 1n]);
    expect(answer.kvs.map(({ key }) => text(key)).slice(0, 2)).toEqual(["k/0", keyOf(0)]);
    const chunks: RangeStreamResponse[] = [];
    for await (const chunk of services.kv.rangeStream(request, context())) chunks.push(chunk);
    const last = chunks.at(-1)?.rangeResponse;
    expect([last?.count, last?.header?.revision]).toEqual([BigInt(keys + 2), before + 2n]);
    expect(chunks.flatMap(({ rangeResponse }) => rangeResponse?.kvs ?? [])).toHaveLength(40);
  });

  it("is not read if the caller cancels while it is queued", async () => {
    const { services, context, asked } = await filled();
    const abort = new AbortController();
    const first = services.kv.range(range("k", "l", { countOnly: true }), context());
    const left = services.kv.range(range("k", "l", { countOnly: true }), context(abort.signal));
    abort.abort();
    await expect(left).rejects.toMatchObject(like(status.Canceled));
    expect([(await first).count, asked.length]).toEqual([BigInt(keys), 1]);
  });
});
