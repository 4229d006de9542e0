/** A watcher's events of one revision are limited in size, and watchers share the events of a large revision. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import type { EventsMessage, WatchStream } from "../../../src/server/watch/stream.js";
import { encodeInChunks, WatchedChange } from "../../../src/server/watch/watcher.js";
import { catchUp, drain, HubFixture, line, watching } from "./hub-fixture.js";
import { put, remove } from "./naive-store.js";

const keys = Array.from({ length: 100 }, (_, n) => `k${n + 100}`);
const value = "v".repeat(10_000);
const withPrevious = { rangeEnd: "l", previousKv: true };

/** Returns a hub whose revision 2 holds 1 MB. */
function filled(revisionBytesMax: number): HubFixture {
  const fixture = new HubFixture({ revisionBytesMax, catchUpMessageBytesMax: 30_000, blockBytesMax: 10_000 });
  fixture.write(...keys.map((key) => put(key, value)));
  return fixture;
}

function received(stream: WatchStream): string[] {
  return drain(stream)
    .filter(({ kind }) => kind !== "created")
    .map((message) => (message.kind === "events" ? `${message.events.length} events` : line(message)));
}

describe.each(["live", "from the state", "in catch-up"])("a revision above the limit, %s,", (mode) => {
  it("cancels only the watchers that need too much of it, after their earlier events", () => {
    const fixture = filled(500_000);
    const kinds = [
      withPrevious,
      { rangeEnd: "l" },
      { ...withPrevious, rangeEnd: "k110" },
      { ...withPrevious, deletes: false },
    ];
    const open = (): WatchStream[] =>
      kinds.map((options) => {
        const stream = fixture.open();
        stream.create(watching("k", { ...options, startRevision: 3 }));
        return stream;
      });
    const early = mode === "in catch-up" ? undefined : open();
    fixture.write(put("k"));
    const { changes, ...applied } = fixture.store.apply(...keys.map(remove));
    const omitted = changes && { ...changes, changes: [], isOmitted: true as const };
    fixture.hub.onApplied([{ ...applied, changes: mode === "live" ? changes : omitted }]);
    const streams = early ?? open();
    const counts =
      early === undefined
        ? [["101 events"], ["11 events"]]
        : [
            ["1 events", "100 events"],
            ["1 events", "10 events"],
          ];
    expect(streams.map(received)).toEqual([["1 events", "0 compacted at 5"], ...counts, ["1 events"]]);
    fixture.write(put("k"));
    expect(streams.map(received)).toEqual([[], ["1 events"], ["1 events"], ["1 events"]]);
    expect(fixture.hub.stats()).toMatchObject({ watchers: 3, slowWatchers: 0 });
  });
});

it("cancels a watcher whose new values exceed the limit, and lets it start after that revision", () => {
  const fixture = filled(500_000);
  fixture.write(put("k"));
  const stream = fixture.open();
  stream.create(watching("k", { rangeEnd: "l", startRevision: 2 }));
  expect(received(stream)).toEqual(["0 compacted at 3"]);
  stream.create(watching("k", { rangeEnd: "l", startRevision: 3 }));
  expect(received(stream)).toEqual(["1 events"]);
});

it("holds and encodes a large revision once, for watchers of different ranges that arrive one after another", () => {
  const fixture = filled(2_000_000);
  fixture.write(...keys.map(remove));
  const lists = ["k", "k101", "k105", "k"].map((start) => {
    const stream = fixture.open();
    stream.create(watching(start, { ...withPrevious, startRevision: 3 }));
    return (drain(stream).at(-1) as EventsMessage).events;
  });
  expect(lists.map(({ length }) => length)).toEqual([100, 99, 95, 100]);
  expect(new Set(lists.flat()).size).toBeLessThan(115);
  const chunks = lists.flatMap((events) => encodeInChunks(events, { spend: () => false }).next().value ?? []);
  expect([...new Set(chunks)].reduce((sum, { length }) => sum + length, 0)).toBeLessThan(1_500_000);
});

