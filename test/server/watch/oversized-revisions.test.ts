/** A watcher's events of one revision are limited in size, and watchers share the events of a large revision. */
import { describe, expect, it } from "vitest";
import type { EventsMessage, WatchStream } from "../../../src/server/watch/stream.js";
import { encodeInChunks } from "../../../src/server/watch/watcher.js";
import { drain, HubFixture, line, watching } from "./hub-fixture.js";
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
