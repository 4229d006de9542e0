/** Many streams that are behind: how often they read the history, and how much they hold while their clients do not read. */
import { expect, it } from "vitest";
import { status, WireError } from "../../../proto/status.js";
import type { WatchMessage, WatchStream } from "../../../src/server/watch/stream.js";
import { catchUp, drain, HubFixture, takeAll, watching } from "./hub-fixture.js";
import { put } from "./naive-store.js";

const revisionsOf = (messages: readonly WatchMessage[]): number[] =>
  messages.flatMap((one) => (one.kind === "events" ? one.events.map(({ kv }) => Number(kv?.modRevision)) : []));
const span = (from: number, through: number): number[] =>
  Array.from({ length: through - from + 1 }, (_, n) => from + n);

/** Lets the streams catch up in turns, and returns the revisions that each has received. */
function catchUpTogether(fixture: HubFixture, streams: readonly WatchStream[]): number[][] {
  const received = streams.map((): number[] => []);
  while (streams.some(({ behind, queued }) => behind || queued > 0)) {
    for (const stream of streams) if (stream.queued === 0) catchUp(stream);
    fixture.settle();
    for (const [at, stream] of streams.entries()) received[at]?.push(...revisionsOf(takeAll(stream)));
  }
  return received;
}

it.each([
  ["keys", "", Number.POSITIVE_INFINITY],
  ["ranges, in time slices", "~", 100],
])("reads the history about twice for watchers of %s that resume from different revisions", (_, end, sliceCostMax) => {
  const fixture = new HubFixture({ blockRevisionsMax: 20, sliceCostMax });
  const keys = span(100, 299).map((n) => `key/${n}`);
  for (const n of span(0, 1999)) fixture.write(put(n % 5 === 0 ? `key/${100 + ((n / 5) % 200)}` : "other"));
  const watchers = keys.map((key, at) => ({ key, startRevision: 2 + ((at * 739) % 2000), stream: fixture.open() }));
  for (const { key, startRevision, stream } of watchers)
    stream.create(watching(key, { startRevision, rangeEnd: end && key + end }));
  const received = catchUpTogether(
    fixture,
    watchers.map(({ stream }) => stream),
  );
  expect(received).toEqual(
    watchers.map(({ key, startRevision }) =>
      fixture.store.history.flatMap((one) => (one.key === key && one.revision >= startRevision ? one.revision : [])),
    ),
  );
  expect(fixture.store.changesRead).toBeLessThan(2.2 * 2000);
});

it("reads the history once for a lone watcher, and does not make a recent watcher wait for it", () => {
  const fixture = new HubFixture({ blockRevisionsMax: 20 });
  for (const _ of span(1, 200)) fixture.write(put("a"));
  const [old, recent] = [fixture.open(), fixture.open()];
  old.create(watching("a", { startRevision: 2 }));
  recent.create(watching("a", { startRevision: 201 }));
  catchUp(recent);
  expect([recent.behind, old.behind]).toEqual([false, true]);
  expect(revisionsOf(drain(old))).toEqual(span(2, 201));
  expect(fixture.store.changesRead).toBeLessThanOrEqual(201);
});

it("does not give a watcher the events of another stream's read once its permission is gone", () => {
  const fixture = new HubFixture();
  fixture.write(put("a"));
  const [reading, denied] = [fixture.open(), fixture.open()];
  reading.create(watching("a", { startRevision: 2 }));
  denied.create(watching("a", { startRevision: 2, permission: () => new WireError(status.PermissionDenied) }));
  drain(reading);
  expect(takeAll(denied).map(({ kind }) => kind)).toEqual(["created", "revoked"]);
});

const valueBytes = 1000;
const limits = { queueBytesMax: 100 * valueBytes, catchUpMessageBytesMax: 100 * valueBytes, unsentBytesMax: 200_000 };

it.each(["past", "live"])("bounds the %s events that unread streams hold together, and loses none", (kind) => {
  const fixture = new HubFixture(limits);
  const streams = span(0, 49).map(() => fixture.open());
  const write = (): void => {
    for (const _ of span(1, 100)) fixture.write(...span(0, 49).map((n) => put(`${n}`, "v".repeat(valueBytes))));
  };
  if (kind === "past") write();
  for (const [n, stream] of streams.entries()) stream.create(watching(`${n}`, { startRevision: 2 }));
  if (kind === "live") write();
  for (const _ of span(1, 5)) for (const stream of streams) catchUp(stream);
  expect(fixture.hub.stats().pendingEvents * valueBytes).toBeLessThan(4 * limits.unsentBytesMax);
  // A client may read its streams in any order.
  for (const stream of streams.toReversed()) expect(revisionsOf(drain(stream))).toEqual(span(2, 101));
  const later = fixture.open();
  later.create(watching("0", { startRevision: 12 }));
  expect(drain(later).map((message) => message.kind)).toEqual(["created", "events"]);
});

it("counts events that many streams share only once", () => {
  const fixture = new HubFixture(limits);
  for (const _ of span(1, 50)) fixture.open().create(watching("a"));
  for (const _ of span(1, 50)) fixture.write(put("a", "v".repeat(valueBytes)));
  expect(fixture.hub.stats()).toMatchObject({ slowWatchers: 0, pendingEvents: 2500 });
});