/** Returns five streams, each with a watcher of a fifth of the keys, and deletes all keys. Two of the five messages fit in the limit. */
function deleted(isOmitted = false): { fixture: HubFixture; streams: WatchStream[] } {
  const fixture = filled(400_000);
  const streams = [10, 12, 14, 16, 18].map((tens) => {
    const stream = fixture.open();
    stream.create(watching(`k${tens}`, { rangeEnd: `k${tens + 1}~`, previousKv: true }));
    drain(stream);
    return stream;
  });
  const { changes, ...applied } = fixture.store.apply(...keys.map(remove));
  const omitted = changes && { ...changes, changes: [], isOmitted: true as const };
  fixture.hub.onApplied([{ ...applied, changes: isOmitted ? omitted : changes }]);
  return { fixture, streams };
}

/** Lets the streams catch up as far as they can without sending anything. */
function load(fixture: HubFixture, streams: readonly WatchStream[]): void {
  fixture.settle();
  for (const stream of streams) while (stream.behind && stream.queued === 0) catchUp(stream);
}

describe("watchers of different keys that together exceed the limit", () => {
  it.each([false, true])(
    "are served one after another, and all get their events (read from the state: %s)",
    (isOmitted) => {
      const { fixture, streams } = deleted(isOmitted);
      const rounds = [1, 2, 3].map(() => {
        load(fixture, streams);
        const loaded = fixture.hub.stats().pendingEvents;
        return [loaded, ...streams.filter(({ queued }) => queued > 0).flatMap(received)];
      });
      const two = [40, "20 events", "20 events"];
      expect(rounds).toEqual([two, two, [20, "20 events"]]);
      expect(fixture.hub.stats()).toMatchObject({ watchers: 5, slowWatchers: 0 });
      fixture.tick();
      expect(fixture.timers.size).toBe(0);
    },
  );

  it("read no previous value again while they wait", () => {
    const { fixture, streams } = deleted();
    load(fixture, streams);
    const reads = vi.spyOn(WatchedChange.prototype, "newEvent");
    onTestFinished(() => reads.mockRestore());
    streams[0]?.close();
    streams[1]?.close();
    load(fixture, streams);
    expect(fixture.hub.stats()).toMatchObject({ pendingEvents: 40, slowWatchers: 1 });
    expect(reads).toHaveBeenCalledTimes(40);
  });

  it("count a message until it is sent, or its stream is closed", () => {
    const { fixture, streams } = deleted();
    streams[0]?.take();
    streams[1]?.take();
    load(fixture, streams);
    expect(streams.map(({ queued }) => queued)).toEqual([0, 0, 0, 0, 0]);
    streams[0]?.close();
    streams[1]?.take();
    load(fixture, streams);
    expect(streams.map(({ queued }) => queued)).toEqual([0, 0, 1, 1, 0]);
  });

  it("are cancelled after a bounded wait for clients that do not read, while their streams' other watchers continue", () => {
    const { fixture, streams } = deleted();
    const last = streams[4] as WatchStream;
    last.create(watching("k199", { startRevision: 2 }));
    last.requestProgress();
    load(fixture, streams);
    fixture.write(put("k199"));
    expect(received(last)).toEqual(["1 events", "2 events"]);
    last.requestProgress();
    const notified = new Set<number>();
    for (const [at, stream] of streams.entries()) stream.onBlocking = () => notified.add(at);
    fixture.tick(595_000);
    expect([received(last), [...notified]]).toEqual([[], [0, 1]]);
    fixture.tick(5000);
    expect(received(last)).toEqual(["0 compacted at 4"]);
    expect(received(streams[0] as WatchStream)).toEqual(["20 events"]);
  });

  it("are not blocked by a stream that closed while its events were being loaded", () => {
    const fixture = new HubFixture({ revisionBytesMax: 600_000, catchUpMessageBytesMax: 30_000, sliceCostMax: 100 });
    fixture.write(...keys.map((key) => put(key, value)));
    const [first, second] = ["k10", "k15"].map((start, at) => {
      const stream = fixture.open();
      stream.create(watching(start, { rangeEnd: at === 0 ? "k15" : "l", startRevision: 3, previousKv: true }));
      return stream;
    }) as [WatchStream, WatchStream];
    fixture.store.apply(...keys.map(remove));
    fixture.hub.restored();
    const loads = vi.spyOn(WatchedChange.prototype, "newEvent");
    catchUp(first);
    while (loads.mock.calls.length < 10) expect(fixture.slice()).toBe(true);
    first.close();
    loads.mockRestore();
    fixture.settle();
    catchUp(second);
    fixture.settle();
    expect(received(second)).toEqual(["50 events"]);
  });

  it("get a revision of many small changes in parts, with few reads in any order of the streams", () => {
    // The changes of all watchers count 26 000 bytes.
    const fixture = new HubFixture({ revisionBytesMax: 12_000, blockBytesMax: 100, sliceCostMax: 20 });
    fixture.write(...keys.map((key) => put(key)));
    fixture.settle();
    const streams = keys.toReversed().map((key) => {
      const stream = fixture.open();
      stream.create(watching(key));
      drain(stream);
      return stream;
    });
    const reads = vi.spyOn(fixture.store.source.state, "changesSince");
    const { changes, ...applied } = fixture.store.apply(...keys.map(remove));
    fixture.hub.onApplied([{ ...applied, changes: changes && { ...changes, changes: [], isOmitted: true } }]);
    fixture.settle();
    const served: number[] = [];
    while (streams.some(({ behind }) => behind)) {
      for (const stream of streams) if (stream.behind) catchUp(stream);
      fixture.settle();
      served.push(fixture.hub.stats().pendingEvents);
    }
    expect(served[0]).toBeLessThan(46);
    expect(streams.map(received)).toEqual(keys.map(() => ["1 events"]));
    expect(reads.mock.calls.filter(([, , , page]) => page?.position === 0).length).toBeLessThan(8);
  });
});

