/** Example-based tests of the watch hub and its streams, including regressions for known watch bugs of etcd. */
import { describe, expect, it } from "vitest";
import { catchUp, drain, HubFixture, lines, takeAll, text, watching } from "./hub-fixture.js";
import { put, remove } from "./naive-store.js";

describe("creating a watcher", () => {
  it("sends created before any of its events", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a"));
    fixture.write(put("a"));
    expect(lines(drain(stream))).toEqual(["0 created @1", "0 events @2: put a@2"]);
  });

  it("assigns IDs from zero, skips those in use, and never reuses a freed ID", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { watchId: 1n }));
    stream.create(watching("a"));
    stream.create(watching("a"));
    stream.cancel(0n);
    stream.create(watching("a"));
    expect(lines(drain(stream))).toEqual([
      "1 created @1",
      "0 created @1",
      "2 created @1",
      "0 canceled @1",
      "3 created @1",
    ]);
  });

  it("accepts an ID chosen by the client, including a canceled or negative one", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { watchId: 7n }));
    stream.cancel(7n);
    stream.create(watching("a", { watchId: 7n }));
    stream.create(watching("a", { watchId: -5n }));
    expect(lines(drain(stream))).toEqual(["7 created @1", "7 canceled @1", "7 created @1", "-5 created @1"]);
  });

  it("rejects an ID that is in use, and the ID -1 that addresses all watchers", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { watchId: 7n }));
    stream.create(watching("b", { watchId: 7n }));
    stream.create(watching("b", { watchId: -1n }));
    fixture.write(put("b"));
    expect(lines(drain(stream))).toEqual(["7 created @1", "refused duplicateId @1", "refused duplicateId @1"]);
  });

  it("does not affect watcher 0 when it fails", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a"));
    stream.create(watching("b", { rangeEnd: "a" }));
    fixture.write(put("a"));
    expect(lines(drain(stream))).toEqual(["0 created @1", "refused emptyRange @1", "0 events @2: put a@2"]);
  });

  it("rejects a negative start revision before validating the range", () => {
    const stream = new HubFixture().open();
    stream.create(watching("b", { rangeEnd: "a", startRevision: -1 }));
    stream.create(watching("b", { startRevision: -1 }));
    expect(lines(drain(stream))).toEqual(["refused compacted @1", "refused compacted @1"]);
  });

  it("responds in request order", () => {
    const stream = new HubFixture().open();
    stream.create(watching("a", { watchId: 3n }));
    stream.create(watching("b", { rangeEnd: "a" }));
    stream.create(watching("a", { watchId: 2n }));
    expect(lines(drain(stream))).toEqual(["3 created @1", "refused emptyRange @1", "2 created @1"]);
  });
});

