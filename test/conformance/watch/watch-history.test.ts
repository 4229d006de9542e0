/** Conformance: watches with a past or future start revision, batching of long histories, fragments and compaction. */

import { expect } from "vitest";
import type { WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import type { Context } from "../context.js";
import { conformance } from "../harness.js";
import { deleteOp, getHeader, putOp } from "../message-builders.js";
import type { Watch } from "./watch.js";

const MESSAGE_BYTES_MAX = 1_572_864 + 524_288;

/** Makes `count` puts, one revision each. */
async function putMany(t: Context, count: number): Promise<void> {
  for (let done = 0; done < count; done += 250) {
    const chunk = Math.min(250, count - done);
    await Promise.all(Array.from({ length: chunk }, () => t.put("k")));
  }
}

function revisions(t: Context, messages: readonly WatchResponse[]): number[] {
  return messages.flatMap(({ events }) => events.map(({ kv }) => t.since(kv?.modRevision)));
}

conformance("Watch from a revision", (test) => {
  test("replays history from start_revision, inclusive", async (t) => {
    await t.putAll("a", "b", "c");
    const watch = await t.watch({ startRevision: t.base + 2n });
    expect(t.formatEvents(await watch.events(2))).toEqual(["put b=b @2", "put c=c @3"]);
  });

  test("the current revision is replayed", async (t) => {
    await t.put("a", "v");
    const watch = await t.watch({ startRevision: t.base + 1n });
    expect(t.formatEvents(await watch.events(1))).toEqual(["put a=v @1"]);
  });

  test("start_revision 0 begins after the current revision", async (t) => {
    await t.put("a", "before");
    const watch = await t.watch({ startRevision: 0 });
    await t.put("a", "after");
    expect(t.formatEvents(await watch.events(1))).toEqual(["put a=after @2"]);
  });

  test("starting at the next revision delivers the next write", async (t) => {
    const watch = await t.watch({ startRevision: t.base + 1n });
    await t.put("a", "v");
    expect(t.formatEvents(await watch.events(1))).toEqual(["put a=v @1"]);
  });

  test("a future start_revision skips the events before it", async (t) => {
    const watch = await t.watch({ startRevision: t.base + 3n });
    await t.putAll("a", "b", "c", "d");
    expect(t.formatEvents(await watch.events(2))).toEqual(["put c=c @3", "put d=d @4"]);
  });

  test("sends the created response first, with the current revision", async (t) => {
    await t.putAll("a", "b");
    const watch = t.watchStream();
    const created = await watch.create({ ...t.everything, startRevision: t.base + 1n });
    expect(created.events).toEqual([]);
    expect(t.since(getHeader(created).revision)).toBe(2);
  });

  test("switches from history to live events without gaps or duplicates", async (t) => {
    await putMany(t, 20);
    const watch = t.watchStream();
    watch.send({ ...t.everything, startRevision: t.base + 1n });
    await putMany(t, 20);
    await watch.next();
    const events = await watch.events(40);
    expect(events.map(({ kv }) => t.since(kv?.modRevision))).toEqual(Array.from({ length: 40 }, (_, i) => i + 1));
  });

  test("sends a short history in one message, with the current revision in the header", async (t) => {
    await t.putAll("a", "b", "c");
    await t.client.put({ key: Buffer.from(`other-${t.prefix}`) });
    const watch = await t.watch({ startRevision: t.base + 1n });
    const message = await watch.next();
    expect(message.events).toHaveLength(3);
    expect(t.since(getHeader(message).revision)).toBe(4);
  });

  test("replays deletes", async (t) => {
    await t.put("a", "v");
    await t.del("a");
    const watch = await t.watch({ startRevision: t.base + 1n });
    expect(t.formatEvents(await watch.events(2))).toEqual(["put a=v @1", "delete a @2"]);
  });

  test("resuming at the last revision + 1 delivers each event exactly once", async (t) => {
    await t.putAll("a", "b");
    const first = await t.watch({ startRevision: t.base + 1n });
    const last = (await first.events(2)).at(-1)?.kv?.modRevision ?? 0n;
    first.cancelStream();
    await t.putAll("c", "d");
    const second = await t.watch({ startRevision: last + 1n });
    expect(t.formatEvents(await second.events(2))).toEqual(["put c=c @3", "put d=d @4"]);
  });

  test("a single-key watcher gets only that key's history", async (t) => {
    await t.putAll("a", "b", "a", "c", "a");
    const watch = await t.watch({ key: t.key("a"), rangeEnd: new Uint8Array(0), startRevision: t.base + 1n });
    expect(t.formatEvents(await watch.events(3))).toEqual(["put a=a @1", "put a=a @3", "put a=a @5"]);
  });
});

conformance("Watch batches", (test) => {
  test("sends 2500 revisions in batches of 1000, 1000 and 500, each with the current revision in the header", async (t) => {
    await putMany(t, 2500);
    const watch = await t.watch({ startRevision: t.base + 1n });
    const messages = await watch.take(3);
    expect(messages.map(({ events }) => events.length)).toEqual([1000, 1000, 500]);
    expect(revisions(t, messages)).toEqual(Array.from({ length: 2500 }, (_, index) => index + 1));
    expect(messages.map((message) => t.since(getHeader(message).revision))).toEqual([2500, 2500, 2500]);
  });

  test("a batch counts revisions, not events, and never splits a revision", async (t) => {
    await putMany(t, 999);
    await t.client.txn({ success: ["x", "y", "z"].map((name) => putOp(t.key(name))) });
    await putMany(t, 5);
    const watch = await t.watch({ startRevision: t.base + 1n });
    const messages = await watch.take(2);
    expect(messages.map(({ events }) => events.length)).toEqual([1002, 5]);
  });

  test("a prefix delete counts as one revision of a batch", async (t) => {
    await t.putBatched(1500);
    await t.client.txn({ success: [deleteOp(t.everything.key, t.everything)] });
    const watch = await t.watch({ startRevision: t.base + 16n });
    const message = await watch.next();
    expect(message.events).toHaveLength(1500);
    expect(new Set(message.events.map(({ kv }) => kv?.modRevision)).size).toBe(1);
  });
});

async function expectSmallFragments(watch: Watch, eventCount: number): Promise<void> {
  let left = eventCount;
  while (left > 0) {
    const { events } = await watch.next();
    left -= events.length;
    const size = events.reduce((sum, { kv, prevKv }) => sum + (kv?.value.length ?? 0) + (prevKv?.value.length ?? 0), 0);
    if (events.length > 1) expect(size).toBeLessThan(MESSAGE_BYTES_MAX);
  }
}

conformance("Watch fragments", (test) => {
  const value = "x".repeat(700_000);

  /** Puts two 0.7 MB values twice. With prev_kv the second revision is 2.8 MB, which exceeds the message limit. */
  async function putTwoLargeRevisions(t: Context): Promise<void> {
    for (let round = 0; round < 2; round += 1) {
      await t.client.txn({ success: [putOp(t.key("a"), value), putOp(t.key("b"), value)] });
    }
  }

  test("without fragment a large revision is one large message", async (t) => {
    await putTwoLargeRevisions(t);
    const watch = await t.watch({ startRevision: t.base + 2n, prevKv: true });
    const message = await watch.next();
    expect(revisions(t, [message])).toEqual([2, 2]);
    expect(message.events.map(({ prevKv }) => prevKv?.value.length)).toEqual([700_000, 700_000]);
    expect(message.fragment).toBe(false);
  });

  test("with fragment a large revision is split, all but the last fragment are flagged, and all share the ID and header", async (t) => {
    const watch = await t.watch({ startRevision: t.base + 2n, prevKv: true, fragment: true, watchId: 3 });
    await putTwoLargeRevisions(t);
    const fragments: WatchResponse[] = [];
    do fragments.push(await watch.next());
    while (fragments.at(-1)?.fragment === true);
    expect(fragments.length).toBeGreaterThan(1);
    expect(revisions(t, fragments)).toEqual([2, 2]);
    expect(new Set(fragments.map(({ watchId }) => watchId))).toEqual(new Set([3n]));
    for (const part of fragments) expect(part.header).toEqual(fragments[0]?.header);
  });

  test("only the revision that exceeds the limit is fragmented", async (t) => {
    const watch = await t.watch({ prevKv: true, fragment: true });
    await putTwoLargeRevisions(t);
    expect(await watch.next()).toMatchObject({ fragment: false, events: { length: 2 } });
    expect(await watch.next()).toMatchObject({ fragment: true, events: { length: 1 } });
    expect(await watch.next()).toMatchObject({ fragment: false, events: { length: 1 } });
  });

  test("without fragment a large history has no split revision and no flagged message", async (t) => {
    for (let round = 0; round < 3; round += 1) await putTwoLargeRevisions(t);
    const watch = await t.watch({ startRevision: t.base + 1n });
    const seen: number[] = [];
    while (seen.length < 12) {
      const message = await watch.next();
      expect(message.fragment).toBe(false);
      expect(message.events.length % 2).toBe(0);
      seen.push(...revisions(t, [message]));
    }
    expect(seen).toEqual([1, 1, 2, 2, 3, 3, 4, 4, 5, 5, 6, 6]);
  });

  test("every fragment with several events is below the limit", async (t) => {
    for (const name of "abcdefgh") await t.put(name, value);
    const watch = await t.watch({ prevKv: true, fragment: true });
    await t.client.txn({ success: [deleteOp(t.everything.key, t.everything)] });
    await expectSmallFragments(watch, 8);
  });

  test(
    "historical events are fragmented like live events",
    async (t) => {
      for (let round = 0; round < 2; round += 1) await putTwoLargeRevisions(t);
      await expectSmallFragments(await t.watch({ startRevision: t.base + 1n, fragment: true }), 8);
      const watch = await t.watch({ startRevision: t.base + 4n, prevKv: true, fragment: true });
      expect(await watch.next()).toMatchObject({ fragment: true, events: { length: 1 } });
      expect(await watch.next()).toMatchObject({ fragment: false, events: { length: 1 } });
    },
    { oursOnly: "etcd does not fragment history that it read before it confirmed the watch" },
  );

  test("small messages are not fragmented", async (t) => {
    const watch = await t.watch({ fragment: true });
    await t.client.txn({ success: [putOp(t.key("a")), putOp(t.key("b"))] });
    expect(await watch.next()).toMatchObject({ fragment: false, events: { length: 2 } });
  });

  test("a single event near the request limit is not split", async (t) => {
    const watch = await t.watch({ fragment: true });
    await t.put("a", "x".repeat(1_500_000));
    expect(await watch.next()).toMatchObject({ fragment: false, events: { length: 1 } });
  });
});

conformance("Watch and compaction", (test) => {
  test("a watch that starts below the compact revision is created, then canceled with the compact revision", async (t) => {
    await t.putAll("a", "b", "c");
    await t.client.compact({ revision: t.base + 3n });
    const watch = t.watchStream();
    const created = await watch.create({ ...t.everything, startRevision: t.base + 1n });
    expect(created).toMatchObject({ watchId: 0n, created: true, canceled: false, compactRevision: 0n });
    const canceled = await watch.next();
    expect(canceled).toMatchObject({
      watchId: 0n,
      created: false,
      canceled: true,
      compactRevision: t.base + 3n,
      cancelReason: "",
      events: [],
    });
    expect(getHeader(canceled).revision).toBe(0n);
  });

  test("other watchers on the stream are unaffected", async (t) => {
    await t.putAll("a", "b", "c");
    await t.client.compact({ revision: t.base + 3n });
    const watch = t.watchStream();
    await watch.create(t.everything);
    await watch.create({ ...t.everything, startRevision: t.base + 1n });
    expect(await watch.next()).toMatchObject({ watchId: 1n, canceled: true });
    await t.put("d", "v");
    expect(await watch.next()).toMatchObject({ watchId: 0n, events: { length: 1 } });
  });

  test("a start at the compact revision is allowed and replays from there", async (t) => {
    await t.putAll("a", "b", "c");
    await t.client.compact({ revision: t.base + 2n });
    const watch = await t.watch({ startRevision: t.base + 2n });
    expect(t.formatEvents(await watch.events(2))).toEqual(["put b=b @2", "put c=c @3"]);
  });

  test("a delete at exactly the compact revision is still delivered", async (t) => {
    await t.put("a", "v");
    await t.del("a");
    await t.put("b", "v");
    await t.client.compact({ revision: t.base + 2n, physical: true });
    const watch = await t.watch({ startRevision: t.base + 2n });
    expect(t.formatEvents(await watch.events(2))).toEqual(["delete a @2", "put b=v @3"]);
  });

  test("a synced watcher is unaffected by a compaction", async (t) => {
    const watch = await t.watch();
    await t.putAll("a", "b");
    await t.client.compact({ revision: t.base + 2n, physical: true });
    await t.put("c", "c");
    expect(t.formatEvents(await watch.events(3))).toEqual(["put a=a @1", "put b=b @2", "put c=c @3"]);
  });

  test("a watcher with a future start revision survives a compaction", async (t) => {
    const watch = await t.watch({ startRevision: t.base + 3n });
    await t.putAll("a", "b");
    await t.client.compact({ revision: t.base + 2n });
    await t.put("c", "c");
    expect(t.formatEvents(await watch.events(1))).toEqual(["put c=c @3"]);
  });

  test("prev_kv is absent if the previous revision is compacted", async (t) => {
    await t.put("a", "one");
    await t.put("a", "two");
    await t.put("a", "three");
    await t.client.compact({ revision: t.base + 2n, physical: true });
    const watch = await t.watch({ startRevision: t.base + 2n, prevKv: true });
    const events = await watch.events(2);
    expect(events.map(({ prevKv }) => t.summarize(prevKv)?.value)).toEqual([undefined, "two"]);
  });

  test("the ID of a watcher canceled by compaction stays in use until the client cancels it too", async (t) => {
    await t.putAll("a", "b", "c");
    await t.client.compact({ revision: t.base + 3n });
    const watch = t.watchStream();
    await watch.create({ ...t.everything, startRevision: t.base + 1n, watchId: 4 });
    expect(await watch.next()).toMatchObject({ watchId: 4n, canceled: true });
    expect(await watch.create({ ...t.everything, watchId: 4 })).toMatchObject({ watchId: -1n, canceled: true });
    watch.cancel(4n);
    expect(await watch.next()).toMatchObject({ watchId: 4n, canceled: true, compactRevision: 0n });
    expect(await watch.create({ ...t.everything, watchId: 4 })).toMatchObject({ watchId: 4n, canceled: false });
  });
});