it("does not hold the previous values of many watchers until a delivery ends", () => {
  const fixture = filled(2_000_000);
  const stream = fixture.open();
  for (const key of keys) stream.create(watching(key, { previousKv: true }));
  drain(stream);
  const built = vi.spyOn(WatchedChange.prototype, "eventFor");
  fixture.write(...keys.map(remove));
  const held = built.mock.contexts.map((change) => (change as WatchedChange).loadedPreviousBytes);
  built.mockRestore();
  expect(held).toHaveLength(100);
  expect(held.reduce((sum, bytes) => sum + bytes)).toBeLessThanOrEqual(10_000);
});

it.each([false, true])(
  "serves other watchers before it builds the events of a mass delete (read from the state: %s)",
  (isOmitted) => {
    const fixture = new HubFixture({ sliceCostMax: 15_000 });
    const many = Array.from({ length: 10_001 }, (_, n) => `k${n}`);
    fixture.write(...many.map((key) => put(key)));
    const [large, small] = [fixture.open(), fixture.open()];
    large.create(watching("k", withPrevious));
    small.create(watching("other"));
    const { changes, ...applied } = fixture.store.apply(...many.map(remove));
    fixture.hub.onApplied([
      { ...applied, changes: changes && isOmitted ? { ...changes, changes: [], isOmitted } : changes },
    ]);
    fixture.write(put("other"));
    fixture.settle();
    expect(fixture.hub.stats().pendingEvents).toBe(1);
    large.catchUp(() => expect.unreachable());
    const late = fixture.open();
    late.create(watching("other", { startRevision: 4 }));
    late.catchUp(() => expect.unreachable());
    expect([large.catchingUp, late.catchingUp]).toEqual([true, false]);
    large.create(watching("other", { startRevision: 4 }));
    catchUp(large);
    fixture.settle();
    expect([small, late, large].map(received)).toEqual([["1 events"], ["1 events"], ["1 events", "10001 events"]]);
  },
);

it("serves a small watcher that starts before a mass delete ahead of the large ones that arrived earlier", () => {
  const fixture = new HubFixture({ sliceCostMax: 15_000 });
  const many = Array.from({ length: 10_010 }, (_, n) => `k${n}`);
  fixture.write(...many.map((key) => put(key)));
  fixture.write(...many.map(remove));
  const watches = [...["k", "k1", "k10"].map((key) => watching(key, withPrevious)), watching("k7")];
  const streams = watches.map((options) => {
    const stream = fixture.open();
    stream.create({ ...options, startRevision: 3 });
    stream.take();
    return stream;
  });
  const served = new Set<WatchStream>();
  while (served.size < streams.length) {
    for (const stream of streams) if (stream.behind) catchUp(stream);
    fixture.slice();
    for (const stream of streams) if (stream.queued > 0) served.add(stream);
  }
  expect([...served].flatMap(received)).toEqual(["1 events", "10010 events", "10009 events", "10008 events"]);
});