describe("a new watcher", () => {
  it("with start revision 0 starts after the current revision", () => {
    const fixture = new HubFixture();
    fixture.write(put("a"));
    const stream = fixture.open();
    stream.create(watching("a"));
    fixture.write(put("a"));
    expect(lines(drain(stream))).toEqual(["0 created @2", "0 events @3: put a@3"]);
  });

  it("replays history from a past revision in one message, then receives live events", () => {
    const fixture = new HubFixture();
    for (let n = 0; n < 3; n += 1) fixture.write(put("a"));
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 3 }));
    expect(lines(drain(stream))).toEqual(["0 created @4", "0 events @4: put a@3, put a@4"]);
    fixture.write(put("a"));
    expect(lines(drain(stream))).toEqual(["0 events @5: put a@5"]);
  });

  it("waits for a future start revision and receives no earlier events", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 4 }));
    for (let n = 0; n < 4; n += 1) fixture.write(put("a"));
    expect(lines(drain(stream))).toEqual(["0 created @1", "0 events @4: put a@4", "0 events @5: put a@5"]);
  });

  it("replays the delete at exactly the compacted revision", () => {
    const fixture = new HubFixture();
    fixture.write(put("a"));
    fixture.write(remove("a"));
    fixture.store.compact(3);
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 3 }));
    expect(lines(drain(stream))).toEqual(["0 created @3", "0 events @3: delete a@3"]);
  });

  it("gets created and then compacted if it starts below the compact revision, and is removed", () => {
    const fixture = new HubFixture();
    for (let n = 0; n < 4; n += 1) fixture.write(put("a"));
    fixture.store.compact(4);
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 3 }));
    expect(lines(drain(stream))).toEqual(["0 created @5", "0 compacted at 4"]);
    fixture.write(put("a"));
    expect(drain(stream)).toEqual([]);
    expect(fixture.hub.stats().watchers).toBe(0);
  });

  it("that was ended by a compaction keeps its ID until the client cancels it", () => {
    const fixture = new HubFixture();
    for (let n = 0; n < 4; n += 1) fixture.write(put("a"));
    fixture.store.compact(4);
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 3, watchId: 1n }));
    drain(stream);
    stream.create(watching("a", { watchId: 1n }));
    stream.create(watching("a"));
    stream.create(watching("a"));
    stream.requestProgress();
    stream.cancel(1n);
    stream.cancel(1n);
    stream.create(watching("a", { watchId: 1n }));
    expect(lines(drain(stream))).toEqual([
      "refused duplicateId @5",
      "0 created @5",
      "2 created @5",
      "-1 progress @5",
      "1 canceled @5",
      "1 created @5",
    ]);
  });

  it("is ended if its next revision is compacted while it is behind", () => {
    const fixture = new HubFixture({ queueMessagesMax: 1 });
    const stream = fixture.open();
    stream.create(watching("a"));
    takeAll(stream);
    for (let n = 0; n < 3; n += 1) fixture.write(put("a"));
    expect(fixture.hub.stats().slowWatchers).toBe(1);
    fixture.store.compact(4);
    expect(lines(drain(stream))).toEqual(["0 events @2: put a@2", "0 compacted at 4"]);
  });

  it("misses and repeats no event when the state is ahead of the hub's notifications", () => {
    const fixture = new HubFixture();
    fixture.write(put("a"));
    const early = fixture.store.apply(put("a"));
    const late = fixture.store.apply(put("a"));
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 2 }));
    stream.create(watching("a", { startRevision: 3 }));
    stream.create(watching("a", { startRevision: 4 }));
    expect(lines(drain(stream))).toEqual([
      "0 created @4",
      "1 created @4",
      "2 created @4",
      "0 events @4: put a@2, put a@3, put a@4",
    ]);
    fixture.hub.onApplied([early, late]);
    expect(lines(drain(stream)).toSorted()).toEqual([
      "1 events @3: put a@3",
      "1 events @4: put a@4",
      "2 events @4: put a@4",
    ]);
    fixture.write(put("a"));
    expect(drain(stream)).toHaveLength(3);
  });

  it("without a start revision starts at the state's revision, even if the hub has not been notified of it", () => {
    const fixture = new HubFixture();
    const [early, late] = [fixture.store.apply(put("a")), fixture.store.apply(put("a"))];
    const stream = fixture.open();
    stream.create(watching("a"));
    stream.requestProgress();
    fixture.hub.onApplied([early]);
    stream.requestProgress();
    fixture.hub.onApplied([late]);
    stream.requestProgress();
    fixture.write(put("a"));
    expect(lines(drain(stream))).toEqual(["0 created @3", "-1 progress @3", "0 events @4: put a@4"]);
  });

  it("is ended only if it needs compacted revisions, when a compaction happens between two reads of the state", () => {
    const fixture = new HubFixture();
    for (let n = 0; n < 3; n += 1) fixture.write(put("a"));
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 2 }));
    stream.create(watching("a", { startRevision: 4 }));
    fixture.store.compactUnseen(3);
    expect(lines(drain(stream))).toEqual(["0 created @4", "1 created @4", "0 compacted at 3", "1 events @4: put a@4"]);
  });
});

