/** Long ranges are read in chunks, interleaved with other work, and still return one response at one revision. */

import { afterEach, describe, expect, it } from "vitest";
import { RangeResponse } from "../../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../../proto/status.js";
import { systemClock } from "../../../../src/runtime/clock.js";
import { ChunkCursor, encodePairs, nextChunkKeys } from "../../../../src/server/state/kv/range-chunks.js";
import type { RangeOnWorker } from "../../../../src/server/state/types.js";
import { Encoded } from "../../../../src/serving/grpc/handler-types.js";
import { clusterId, type FixtureOptions, memberId, useFixtures } from "../fixture.js";
import { like, op, put, range, text, times, txn } from "../wire.js";

const openFixture = useFixtures(afterEach);
const header = (revision: bigint) => ({ clusterId, memberId, revision, raftTerm: 2n });
const keyAt = (n: number): string => `k${String(n).padStart(4, "0")}`;

const merged = (response: RangeResponse | Encoded): RangeResponse =>
  response instanceof Encoded ? RangeResponse.decode(Buffer.concat(response.produce())) : response;
const encode = (response: RangeResponse): Buffer => Buffer.from(RangeResponse.encode(response).finish());

describe("a range of many keys", () => {
  const keys = 3000;
  const value = "x".repeat(2000);

  async function openFilled(options?: FixtureOptions) {
    const fixture = openFixture(options);
    const { services, context } = fixture;
    for (let n = 0; n < keys; n += 100) {
      await services.kv.txn(txn({ success: times(100, (m) => op.put(keyAt(n + m), value)) }), context());
    }
    return fixture;
  }

  /** The clock stands still, so a long range stops at each yield until the test lets it continue, however fast the machine is. */
  async function openPausing() {
    const yields: (() => void)[] = [];
    const after = (delayMs: number, callback: () => void) => {
      if (delayMs > 0) return systemClock.after(delayMs, callback);
      yields.push(callback);
      return () => undefined;
    };
    const fixture = await openFilled({ clock: { ...systemClock, monotonicMs: () => 0, after } });
    /** Runs `work` at each yield of `reading`. */
    const atEachYield = async <T>(reading: Promise<T>, work: () => Promise<unknown>): Promise<T> => {
      const reader = { isDone: false };
      const markDone = () => (reader.isDone = true);
      reading.then(markDone, markDone);
      for (; !reader.isDone; await new Promise((resolve) => setImmediate(resolve))) {
        if (yields.length === 0) continue;
        await work();
        for (const resume of yields.splice(0)) resume();
      }
      return reading;
    };
    return { services: fixture.services, context: fixture.context, atEachYield };
  }

  it("yields to other requests and still reads at a single revision", async () => {
    const { services, context, atEachYield } = await openPausing();
    let puts = 0;
    const response = await atEachYield(services.kv.rangeEncoded(range("k", "l"), context()), async () => {
      await services.kv.put(put(keyAt(keys - 1), "new"), context());
      puts += 1;
    });
    // The first 700 keys are read without a yield, and the others in chunks of 400.
    expect(puts).toBe(6);
    expect(response).toBeInstanceOf(Encoded);
    const { kvs, more, count, header: head } = merged(response);
    expect([kvs.length, more, count, head]).toEqual([keys, false, BigInt(keys), header(31n)]);
    expect(kvs.map(({ key }) => text(key))).toEqual(Array.from({ length: keys }, (_, n) => keyAt(n)));
    expect(kvs.every((kv) => text(kv.value) === value)).toBe(true);
  });

  it("is read in chunks of at most 2048 keys, however small the keys are", () => {
    const sizes = [32];
    while (sizes.length < 12) sizes.push(nextChunkKeys(0, sizes.at(-1) ?? 0, 1_572_864));
    expect(sizes.slice(0, 4)).toEqual([32, 64, 128, 256]);
    expect(sizes.slice(-2)).toEqual([2048, 2048]);
  });

  it("survives a concurrent compaction at the latest revision, but fails at an explicit older revision", async () => {
    const { services, context, atEachYield } = await openPausing();
    let compactions = 0;
    const readAcrossCompaction = (revision: bigint) => {
      const before = compactions;
      return atEachYield(services.kv.range(range("k", "l", { revision }), context()), async () => {
        if (compactions > before) return;
        compactions += 1;
        const { header: head } = await services.kv.put(put("z"), context());
        await services.kv.compact({ revision: head?.revision ?? 0n, physical: true }, context());
      });
    };
    expect(await readAcrossCompaction(0n)).toMatchObject({ kvs: { length: keys }, header: header(32n) });
    const old = readAcrossCompaction(32n);
    await expect(old).rejects.toMatchObject(like(status.Compacted));
  });

  it.each([false, true])("continues after a time slice on the range thread (restarted: %s)", async (restarted) => {
    const { services, context, replica } = await openFilled();
    let offers = 0;
    const rangeOnWorker: RangeOnWorker = (request, position, done) => {
      offers += 1;
      void (async () => {
        if (restarted) await services.kv.put(put("k", "new"), context());
        const start = restarted ? { ...position, lastKey: undefined, revision: replica.state.revision() } : position;
        const { pairs, more, revision } = replica.state.rangeChunk(new ChunkCursor(request, start).nextRequest());
        done({
          restarted,
          revision,
          more,
          pairs: new Uint8Array(encodePairs(pairs)),
          taken: pairs.length,
          last: pairs.at(-1),
        });
      })();
      return true;
    };
    Object.assign(replica.state, { rangeOnWorker });
    const { kvs, count, header: head } = await services.kv.range(range("k", "l"), context());
    const expected = [...(restarted ? ["k"] : []), ...Array.from({ length: keys }, (_, n) => keyAt(n))];
    expect(kvs.map(({ key }) => text(key))).toEqual(expected);
    expect([count, head, offers]).toEqual([BigInt(expected.length), header(restarted ? 32n : 31n), 1]);
  });

  it("is read in one step after compactions have interrupted three attempts", async () => {
    const { services, context, replica } = await openFilled();
    const rangeChunk = replica.state.rangeChunk.bind(replica.state);
    let attempts = 0;
    replica.state.rangeChunk = (request) => {
      if (request.revision > 0n) throw new WireError(status.Compacted);
      attempts += 1;
      return rangeChunk(request);
    };
    expect([(await services.kv.range(range("k", "l"), context())).kvs.length, attempts]).toEqual([keys, 3]);
  });

  it("respects limit, keysOnly, descending order and revision filters", async () => {
    const { services, context } = await openFilled();
    for (const [more, length, first] of [
      [{ limit: 250n }, 250, 0],
      [{ keysOnly: true }, keys, 0],
      [{ sortOrder: 2 as const }, keys, keys - 1],
      [{ maxModRevision: 5n }, 400, 0],
    ] as const) {
      const request = range("k", "l", more);
      const whole = await services.kv.range(request, context());
      expect([whole.kvs.length, text(whole.kvs[0]?.key ?? new Uint8Array())]).toEqual([length, keyAt(first)]);
      expect([whole.count, whole.more]).toEqual([BigInt(keys), "limit" in more]);
      const encoded = merged(await services.kv.rangeEncoded(request, context()));
      expect(encode(encoded).equals(encode(whole))).toBe(true);
    }
  });

  it("is also encoded in chunks if it has a few large values", async () => {
    const { services, context } = openFixture();
    for (let n = 0; n < 5; n += 1) await services.kv.put(put(keyAt(n), "x".repeat(700_000)), context());
    const response = await services.kv.rangeEncoded(range("k", "l"), context());
    expect(response instanceof Encoded && response.chunks.map(({ length }) => Math.round(length / 100_000))).toEqual([
      7, 7, 7, 7, 7,
    ]);
    expect(encode(merged(response)).equals(encode(await services.kv.range(range("k", "l"), context())))).toBe(true);
  });

  it("does not block a shorter range", async () => {
    const { services, context, atEachYield } = await openPausing();
    const lengths = new Set<number>();
    await atEachYield(services.kv.range(range("k", "l"), context()), async () => {
      lengths.add((await services.kv.range(range("k", keyAt(40)), context())).kvs.length);
    });
    expect([...lengths]).toEqual([40]);
  });

  it("stops when the caller cancels, and lets the next range proceed", async () => {
    const { services, context } = await openFilled();
    const abort = new AbortController();
    const cancelled = services.kv.range(range("k", "l"), context(abort.signal));
    const next = services.kv.range(range("k", "l"), context());
    abort.abort();
    await expect(cancelled).rejects.toMatchObject(like(status.Canceled));
    expect((await next).kvs).toHaveLength(keys);
  });
});
