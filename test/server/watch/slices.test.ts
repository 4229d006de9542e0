/** Live delivery of a large revision, and catching up on it, run in slices of bounded work. */
import { describe, expect, it, vi } from "vitest";
import { type Block, CatchUpReader } from "../../../src/server/watch/catch-up.js";
import type { WatchMessage, WatchStream } from "../../../src/server/watch/stream.js";
import type { WatchLimits } from "../../../src/server/watch/watcher.js";
import { catchUp, drain, HubFixture, lines, takeAll, watching } from "./hub-fixture.js";
import { put, remove } from "./naive-store.js";

const keys = Array.from({ length: 600 }, (_, n) => `k${n}`);
const allKeys = { rangeEnd: "l", previousKv: true };

/** Returns a hub whose revision 2 contains the keys. A slice covers about 50 events with their previous values. */
function filled(limits: Partial<WatchLimits> = {}): HubFixture {
  const fixture = new HubFixture({ sliceCostMax: 600, ...limits });
  fixture.write(...keys.map((key) => put(key)));
  return fixture;
}

/** Returns the largest number of changes read from the store by `start` or by any later slice. */
function longestSlice(fixture: HubFixture, start: () => void): number {
  let before = fixture.store.changesRead;
  let longest = 0;
  start();
  do {
    longest = Math.max(longest, fixture.store.changesRead - before);
    before = fixture.store.changesRead;
  } while (fixture.slice());
  return longest;
}

function shape(messages: readonly WatchMessage[]): string[] {
  return messages.map((message) => {
    if (message.kind !== "events") return lines([message]).join();
    const previous = message.events.filter(({ prevKv }) => prevKv !== undefined);
    return `${message.watchId}: ${message.events.length} events, ${previous.length} previous`;
  });
}

function deleteAll(): { fixture: HubFixture; stream: WatchStream } {
  const fixture = filled();
  const stream = fixture.open();
  stream.create(watching("k", allKeys));
  const { changes, ...applied } = fixture.store.apply(...keys.map(remove));
  fixture.hub.onApplied([{ ...applied, changes: changes && { ...changes, changes: [], isOmitted: true } }]);
  return { fixture, stream };
}

describe("a revision whose changes were omitted", () => {
  it("is read from the state in pages, and reaches a synced watcher in one message", () => {
    const { fixture, stream } = deleteAll();
    expect(longestSlice(fixture, () => fixture.write(put("k1")))).toBeLessThanOrEqual(keys.length / 2);
    expect(shape(takeAll(stream))).toEqual(["0 created @2", "0: 600 events, 600 previous", "0: 1 events, 0 previous"]);
  });

  it("cancels the watcher without a partial revision if it is compacted during the read", () => {
    const { fixture, stream } = deleteAll();
    fixture.write(put("k1"));
    fixture.store.compact(4);
    fixture.settle();
    expect(shape(drain(stream))).toEqual(["0 created @2", "0 compacted at 4"]);
  });
});

