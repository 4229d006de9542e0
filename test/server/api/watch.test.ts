/** The Watch service: response formats, the stream's lifecycle, and slow or disconnected clients. */

import { setImmediate as nextIteration } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { afterEach, describe, expect, it, vi } from "vitest";
import { type WatchRequest, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { toBytes } from "../../../src/http2/outgoing-bytes.js";
import type { Encoded } from "../../../src/serving/grpc/handler-types.js";
import { type ApiFixture, clusterId, type FixtureOptions, memberId, useFixtures } from "./fixture.js";
import {
  bytes,
  del,
  Inbox,
  like,
  next,
  op,
  open,
  put,
  text,
  txn,
  watchCancel,
  watchCreate,
  watchProgress,
} from "./wire.js";

const openFixture = useFixtures(afterEach);

interface OpenWatch {
  readonly fixture: ApiFixture;
  readonly requests: Inbox<WatchRequest>;
  readonly responses: AsyncIterator<WatchResponse>;
  readonly abort: AbortController;
}

function openWatch(options?: FixtureOptions): OpenWatch {
  const fixture = openFixture(options);
  const requests = new Inbox<WatchRequest>();
  const abort = new AbortController();
  const responses = fixture.services.watch.watch(requests, fixture.context(abort.signal))[Symbol.asyncIterator]();
  return { fixture, requests, responses, abort };
}

const defaults = {
  watchId: 0n,
  created: false,
  canceled: false,
  compactRevision: 0n,
  cancelReason: "",
  fragment: false,
  events: [],
};
const header = (revision: bigint) => ({ clusterId, memberId, revision, raftTerm: 2n });

describe("watch responses", () => {
  it("report creation, events and cancellation", async () => {
    const { fixture, requests, responses } = openWatch();
    requests.send(watchCreate("a"));
    expect(await next(responses)).toEqual({ ...defaults, header: header(1n), created: true });
    await fixture.services.kv.put(put("a", "v"), fixture.context());
    const event = await next(responses);
    expect(event).toMatchObject({ ...defaults, header: header(2n), events: [{ type: 0, prevKv: undefined }] });
    expect([text(event.events[0]?.kv?.key), text(event.events[0]?.kv?.value)]).toEqual(["a", "v"]);
    requests.send(watchCancel(5n), watchCancel(0n));
    expect(await next(responses)).toEqual({ ...defaults, header: header(2n), canceled: true });
  });

  it.each([
    ["an empty range", watchCreate("b", { rangeEnd: bytes("a") }), "mvcc: watcher range is empty"],
    [
      "the reserved watch ID -1",
      watchCreate("b", { watchId: -1n }),
      "mvcc: duplicate watch ID provided on the WatchStream",
    ],
    ["a negative start revision", watchCreate("b", { startRevision: -1n }), status.Compacted.message],
  ])("reject %s with watch ID -1", async (_what, request, cancelReason) => {
    const { requests, responses } = openWatch();
    requests.send(request);
    const refused = { ...defaults, header: header(1n), watchId: -1n, created: true, canceled: true, cancelReason };
    expect(await next(responses)).toEqual(refused);
  });

  it("report a compacted start revision as created, then canceled with no reason and header revision 0", async () => {
    const { fixture, requests, responses } = openWatch();
    for (let n = 0; n < 4; n += 1) await fixture.services.kv.put(put("a"), fixture.context());
    await fixture.services.kv.compact({ revision: 4n, physical: false }, fixture.context());
    requests.send(watchCreate("a", { startRevision: 3n, watchId: 6n }));
    expect(await next(responses)).toEqual({ ...defaults, header: header(5n), watchId: 6n, created: true });
    const canceled = { ...defaults, header: header(0n), watchId: 6n, canceled: true, compactRevision: 4n };
    expect(await next(responses)).toEqual(canceled);
  });

  it("have watch ID -1 and the current revision for a progress request", async () => {
    const { fixture, requests, responses } = openWatch();
    requests.send(watchProgress, watchCreate("a"));
    await next(responses);
    await fixture.services.kv.put(put("b"), fixture.context());
    requests.send(watchProgress);
    expect(await next(responses)).toEqual({ ...defaults, header: header(2n), watchId: -1n });
  });

  it("are unaffected by an empty request or an unknown filter", async () => {
    const { fixture, requests, responses } = openWatch();
    requests.send({ requestUnion: undefined }, watchCreate("a", { filters: [9 as never, 1] }));
    await next(responses);
    await fixture.services.kv.put(put("a"), fixture.context());
    await fixture.services.kv.deleteRange(del("a"), fixture.context());
    await fixture.services.kv.put(put("a"), fixture.context());
    expect((await next(responses)).header?.revision).toBe(2n);
    expect((await next(responses)).header?.revision).toBe(4n);
  });
});

describe("a watch", () => {
  it("treats an empty key as one zero byte, which matches all keys with an open end", async () => {
    const { fixture, requests, responses } = openWatch();
    requests.send(watchCreate(""), watchCreate("", { rangeEnd: bytes(open) }));
    await next(responses);
    await next(responses);
    await fixture.services.kv.txn(txn({ success: [op.put("\0"), op.put("a")] }), fixture.context());
    const seen = [await next(responses), await next(responses)].map(({ watchId, events }) => [watchId, events.length]);
    expect(seen).toEqual([
      [0n, 1],
      [1n, 2],
    ]);
  });

  it("accepts a start revision that no store will reach", async () => {
    const { requests, responses } = openWatch();
    requests.send(watchCreate("a", { startRevision: 2n ** 63n - 1n }), watchProgress, watchCancel(0n));
    expect((await next(responses)).created).toBe(true);
    expect((await next(responses)).canceled).toBe(true);
  });

  it("replays history and then continues with live events", async () => {
    const { fixture, requests, responses } = openWatch();
    for (let n = 0; n < 3; n += 1) await fixture.services.kv.put(put("a"), fixture.context());
    requests.send(watchCreate("a", { startRevision: 1n }));
    await next(responses);
    expect((await next(responses)).events).toHaveLength(3);
    await fixture.services.kv.put(put("a"), fixture.context());
    expect((await next(responses)).events).toHaveLength(1);
  });

  it("includes prev_kv only on request", async () => {
    const { fixture, requests, responses } = openWatch();
    await fixture.services.kv.put(put("a", "old"), fixture.context());
    requests.send(watchCreate("a", { prevKv: true }), watchCreate("a"));
    await next(responses);
    await next(responses);
    await fixture.services.kv.deleteRange(del("a"), fixture.context());
    const previous = [await next(responses), await next(responses)].map(({ events }) => text(events[0]?.prevKv?.value));
    expect(previous).toEqual(["old", ""]);
  });
});

describe("fragments", () => {
  const limits = { requestBytesMax: 1024 };
  const bytesMax = 1024 + 512 * 1024;

  async function watchLargeTxn(fragment: boolean): Promise<WatchResponse[]> {
    const { fixture, requests, responses } = openWatch({ limits });
    requests.send(
      watchCreate("a", { rangeEnd: bytes("z"), fragment, watchId: 4n }),
      watchCreate("a", { rangeEnd: bytes("b") }),
    );
    await next(responses);
    await next(responses);
    const value = "x".repeat(100_000);
    await fixture.services.kv.txn(
      txn({ success: Array.from({ length: 12 }, (_, n) => op.put(`k${n}`, value)) }),
      fixture.context(),
    );
    await fixture.services.kv.put(put("k0"), fixture.context());
    const fragments: WatchResponse[] = [];
    for (;;) {
      const response = await next(responses);
      if (response.header?.revision === 3n) return fragments;
      fragments.push(response);
    }
  }

  it("split one revision by size, in order, with the fragment flag on all but the last", async () => {
    const fragments = await watchLargeTxn(true);
    expect(fragments.map(({ events, fragment }) => [events.length, fragment])).toEqual([
      [5, true],
      [5, true],
      [2, false],
    ]);
    for (const response of fragments) {
      expect(WatchResponse.encode(response).finish().length).toBeLessThan(bytesMax);
      expect([response.watchId, response.header?.revision]).toEqual([4n, 2n]);
    }
    const keys = fragments.flatMap(({ events }) => events.map(({ kv }) => text(kv?.key)));
    expect(keys).toEqual(Array.from({ length: 12 }, (_, n) => `k${n}`));
  });

  it("are used only on request, whatever the size", async () => {
    expect((await watchLargeTxn(false)).map(({ events }) => events.length)).toEqual([12]);
  });

  it("never split a single event", async () => {
    const { fixture, requests, responses } = openWatch({ limits });
    requests.send(watchCreate("a", { fragment: true }));
    await next(responses);
    await fixture.services.kv.put(put("a", "x".repeat(600_000)), fixture.context());
    expect(await next(responses)).toMatchObject({ fragment: false, events: [{ type: 0 }] });
  });
});

it("a long message is encoded in chunks, once for all its watchers", async () => {
  const fixture = openFixture({ watchLimits: { sliceCostMax: 100 } });
  const streams = [0, 1].map(() => {
    const requests = new Inbox<WatchRequest>();
    requests.send(watchCreate("k", { rangeEnd: bytes("l") }));
    return fixture.services.watch.watchEncoded(requests, fixture.context())[Symbol.asyncIterator]();
  });
  await Promise.all(streams.map(next));
  const keys = Array.from({ length: 12 }, (_, n) => `k${n}`);
  await fixture.services.kv.txn(
    txn({ success: keys.map((key) => op.put(key, "x".repeat(70_000))) }),
    fixture.context(),
  );
  const [first = [], second = []] = (await Promise.all(streams.map(next))).map(
    (message) => (message as Encoded).chunks,
  );
  expect(first).toHaveLength(7);
  expect(first.slice(1).every((chunk, at) => chunk === second[at + 1])).toBe(true);
  expect(WatchResponse.decode(Buffer.concat(first.map(toBytes))).events.map(({ kv }) => text(kv?.key))).toEqual(keys);
});

it("large events are sent over several event-loop iterations, and a small event does not wait for them", async () => {
  const fixture = openFixture({ watchLimits: { sliceCostMax: 500 } });
  const streams = [...Array.from({ length: 20 }, () => "large"), "small"].map((key) => {
    const requests = new Inbox<WatchRequest>();
    requests.send(watchCreate(key));
    return fixture.services.watch.watch(requests, fixture.context())[Symbol.asyncIterator]();
  });
  await Promise.all(streams.map(next));
  let iteration = 0;
  let counter = setImmediate(function count() {
    iteration += 1;
    counter = setImmediate(count);
  });
  const received = Promise.all(streams.map((stream) => next(stream).then(() => iteration)));
  const puts = [op.put("large", "x".repeat(100_000)), op.put("small", "x")];
  await fixture.services.kv.txn(txn({ success: puts }), fixture.context());
  const iterations = await received.finally(() => clearImmediate(counter));
  expect(new Set(iterations).size).toBeGreaterThanOrEqual(7);
  expect(iterations.at(-1)).toBe(iterations[0]);
});

describe("the stream", () => {
  it("stays open after the client half-closes", async () => {
    const { fixture, requests, responses } = openWatch();
    requests.send(watchCreate("a"));
    await next(responses);
    requests.close();
    await fixture.services.kv.put(put("a"), fixture.context());
    expect((await next(responses)).events).toHaveLength(1);
  });

  it("ends and removes its watchers when the caller cancels", async () => {
    const { fixture, requests, responses, abort } = openWatch();
    requests.send(watchCreate("a"));
    await next(responses);
    const waiting = responses.next();
    abort.abort();
    await expect(waiting).rejects.toMatchObject(like(status.WatchCanceled));
    expect(fixture.hub.stats()).toMatchObject({ streams: 0, watchers: 0 });
  });

  it("fails with the abort reason", async () => {
    const { responses, abort } = openWatch();
    const waiting = responses.next();
    const { WireError } = await import("../../../proto/status.js");
    abort.abort(new WireError(status.NoLeader));
    await expect(waiting).rejects.toMatchObject(like(status.NoLeader));
  });

  it("fails when the request stream fails", async () => {
    const { fixture, requests, responses } = openWatch();
    const waiting = responses.next();
    requests.fail(new Error("bad frame"));
    await expect(waiting).rejects.toThrow("bad frame");
    expect(fixture.hub.stats().streams).toBe(0);
  });

  it("is closed when the consumer stops iterating", async () => {
    const { fixture, requests, responses } = openWatch();
    requests.send(watchCreate("a"));
    await next(responses);
    await responses.return?.();
    expect(fixture.hub.stats()).toMatchObject({ streams: 0, watchers: 0 });
  });

  it("stops reading requests while the client is not reading responses", async () => {
    const { requests, responses } = openWatch({ watchLimits: { queueMessagesMax: 4 } });
    requests.send(...Array.from({ length: 50 }, () => watchCreate("a")));
    await next(responses);
    expect(requests.unread).toBeGreaterThan(40);
    for (let n = 1; n < 50; n += 1) expect((await next(responses)).watchId).toBe(BigInt(n));
    expect(requests.unread).toBe(0);
  });

  it("delivers every event to a slow client exactly once and in order, with a bounded queue", async () => {
    const { fixture, requests, responses } = openWatch({ watchLimits: { queueMessagesMax: 8, blockRevisionsMax: 50 } });
    requests.send(watchCreate("a"));
    await next(responses);
    for (let n = 0; n < 500; n += 1) await fixture.services.kv.put(put("a"), fixture.context());
    expect(fixture.hub.stats().pendingEvents).toBeLessThanOrEqual(8);
    const revisions: bigint[] = [];
    while (revisions.length < 500) {
      const { events } = await next(responses);
      revisions.push(...events.map(({ kv }) => kv?.modRevision ?? 0n));
    }
    expect(revisions).toEqual(Array.from({ length: 500 }, (_, n) => BigInt(n + 2)));
  });
});

it("holds nothing of a large message once the stream is idle again", async () => {
  setFlagsFromString("--expose-gc");
  const collectGarbage = runInNewContext("gc") as () => void;
  const fixture = openFixture({ watchLimits: { catchUpMessageBytesMax: 1000 } });
  const requests = new Inbox<WatchRequest>();
  const responses = fixture.services.watch.watchEncoded(requests, fixture.context())[Symbol.asyncIterator]();
  requests.send(watchCreate("a", { rangeEnd: bytes("b") }));
  await responses.next();
  const success = ["a1", "a2", "a3"].map((key) => op.put(key, "v".repeat(100_000)));
  await fixture.services.kv.txn(txn({ success }), fixture.context());
  const chunk = await responses.next().then(({ value }) => new WeakRef((value as Encoded).chunks.at(-1) ?? {}));
  responses.next().catch(() => undefined);
  await expect
    .poll(async () => {
      await nextIteration();
      collectGarbage();
      return chunk.deref() === undefined;
    })
    .toBe(true);
});

it("asks the transport to reset a stream whose unsent events block another watch", async () => {
  const watchLimits = { catchUpMessageBytesMax: 1000, revisionBytesMax: 350_000, blockedMsMax: 600 };
  const fixture = openFixture({ watchLimits });
  const resets = { a: vi.fn(() => false), b: vi.fn(() => false) };
  const streams = (["a", "b"] as const).map((prefix) => {
    const requests = new Inbox<WatchRequest>();
    requests.send(watchCreate(prefix, { rangeEnd: bytes(`${prefix}~`) }));
    const context = { ...fixture.context(), resetIfUnread: resets[prefix] };
    return fixture.services.watch.watch(requests, context)[Symbol.asyncIterator]();
  });
  await Promise.all(streams.map(next));
  for (const prefix of ["a", "b"]) {
    const success = [1, 2, 3].map((n) => op.put(`${prefix}${n}`, "v".repeat(100_000)));
    await fixture.services.kv.txn(txn({ success }), fixture.context());
  }
  expect(await next(streams[1] as AsyncIterator<WatchResponse>)).toMatchObject({
    canceled: true,
    cancelReason: expect.stringContaining("the unsent events of other watches"),
  });
  expect(resets.a).toHaveBeenCalledWith(Infinity);
  expect(resets.b).not.toHaveBeenCalled();
});