describe("events", () => {
  it("are sent as one message per revision, in transaction order", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { rangeEnd: "\0" }));
    fixture.write(put("b"), put("a"), remove("b"));
    expect(lines(drain(stream))).toEqual(["0 created @1", "0 events @2: put b@2, put a@2, delete b@2"]);
  });

  it("reach every kind of interval that contains the key, and no other", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    for (const [key, rangeEnd] of [
      ["b", ""],
      ["a", "c"],
      ["b", "\0"],
      ["a", "\0"],
      ["a", ""],
      ["b\0", "\0"],
      ["a", "b"],
    ] as const) {
      stream.create(watching(key, { rangeEnd }));
    }
    takeAll(stream);
    fixture.write(put("b"));
    expect(takeAll(stream).map((message) => "watchId" in message && message.watchId)).toEqual([0n, 1n, 3n, 2n]);
    expect(fixture.events).toBe(4);
  });

  it("are dropped by filters, and a watcher with both filters receives none", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { puts: false }));
    stream.create(watching("a", { deletes: false }));
    stream.create(watching("a", { puts: false, deletes: false }));
    takeAll(stream);
    fixture.write(put("a"));
    fixture.write(remove("a"));
    expect(lines(drain(stream))).toEqual(["1 events @2: put a@2", "0 events @3: delete a@3"]);
  });

  it("of a delete contain only the key and revision, plus the previous pair if requested", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { previousKv: true }));
    stream.create(watching("a"));
    takeAll(stream);
    fixture.write(put("a", "one"));
    fixture.write(put("a", "two"));
    fixture.write(remove("a"));
    const messages = takeAll(stream).flatMap((message) => (message.kind === "events" ? [message] : []));
    const previous = messages.map(({ watchId, events }) => [watchId, text(events[0]?.prevKv?.value)]);
    expect(previous).toEqual([
      [0n, ""],
      [1n, ""],
      [0n, "one"],
      [1n, ""],
      [0n, "two"],
      [1n, ""],
    ]);
    expect(messages.at(-2)?.events[0]?.kv).toMatchObject({ version: 0n, createRevision: 0n, lease: 0n });
  });

  it("stop after the canceled message, and canceling an unknown ID gets no response", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a"));
    fixture.write(put("a"));
    stream.cancel(0n);
    stream.cancel(5n);
    fixture.write(put("a"));
    expect(lines(drain(stream))).toEqual(["0 created @1", "0 events @2: put a@2", "0 canceled @2"]);
  });
});

describe("catching up", () => {
  it("sends up to 1000 revisions per message, each message with the store's revision", () => {
    const fixture = new HubFixture();
    for (let n = 0; n < 2500; n += 1) fixture.write(put("a"));
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 2 }));
    const [created, ...messages] = drain(stream);
    expect(created?.kind).toBe("created");
    const shapes = messages.map((message) => message.kind === "events" && [message.revision, message.events.length]);
    expect(shapes).toEqual([
      [2501, 1000],
      [2501, 1000],
      [2501, 500],
    ]);
  });

  it("ends a message early, between revisions, when values are large", () => {
    const fixture = new HubFixture({ catchUpMessageBytesMax: 3000, queueBytesMax: 100_000 });
    for (let n = 0; n < 3; n += 1) fixture.write(put("a", "x".repeat(1000)), put("b", "x".repeat(1000)));
    const stream = fixture.open();
    stream.create(watching("a", { rangeEnd: "\0", startRevision: 2 }));
    expect(lines(drain(stream))).toEqual([
      "0 created @4",
      "0 events @4: put a@2, put b@2, put a@3, put b@3",
      "0 events @4: put a@4, put b@4",
    ]);
  });

  it("reads the state once for all watchers that are behind at the same revision", () => {
    const fixture = new HubFixture();
    for (let n = 0; n < 10; n += 1) fixture.write(put("a"));
    const streams = Array.from({ length: 50 }, () => fixture.open());
    for (const stream of streams) stream.create(watching("a", { startRevision: 2 }));
    for (const stream of streams) expect(drain(stream)).toHaveLength(2);
    expect(fixture.store.reads).toHaveLength(1);
  });
});