describe("a large revision", () => {
  it("is not held in memory for watchers that need little of it, and is read again for a watcher that needs more", () => {
    const fixture = filled({ blockBytesMax: 10_000 });
    const cached = vi.spyOn(CatchUpReader.prototype as unknown as { addToCache(block: Block): void }, "addToCache");
    const [narrow, slow, wide] = [fixture.open(), fixture.open(), fixture.open()];
    narrow.create(watching("k599", { startRevision: 2 }));
    slow.create(watching("k598", { startRevision: 2 }));
    const read = (stream: WatchStream): string | undefined => {
      catchUp(stream);
      fixture.settle();
      return shape(takeAll(stream)).at(-1);
    };
    expect(read(narrow)).toBe("0: 1 events, 0 previous");
    wide.create(watching("k", { ...allKeys, startRevision: 2 }));
    expect(read(wide)).toBe("0: 600 events, 0 previous");
    expect(read(slow)).toBe("0: 1 events, 0 previous");
    // The first page of 150 changes is read before the block is known to be large.
    expect(cached.mock.calls).toMatchObject([[{ changes: { length: 152 } }], [{ changes: { length: 600 } }]]);
    cached.mockRestore();
  });

  it("reaches a synced watcher in one message, but is read in slices", () => {
    const fixture = filled();
    const stream = fixture.open();
    stream.create(watching("k", allKeys));
    expect(longestSlice(fixture, () => fixture.write(...keys.map(remove)))).toBeLessThanOrEqual(50);
    expect(shape(takeAll(stream))).toEqual(["0 created @2", "0: 600 events, 600 previous"]);
  });

  it("reaches a watcher that is behind in one message, but is read in slices", () => {
    const fixture = filled();
    fixture.write(...keys.map(remove));
    const stream = fixture.open();
    stream.create(watching("k", { ...allKeys, startRevision: 3 }));
    expect(longestSlice(fixture, () => catchUp(stream))).toBeLessThanOrEqual(150);
    expect(shape(takeAll(stream))).toEqual(["0 created @3", "0: 600 events, 600 previous"]);
    expect(stream.behind).toBe(false);
  });

  it("is read once for many streams that are behind, without longer slices", () => {
    const fixture = filled();
    fixture.write(...keys.map(remove));
    const streams = Array.from({ length: 20 }, () => fixture.open());
    for (const stream of streams) stream.create(watching("k", { ...allKeys, startRevision: 3 }));
    expect(longestSlice(fixture, () => streams.forEach(catchUp))).toBeLessThanOrEqual(150);
    expect(fixture.store.changesRead).toBe(2 * keys.length);
    for (const stream of streams) expect(shape(takeAll(stream))).toContain("0: 600 events, 600 previous");
  });

  it("is not scanned once for each of many narrow watchers that are behind", () => {
    const fixture = filled();
    fixture.write(put("k101"));
    fixture.write(put("k100"));
    const stream = fixture.open();
    for (let n = 10; n < 60; n++) stream.create(watching(`k${n}0`, { rangeEnd: `k${n}2`, startRevision: 2 }));
    using spend = vi.spyOn(fixture.hub.streamWork, "spend");
    catchUp(stream);
    fixture.settle();
    const messages = takeAll(stream).flatMap((message) => (message.kind === "events" ? [message] : []));
    expect(spend.mock.calls.length).toBeLessThan(3 * keys.length);
    const received = messages.map(({ events }) => events.map(({ kv }) => Buffer.from(kv?.key ?? []).toString()).join());
    const expected = Array.from({ length: 49 }, (_, n) => `k${n + 11}0,k${n + 11}1`);
    expect(received.toSorted()).toEqual(["k100,k101,k101,k100", ...expected]);
  });

  it("is built as one shared event list for all watchers with the same options", () => {
    const fixture = filled();
    const streams = [fixture.open(), fixture.open()];
    for (const stream of streams) stream.create(watching("k", allKeys));
    fixture.write(...keys.map(remove));
    fixture.settle();
    const [first, second] = streams.map((stream) => takeAll(stream).find((message) => message.kind === "events"));
    expect(first?.events).toHaveLength(600);
    expect(second?.events).toBe(first?.events);
  });

  it("is delivered before later revisions and before the response to a progress request", () => {
    const fixture = filled();
    const stream = fixture.open();
    stream.create(watching("k", allKeys));
    fixture.write(...keys.map(remove));
    fixture.write(put("k1"));
    stream.requestProgress();
    expect(shape(takeAll(stream))).toEqual(["0 created @2"]);
    fixture.settle();
    expect(shape(takeAll(stream))).toEqual([
      "0: 600 events, 600 previous",
      "0: 1 events, 0 previous",
      "-1 progress @4",
    ]);
  });

  it("reaches a watcher that is created during its delivery, but not one that is canceled", () => {
    const fixture = filled();
    const stream = fixture.open();
    stream.create(watching("k", allKeys));
    fixture.write(...keys.map(remove));
    for (let n = 0; n < 4; n += 1) expect(fixture.slice()).toBe(true);
    stream.cancel(0n);
    stream.create(watching("k", { rangeEnd: "m", startRevision: 3 }));
    catchUp(stream);
    fixture.settle();
    expect(shape(takeAll(stream))).toEqual([
      "0 created @2",
      "0 canceled @3",
      "1 created @3",
      "1: 600 events, 0 previous",
    ]);
  });

  it("does not end a synced watcher if it is compacted during its delivery", () => {
    const fixture = filled();
    const stream = fixture.open();
    stream.create(watching("k", { rangeEnd: "l" }));
    fixture.write(...keys.map(remove));
    fixture.write(put("other"));
    fixture.store.compact(4);
    fixture.settle();
    expect(shape(drain(stream))).toEqual(["0 created @2", "0: 600 events, 0 previous"]);
  });

  it("makes watchers catch up from the state when the backlog behind it is too large", () => {
    const fixture = filled({ backlogBytesMax: 1000 });
    const stream = fixture.open();
    stream.create(watching("k", allKeys));
    fixture.write(...keys.map(remove));
    fixture.write(put("k1", "v".repeat(1000)));
    expect(stream.behind).toBe(false);
    fixture.write(put("k1"));
    expect(stream.behind).toBe(true);
    catchUp(stream);
    fixture.settle();
    expect(shape(takeAll(stream))).toEqual(["0 created @2", "0: 602 events, 601 previous"]);
  });

  it("is not read further once its stream or the hub is closed", () => {
    const fixture = filled();
    const [live, behind] = [fixture.open(), fixture.open()];
    live.create(watching("k", allKeys));
    fixture.write(...keys.map(remove));
    behind.create(watching("k", { ...allKeys, startRevision: 2 }));
    catchUp(behind);
    behind.close();
    fixture.hub.close();
    expect(longestSlice(fixture, () => undefined)).toBe(0);
  });
});

it("the hub schedules its next tick for when the earliest progress notification is due", () => {
  const fixture = new HubFixture();
  expect(fixture.hub.tick(0)).toBe(1000);
  fixture.nowMs = 333;
  fixture.open();
  fixture.nowMs = 777;
  fixture.open();
  expect([1000, 1333, 1777].map((nowMs) => fixture.hub.tick(nowMs))).toEqual([1333, 1777, 2333]);
});

it("postpones events to a slice if the writers get their responses first, and keeps their order", () => {
  const fixture = new HubFixture();
  const stream = fixture.open();
  stream.create(watching("k"));
  takeAll(stream);
  fixture.hub.onApplied([fixture.store.apply(put("k"))], true);
  fixture.write(put("k"));
  expect(takeAll(stream)).toEqual([]);
  fixture.settle();
  const revisions = takeAll(stream).flatMap((message) => (message.kind === "events" ? message.events : []));
  expect(revisions.map(({ kv }) => kv?.modRevision)).toEqual([2n, 3n]);
});
