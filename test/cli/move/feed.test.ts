/** Tests how the mirror reads a backlog, against a model of a server that sends a watch 1,000 revisions at a time. */
import { setTimeout as delay } from "node:timers/promises";
import { expect, it } from "vitest";
import { WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import type { MovingCluster } from "../../../src/cli/transfer/move-cluster/moving-cluster.js";
import { RevisionFeed } from "../../../src/cli/transfer/move-cluster/revision-feed.js";

const last = 70_500;

/** Reads until the feed ends or has caught up. `store` may change meanwhile, and has skipped `skipped` revisions after `last`. */
async function read(store: { valueBytes: number; compacted: number; skipped?: number }, onTaken = () => {}) {
  const value = new Uint8Array(store.valueBytes);
  let [open, openMax] = [0, 0];
  const watch = ({ startRevision }: { startRevision: bigint }) => {
    openMax = Math.max(openMax, ++open);
    const close = async () => void open--;
    async function* responses() {
      for (let from = Number(startRevision); from <= last; from += 1_000) {
        await delay(1);
        const header = { revision: BigInt(last + (store.skipped ?? 0)) };
        if (from < store.compacted) yield WatchResponse.fromPartial({ canceled: true, compactRevision: 1n });
        const length = Math.min(1_000, last + 1 - from);
        const events = Array.from({ length }, (_, at) => ({ kv: { value, modRevision: BigInt(from + at) } }));
        yield WatchResponse.fromPartial({ header, events });
      }
      await new Promise(() => {});
    }
    return { close, [Symbol.asyncDispose]: close, [Symbol.asyncIterator]: responses };
  };
  const isReadable = async (revision: bigint) => revision <= last;
  const feed = new RevisionFeed({ raw: { watch }, isReadable } as unknown as MovingCluster, 1n);
  const numbers: number[] = [];
  while (numbers.length < last - 1 && feed.ending === undefined) {
    const revisions = await feed.take(1_000);
    for (const { number } of revisions) numbers.push(Number(number));
    onTaken();
  }
  const { ending } = feed;
  await feed[Symbol.asyncDispose]();
  expect([open, numbers.findIndex((number, at) => number !== at + 2)]).toEqual([0, -1]);
  return { count: numbers.length, openMax, ending };
}

it("reads a backlog in order through up to 32 watches", async () => {
  expect(await read({ valueBytes: 10, compacted: 0 })).toMatchObject({ count: last - 1, openMax: 32 });
});

it("does not wait for revisions that a recovery has skipped", async () => {
  expect(await read({ valueBytes: 10, compacted: 0, skipped: 1e11 })).toMatchObject({ count: last - 1, openMax: 32 });
});

it("uses one watch for large values", async () => {
  expect(await read({ valueBytes: 100_000, compacted: 0 })).toMatchObject({
    count: last - 1,
    openMax: 1,
  });
});

it("ends if the backlog is compacted", async () => {
  const store = { valueBytes: 10, compacted: 0 };
  const { count, ending } = await read(store, () => void (store.compacted += 10_000));
  expect([count < last - 1, ending]).toEqual([true, status.Compacted.message]);
});