describe("a slow consumer", () => {
  it("makes its watchers fall behind at the message limit, without losing, repeating or reordering events", () => {
    const fixture = new HubFixture({ queueMessagesMax: 4 });
    const stream = fixture.open();
    stream.create(watching("a"));
    takeAll(stream);
    for (let n = 0; n < 10; n += 1) fixture.write(put("a"));
    expect(stream.queued).toBe(4);
    expect(fixture.hub.stats()).toMatchObject({ slowWatchers: 1, pendingEvents: 4 });
    expect(lines(drain(stream))).toEqual([
      "0 events @2: put a@2",
      "0 events @3: put a@3",
      "0 events @4: put a@4",
      "0 events @5: put a@5",
      "0 events @11: put a@6, put a@7, put a@8, put a@9, put a@10, put a@11",
    ]);
    fixture.write(put("a"));
    expect(lines(drain(stream))).toEqual(["0 events @12: put a@12"]);
    expect(fixture.hub.stats()).toMatchObject({ slowWatchers: 0, pendingEvents: 0 });
  });

  it("also falls behind at the byte limit", () => {
    const fixture = new HubFixture({ queueBytesMax: 2000 });
    const stream = fixture.open();
    stream.create(watching("a"));
    takeAll(stream);
    for (let n = 0; n < 5; n += 1) fixture.write(put("a", "x".repeat(900)));
    expect(stream.queued).toBe(3);
    expect(drain(stream)).toHaveLength(4);
  });

  it("does not affect other streams", () => {
    const fixture = new HubFixture({ queueMessagesMax: 2 });
    const slow = fixture.open();
    const fast = fixture.open();
    for (const stream of [slow, fast]) stream.create(watching("a"));
    takeAll(fast);
    for (let n = 0; n < 5; n += 1) {
      fixture.write(put("a"));
      expect(lines(takeAll(fast))).toEqual([`0 events @${n + 2}: put a@${n + 2}`]);
    }
  });

  it("catches up the watcher that is furthest behind first, without exceeding the queue limit", () => {
    const fixture = new HubFixture({ queueMessagesMax: 3 });
    for (let n = 0; n < 4; n += 1) fixture.write(put("a"));
    const stream = fixture.open();
    for (const startRevision of [5, 4, 3, 2]) stream.create(watching("a", { startRevision }));
    takeAll(stream);
    catchUp(stream);
    expect(takeAll(stream).map((message) => "watchId" in message && message.watchId)).toEqual([3n, 2n, 1n]);
    expect(lines(drain(stream))).toEqual(["0 events @5: put a@5"]);
  });
});

describe("a requested progress notification", () => {
  it("is one message for all watchers, sent after the events that it covers", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a"));
    stream.create(watching("b"));
    fixture.write(put("a"));
    stream.requestProgress();
    expect(lines(drain(stream))).toEqual(["0 created @1", "1 created @1", "0 events @2: put a@2", "-1 progress @2"]);
  });

  it("is not sent if the stream has no watchers, is behind, or has a watcher with a future start revision", () => {
    const fixture = new HubFixture({ queueMessagesMax: 1 });
    const empty = fixture.open();
    const behind = fixture.open();
    const future = fixture.open();
    behind.create(watching("a"));
    future.create(watching("b"));
    future.create(watching("b", { startRevision: 100 }));
    fixture.write(put("a"));
    for (const stream of [empty, behind, future]) stream.requestProgress();
    expect(takeAll(empty)).toEqual([]);
    expect(lines(drain(behind))).toEqual(["0 created @1", "0 events @2: put a@2"]);
    expect(lines(drain(future))).toEqual(["0 created @1", "1 created @1"]);
  });

  it("never reports a revision of which the hub has not been notified", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a"));
    const unnotified = fixture.store.apply(put("a"));
    stream.requestProgress();
    fixture.hub.onApplied([unnotified]);
    stream.requestProgress();
    expect(lines(drain(stream))).toEqual(["0 created @1", "-1 progress @1", "0 events @2: put a@2", "-1 progress @2"]);
  });
});

