/** Long ranges are read in chunks, interleaved with other work, and still return one response at one revision. */
import { afterEach, describe, expect, it } from "vitest";
import { RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { Encoded } from "../../../src/server/api/types.js";
import { systemClock } from "../../../src/server/runtime/clock.js";
import { nextKeys } from "../../../src/server/state/range-pieces.js";
import { like, op, put, range, text, times, txn } from "./wire.js";
import { clusterId, memberId, type WorldOptions, worlds } from "./world.js";

const world = worlds(afterEach);
const header = (revision: bigint) => ({ clusterId, memberId, revision, raftTerm: 2n });
const keyOf = (n: number): string => `k${String(n).padStart(4, "0")}`;

const merged = (answer: RangeResponse | Encoded): RangeResponse =>
  answer instanceof Encoded ? RangeResponse.decode(Buffer.concat(answer.pieces)) : answer;
const encode = (response: RangeResponse): Buffer => Buffer.from(RangeResponse.encode(response).finish());

describe("a range of many keys", () => {
  const keys = 3000;
  const value = "x".repeat(2000);

  async function filled(options?: WorldOptions) {
    const place = world(options);
    const { services, context } = place;
    for (let n = 0; n < keys; n += 100) {
      await services.kv.txn(txn({ success: times(100, (m) => op.put(keyOf(n + m), value)) }), context());
    }
    return place;
  }

  it("yields to other requests and still reads at a single revision", async () => {
    // This clock allows only one chunk per time slice, however fast the machine is.
    let lookedAt = 0;
    const clock = { ...systemClock, monotonicMs: () => 5 * ++lookedAt };
    const { services, context } = await filled({ clock });
    const reader = { answered: false };
    const reading = services.kv.rangeEncoded(range("k", "l"), context()).finally(() => (reader.answered = true));
    let turns = 0;
    while (!reader.answered) {
      await services.kv.put(put(keyOf(keys - 1), "new"), context());
      await new Promise((resolve) => setImmediate(resolve));
      turns += 1;
    }
    expect(turns).toBeGreaterThan(3);
    const answer = await reading;
    expect(answer).toBeInstanceOf(Encoded);
    const { kvs, more, count, header: head } = merged(answer);
    expect([kvs.length, more, count, head]).toEqual([keys, false, BigInt(keys), header(31n)]);
    expect(kvs.map(({ key }) => text(key))).toEqual(Array.from({ length: keys }, (_, n) => keyOf(n)));
    expect(kvs.every((kv) => text(kv.value) === value)).toBe(true);
  });

  it("is read in chunks of at most 2048 keys, however small the keys are", () => {
    const sizes = [32];
    while (sizes.length < 12) sizes.push(nextKeys(0, sizes.at(-1) ?? 0, 1_572_864));
    expect(sizes.slice(0, 4)).toEqual([32, 64, 128, 256]);
    expect(sizes.slice(-2)).toEqual([2048, 2048]);
  });

  it("survives a concurrent compaction at the latest revision, but fails at an explicit older revision", async () => {
    const { services, context } = await filled();
    const compactSoon = async () => {
      const { header: head } = await services.kv.put(put("z"), context());
      await services.kv.compact({ revision: head?.revision ?? 0n, physical: true }, context());
    };
    const newest = services.kv.range(range("k", "l"), context());
    await new Promise((resolve) => setImmediate(resolve));
    await compactSoon();
    expect(await newest).toMatchObject({ kvs: { length: keys }, count: BigInt(keys) });
    const old = services.kv.range(range("k", "l", { revision: 32n }), context());
    await new Promise((resolve) => setImmediate(resolve));
    await compactSoon();
    await expect(old).rejects.toMatchObject(like(status.Compacted));
  });

  it("respects limit, keysOnly, descending order and revision filters", async () => {
    const { services, context } = await filled();
    for (const [more, length, first] of [
      [{ limit: 250n }, 250, 0],
      [{ keysOnly: true }, keys, 0],
      [{ sortOrder: 2 as const }, keys, keys - 1],
      [{ maxModRevision: 5n }, 400, 0],
    ] as const) {
      const request = range("k", "l", more);
      const whole = await services.kv.range(request, context());
      expect([whole.kvs.length, text(whole.kvs[0]?.key ?? new Uint8Array())]).toEqual([length, keyOf(first)]);
      expect([whole.count, whole.more]).toEqual([BigInt(keys), "limit" in more]);
      const encoded = merged(await services.kv.rangeEncoded(request, context()));
      expect(encode(encoded).equals(encode(whole))).toBe(true);
    }
  });

  it("is also encoded in chunks if it has a few large values", async () => {
    const { services, context } = world();
    for (let n = 0; n < 5; n += 1) await services.kv.put(put(keyOf(n), "x".repeat(700_000)), context());
    const answer = await services.kv.rangeEncoded(range("k", "l"), context());
    expect(answer instanceof Encoded && answer.pieces.map(({ length }) => Math.round(length / 100_000))).toEqual([
      7, 7, 7, 7, 7,
    ]);
    expect(encode(merged(answer)).equals(encode(await services.kv.range(range("k", "l"), context())))).toBe(true);
  });

  it("does not block a shorter range", async () => {
    const { services, context } = await filled();
    const order: string[] = [];
    const long = services.kv.range(range("k", "l"), context()).then(() => order.push("long"));
    await new Promise((resolve) => setImmediate(resolve));
    const short = services.kv.range(range("k", keyOf(40)), context()).then(() => order.push("short"));
    await Promise.all([long, short]);
    expect(order).toEqual(["short", "long"]);
  });

  it("stops when the caller cancels, and lets the next range proceed", async () => {
    const { services, context } = await filled();
    const abort = new AbortController();
    const left = services.kv.range(range("k", "l"), context(abort.signal));
    const next = services.kv.range(range("k", "l"), context());
    abort.abort();
    await expect(left).rejects.toMatchObject(like(status.Canceled));
    expect((await next).kvs).toHaveLength(keys);
  });
});
