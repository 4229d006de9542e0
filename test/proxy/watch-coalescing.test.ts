/** Shared watches against a fake member, for event orders that a real member produces only by chance. */
import { PassThrough } from "node:stream";
import { expect, it, onTestFinished, vi } from "vitest";
import { type DeepPartial, WatchResponse } from "../../proto/gen/etcd/rpc.js";
import type { Caller } from "../../src/proxy/caller-metadata.js";
import { decodeUpstreamResponse } from "../../src/proxy/encoded-events.js";
import type { Members } from "../../src/proxy/member-selection.js";
import { toShape } from "../../src/proxy/upstream-watch.js";
import { Feeds, Subscription } from "../../src/proxy/watch-coalescing.js";

const key = Buffer.from("k");
const caller = { id: "" } as Caller;
const shape = toShape({ key, rangeEnd: Buffer.of() }, caller);
const header = { revision: 6n };
const events = [{ kv: { key, modRevision: 5n } }, { kv: { key, modRevision: 6n } }];

/** Starts a live feed that has revisions 5 and 6, and a watch from revision 5 that is not allowed to share it. */
async function startLateWatch() {
  vi.useFakeTimers({ toFake: ["setInterval", "setTimeout"] });
  const streams: PassThrough[] = [];
  const watch = async () => {
    const responses = new PassThrough({ objectMode: true });
    streams.push(responses);
    return { write: () => undefined, [Symbol.asyncIterator]: () => responses[Symbol.asyncIterator]() };
  };
  const feeds = new Feeds({ watch, onStalled: () => () => undefined } as unknown as Members, Buffer.of());
  onTestFinished(() => {
    feeds.close();
    vi.useRealTimers();
  });
  const respond = async (stream: number, response: DeepPartial<WatchResponse>) => {
    streams[stream]?.write(decodeUpstreamResponse(WatchResponse.encode(WatchResponse.create(response)).finish()));
    await new Promise(setImmediate);
  };
  const options = { shape, caller, onUpdate: () => undefined };
  const live = new Subscription(feeds, { ...options, start: 0, revision: 4 });
  await respond(0, { header: { revision: 4n }, created: true });
  await respond(0, { header, events });
  const late = new Subscription(feeds, { ...options, start: 5, revision: 6, mayShare: false });
  await respond(1, { header, created: true });
  return { live, late, respond, streams };
}

it("ends a watch as compacted if the member reports the compaction only after the feeds were merged", async () => {
  const { late, respond } = await startLateWatch();
  await vi.advanceTimersByTimeAsync(3_000);
  await respond(1, { header, canceled: true, compactRevision: 6n });
  expect(late.take()).toMatchObject({ kind: "compacted", response: { compactRevision: 6n } });
});

it("opens a new upstream watch if the late watch's stream breaks before delivering anything", async () => {
  const { live, late, streams } = await startLateWatch();
  streams[1]?.end();
  await new Promise(setImmediate);
  await vi.advanceTimersByTimeAsync(200);
  late.take();
  expect([late.feed === live.feed, streams.length]).toEqual([false, 3]);
});

it("shares the live feed once the member has delivered the watch's first revision", async () => {
  const { live, late, respond } = await startLateWatch();
  await respond(1, { header, events: events.slice(0, 1) });
  expect(late.take()).toMatchObject({ kind: "events", batches: [{ first: 5, last: 5 }] });
  await vi.advanceTimersByTimeAsync(1_000);
  expect(late.feed === live.feed).toBe(true);
});