describe("a periodic progress notification", () => {
  it("is sent every interval to a watcher that requested it, and skips one interval after events", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { progressNotify: true }));
    stream.create(watching("a"));
    takeAll(stream);
    fixture.tick(999);
    expect(takeAll(stream)).toEqual([]);
    fixture.tick(1);
    expect(lines(takeAll(stream))).toEqual(["0 progress @1"]);
    fixture.write(put("a"));
    takeAll(stream);
    fixture.tick();
    expect(takeAll(stream)).toEqual([]);
    fixture.tick();
    expect(lines(takeAll(stream))).toEqual(["0 progress @2"]);
  });

  it("covers changes outside the watcher's range", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { progressNotify: true }));
    takeAll(stream);
    fixture.write(put("b"));
    fixture.tick();
    expect(lines(takeAll(stream))).toEqual(["0 progress @2"]);
  });

  it("is not sent to a watcher until it has caught up, or if its start revision is in the future", () => {
    const fixture = new HubFixture();
    fixture.write(put("a"));
    const stream = fixture.open();
    stream.create(watching("b", { progressNotify: true, startRevision: 1 }));
    stream.create(watching("b", { progressNotify: true, startRevision: 100 }));
    takeAll(stream);
    fixture.tick();
    expect(takeAll(stream)).toEqual([]);
    drain(stream);
    fixture.tick();
    expect(lines(takeAll(stream))).toEqual(["0 progress @2"]);
  });

  it("is postponed while the queue is full", () => {
    const fixture = new HubFixture({ queueMessagesMax: 1 });
    const stream = fixture.open();
    stream.create(watching("a", { progressNotify: true }));
    fixture.tick();
    expect(lines(takeAll(stream))).toEqual(["0 created @1"]);
    fixture.tick();
    expect(lines(takeAll(stream))).toEqual(["0 progress @1"]);
  });
});

describe("after the state is replaced by a snapshot", () => {
  it("each watcher resumes from its own next revision, without gaps or duplicates", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a"));
    stream.create(watching("a", { startRevision: 6 }));
    fixture.write(put("a"));
    takeAll(stream);
    for (let n = 0; n < 3; n += 1) fixture.store.apply(put("a"));
    fixture.hub.restored();
    expect(lines(drain(stream))).toEqual(["0 events @5: put a@3, put a@4, put a@5"]);
    fixture.write(put("a"));
    expect(lines(drain(stream)).toSorted()).toEqual(["0 events @6: put a@6", "1 events @6: put a@6"]);
  });

  it("a watcher whose future start revision is in the snapshot receives its events", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a", { startRevision: 3 }));
    takeAll(stream);
    for (let n = 0; n < 3; n += 1) fixture.store.apply(put("a"));
    fixture.hub.restored();
    expect(lines(drain(stream))).toEqual(["0 events @4: put a@3, put a@4"]);
  });
});

describe("a stream", () => {
  it("leaves nothing behind in the hub when it is closed", () => {
    const fixture = new HubFixture();
    const stream = fixture.open();
    stream.create(watching("a"));
    stream.create(watching("a", { rangeEnd: "b", startRevision: 1 }));
    fixture.write(put("a"));
    expect(fixture.hub.stats()).toEqual({ streams: 1, watchers: 2, slowWatchers: 1, pendingEvents: 1 });
    stream.close();
    fixture.write(put("a"));
    expect(fixture.hub.stats()).toEqual({ streams: 0, watchers: 0, slowWatchers: 0, pendingEvents: 0 });
  });

  it("is woken whenever it has a queued message or needs to catch up", () => {
    const fixture = new HubFixture({ queueMessagesMax: 1 });
    let calls = 0;
    const stream = fixture.hub.open(() => {
      calls += 1;
    });
    stream.create(watching("a"));
    expect(calls).toBe(1);
    fixture.write(put("a"));
    expect(calls).toBe(2);
    expect(stream.behind).toBe(true);
  });
});

it("rejects revisions that arrive out of order", () => {
  const fixture = new HubFixture();
  const first = fixture.store.apply(put("a"));
  fixture.write(put("a"));
  expect(() => fixture.hub.onApplied([first])).toThrow(/in order/);
});

it("examines only a few watchers of other keys for a put", () => {
  const fixture = new HubFixture();
  const stream = fixture.open();
  const examined = new Set<object>();
  const track = (options: ReturnType<typeof watching>) => ({
    ...options,
    interval: new Proxy(options.interval, { get: (target, name) => (examined.add(target), Reflect.get(target, name)) }),
  });
  for (let n = 0; n < 2_000; n += 1) {
    stream.create(track(watching(`key/${n}`)));
    stream.create(track(watching(`range/${n}`, { rangeEnd: `range/${n}/` })));
  }
  examined.clear();
  fixture.write(put("range/1500"));
  expect(examined.size).toBeGreaterThan(0);
  expect(examined.size).toBeLessThan(100);
});
