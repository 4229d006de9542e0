/** Admission to the response cache, measured by cache hits and by watches on a fake member. */
import { expect, it, onTestFinished, vi } from "vitest";
import { RangeRequest } from "../../proto/gen/etcd/rpc.js";
import type { Members } from "../../src/proxy/member-selection.js";
import { Cache } from "../../src/proxy/range-cache.js";
import { Feeds } from "../../src/proxy/watch-coalescing.js";

function startCache() {
  vi.useFakeTimers({ toFake: ["setInterval", "setTimeout", "clearInterval", "clearTimeout", "performance"] });
  const watch = vi.fn<() => Promise<never>>(() => new Promise(() => {}));
  const feeds = new Feeds({ watch, onStalled: () => () => undefined } as unknown as Members, Buffer.of());
  const cache = new Cache(feeds);
  onTestFinished(() => {
    cache.close();
    feeds.close();
    vi.useRealTimers();
  });
  /** Repeats `rounds` times: reads the keys in order, then pauses. */
  const poll = async (keys: readonly string[], pauseMs: number, rounds: number) => {
    for (let round = 0; round < rounds; round += 1) {
      for (const key of keys) {
        const bytes = Buffer.from(key);
        const request = RangeRequest.create({ key: bytes, serializable: true });
        const read = { request, bytes, caller: { id: "", metadata: {} }, revisionMin: 0 };
        await cache.read(read, async () => ({ bytes, revision: 1 }));
      }
      vi.advanceTimersByTime(pauseMs);
    }
    return { hits: cache.hits, watches: watch.mock.calls.length };
  };
  return poll;
}

it("opens no watch for a key that is read less often than the TTL", async () => {
  expect(await startCache()(["k"], 10_000, 5)).toEqual({ hits: 0, watches: 0 });
});

it("caches a key that is read again within the TTL", async () => {
  expect(await startCache()(["k"], 1_000, 5)).toEqual({ hits: 3, watches: 1 });
});

it("stops caching a key whose entry expired without a hit, until it is read more often", async () => {
  const poll = startCache();
  expect(await poll(["k", "k"], 10_000, 5)).toEqual({ hits: 0, watches: 1 });
  expect(await poll(["k"], 100, 10)).toEqual({ hits: 6, watches: 2 });
});

it("retains its entries during a scan of more keys than it can hold", async () => {
  const keys = Array.from({ length: 2_100 }, (_, at) => `k${at}`);
  expect(await startCache()(keys, 1_000, 3)).toEqual({ hits: 2_048, watches: 2_048 });
});
