/**
 * Property test of the watch hub with random histories, watchers with every option being created and canceled, slow consumers, compactions,
 * state replacement and delayed notifications. The events that each watcher received are compared with the full history.
 */

import { describe, expect, it } from "vitest";
import type { Event } from "../../../proto/gen/etcd/kv.js";
import { contains, isEmpty } from "../../../src/base/keys/keys.js";
import type { Applied } from "../../../src/server/state/types.js";
import type { WatchMessage, WatchStream } from "../../../src/server/watch/stream.js";
import type { WatchOptions } from "../../../src/server/watch/watcher.js";
import { fc } from "../../support/fast-check.js";
import { catchUp, HubFixture, text, watching } from "./hub-fixture.js";
import type { History, NaiveStore, Write } from "./naive-store.js";

const key = fc.constantFrom("a", "b", "c", "d");
const write: fc.Arbitrary<Write> = fc.record({ kind: fc.constantFrom("put", "put", "delete"), key });

const watch = fc.record({
  key,
  rangeEnd: fc.constantFrom("", "", "\0", "c", "e"),
  /** Start revision relative to the current revision; `undefined` for revision 0. */
  startOffset: fc.option(fc.integer({ min: -12, max: 5 }), { nil: undefined }),
  puts: fc.boolean(),
  deletes: fc.boolean(),
  previousKv: fc.boolean(),
  progressNotify: fc.boolean(),
});

const streamIndex = fc.nat({ max: 2 });
const step = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({ kind: fc.constant("write"), writes: fc.array(write, { minLength: 1, maxLength: 3 }) }),
  },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant("tell") }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant("create"), streamIndex, watch }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("cancel"), streamIndex, watchId: fc.nat({ max: 4 }) }) },
  {
    weight: 5,
    arbitrary: fc.record({ kind: fc.constant("take"), streamIndex, count: fc.integer({ min: 1, max: 6 }) }),
  },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant("catchUp"), streamIndex }) },
  { weight: 5, arbitrary: fc.record({ kind: fc.constant("slice") }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("progress"), streamIndex }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("tick") }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("compact"), back: fc.nat({ max: 6 }) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("replace"), writes: fc.array(write, { maxLength: 4 }) }) },
);
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

interface Watched {
  readonly options: WatchOptions;
  readonly received: { readonly revision: number; readonly events: readonly Event[] }[];
  createdAt: number;
  progressedTo: number;
  ended: "no" | "canceled" | { readonly compactedAt: number; freed: boolean };
}

/** The client side of a stream. It validates every message on arrival. */
class Client {
  readonly watchers = new Map<bigint, Watched>();
  private readonly requested: WatchOptions[] = [];

  create(stream: WatchStream, options: WatchOptions): void {
    this.requested.push(options);
    stream.create(options);
  }

  receive(message: WatchMessage, store: NaiveStore): void {
    switch (message.kind) {
      case "created":
        return this.created(message);
      case "denied":
      case "revoked":
        throw new Error(`unexpected ${message.kind} message`);
      case "refused":
        expect(this.requested.shift()?.interval).toSatisfy(isEmpty);
        return;
      case "canceled":
        return this.canceled(message.watchId);
      case "compacted":
        this.alive(message.watchId).ended = { compactedAt: message.compactRevision, freed: false };
        return;
      case "progress":
        return this.progress(message);
      case "events":
        return this.events(message, store);
    }
  }

  private created({ watchId, revision }: { readonly watchId: bigint; readonly revision: number }): void {
    const options = this.requested.shift();
    if (options === undefined) throw new Error("created without a request");
    expect(isEmpty(options.interval)).toBe(false);
    expect(this.watchers.has(watchId)).toBe(false);
    this.watchers.set(watchId, { options, received: [], createdAt: revision, progressedTo: 0, ended: "no" });
  }

  /** A watcher that was ended by a compaction may still be canceled once, to free its ID. */
  private canceled(watchId: bigint): void {
    const ended = this.watchers.get(watchId)?.ended;
    if (typeof ended !== "object") {
      this.alive(watchId).ended = "canceled";
      return;
    }
    expect(ended.freed).toBe(false);
    ended.freed = true;
  }

  private alive(watchId: bigint): Watched {
    const watched = this.watchers.get(watchId);
    if (watched === undefined) throw new Error(`watcher ${watchId} was never created`);
    expect(watched.ended).toBe("no");
    return watched;
  }

  private progress({ watchId, revision }: { readonly watchId: bigint; readonly revision: number }): void {
    const covered =
      watchId === -1n ? [...this.watchers.values()].filter(({ ended }) => ended === "no") : [this.alive(watchId)];
    expect(covered.length).toBeGreaterThan(0);
    for (const watched of covered) {
      expect(watched.options.startRevision).toBeLessThanOrEqual(revision);
      expect(revision).toBeGreaterThanOrEqual(watched.progressedTo);
      watched.progressedTo = revision;
    }
  }

  private events(message: Extract<WatchMessage, { kind: "events" }>, store: NaiveStore): void {
    const watched = this.alive(message.watchId);
    const revisions = message.events.map(({ kv }) => Number(kv?.modRevision));
    const before = watched.received.at(-1)?.events.at(-1)?.kv?.modRevision ?? 0n;
    expect(revisions.length).toBeGreaterThan(0);
    // Events are ordered, and a revision is never split across two messages.
    expect(revisions).toEqual(revisions.toSorted((a, b) => a - b));
    expect(revisions[0]).toBeGreaterThan(Number(before));
    // Bookmarkable: no event at or below the revision of an earlier progress notification.
    expect(revisions[0]).toBeGreaterThan(watched.progressedTo);
    expect(message.revision).toBeGreaterThanOrEqual(revisions.at(-1) ?? 0);
    expect(message.revision).toBeLessThanOrEqual(store.revision);
    watched.received.push({ revision: message.revision, events: message.events });
  }
}

function firstWanted({ options, createdAt }: Watched): number {
  return options.startRevision === 0 ? createdAt + 1 : options.startRevision;
}

/** Returns the events that a watcher must eventually receive if it is never canceled. */
function expectedEvents(watched: Watched, store: NaiveStore): History[] {
  const { options } = watched;
  const from = firstWanted(watched);
  return store.history.filter(
    (entry) =>
      entry.revision >= from &&
      contains(options.interval, entry.key) &&
      (entry.kind === "put" ? options.puts : options.deletes),
  );
}

function formatEvents(events: readonly Event[]): string[] {
  return events.map(
    ({ type, kv }) => `${type === 0 ? "put" : "delete"} ${text(kv?.key)}@${kv?.modRevision}=${text(kv?.value)}`,
  );
}

function formatHistory(history: readonly History[]): string[] {
  return history.map(({ kind, key: name, revision, kv }) => `${kind} ${name}@${revision}=${text(kv.value)}`);
}

function checkWatcher(watched: Watched, store: NaiveStore): void {
  const events = watched.received.flatMap((message) => message.events);
  const expected = expectedEvents(watched, store);
  const seen = formatEvents(events);
  const wanted = formatHistory(expected);
  if (watched.ended === "no") {
    // Unique, reliable, resumable.
    expect(seen).toEqual(wanted);
  } else {
    expect(seen).toEqual(wanted.slice(0, seen.length));
    const promised = expected.filter(({ revision }) => revision <= watched.progressedTo);
    expect(seen.length).toBeGreaterThanOrEqual(promised.length);
    const next = expected[seen.length];
    // The watcher ended at a revision boundary.
    expect(next?.revision).not.toBe(expected[seen.length - 1]?.revision ?? 0);
    // A compaction ended it only if revisions that it still needed were compacted.
    if (watched.ended !== "canceled") {
      const last = Number(events.at(-1)?.kv?.modRevision ?? 0);
      expect(Math.max(last + 1, firstWanted(watched))).toBeLessThan(watched.ended.compactedAt);
    }
  }
  for (const [at, { prevKv }] of events.entries()) {
    const replaced = expected[at]?.replaced;
    if (prevKv === undefined) {
      // The previous pair may be missing only if it was not requested, did not exist, or is compacted.
      const gone = (expected[at]?.revision ?? 0) - 1 < store.compactRevision;
      expect(!watched.options.previousKv || replaced === undefined || gone).toBe(true);
    } else {
      expect(watched.options.previousKv).toBe(true);
      expect(prevKv).toEqual(replaced);
    }
  }
}

class Run {
  private readonly fixture: HubFixture;
  private readonly streams: readonly { readonly stream: WatchStream; readonly client: Client }[];
  private unnotified: Applied[] = [];

  constructor(sliceCostMax: number, revisionBytesMax: number) {
    this.fixture = new HubFixture({
      queueMessagesMax: 3,
      queueBytesMax: 400,
      unsentBytesMax: 600,
      blockRevisionsMax: 4,
      blockBytesMax: 14,
      catchUpMessageBytesMax: 250,
      stepWatchersMax: 3,
      sliceCostMax,
      backlogBytesMax: 400,
      revisionBytesMax,
    });
    this.streams = [0, 1, 2].map(() => ({ stream: this.fixture.open(), client: new Client() }));
  }

  do(one: Step): void {
    const { store, hub } = this.fixture;
    switch (one.kind) {
      case "write":
        this.unnotified.push(store.apply(...one.writes));
        return;
      case "tell":
        return this.notifyHub();
      case "create": {
        const { key: start, startOffset, ...rest } = one.watch;
        const startRevision = startOffset === undefined ? 0 : Math.max(1, store.revision + startOffset);
        const options = watching(start, { ...rest, startRevision });
        this.at(one.streamIndex).client.create(this.at(one.streamIndex).stream, options);
        return;
      }
      case "cancel":
        return this.at(one.streamIndex).stream.cancel(BigInt(one.watchId));
      case "take":
        return this.take(one.streamIndex, one.count);
      case "catchUp":
        return catchUp(this.at(one.streamIndex).stream);
      case "slice":
        return void this.fixture.slice();
      case "progress":
        return this.at(one.streamIndex).stream.requestProgress();
      case "tick":
        return this.fixture.tick();
      case "compact":
        return store.compact(Math.max(store.compactRevision, store.revision - one.back));
      case "replace":
        // A snapshot contains revisions of which the hub was never notified.
        this.notifyHub();
        for (const single of one.writes) store.apply(single);
        return hub.restored();
    }
  }

  finish(): void {
    this.notifyHub();
    this.fixture.settle();
    do {
      for (const [at, { stream: open }] of this.streams.entries()) {
        this.take(at, 1000);
        catchUp(open);
        this.fixture.settle();
      }
    } while (this.streams.some(({ stream: open }) => open.behind || open.queued > 0));
    for (const { stream: open, client } of this.streams) {
      for (const watched of client.watchers.values()) checkWatcher(watched, this.fixture.store);
      open.close();
    }
    expect(this.fixture.hub.stats()).toEqual({ streams: 0, watchers: 0, slowWatchers: 0, pendingEvents: 0 });
    this.fixture.tick();
    expect(this.fixture.timers.size).toBe(0);
  }

  private notifyHub(): void {
    this.fixture.hub.onApplied(this.unnotified);
    this.unnotified = [];
  }

  private take(at: number, count: number): void {
    const { stream: open, client } = this.at(at);
    for (let taken = 0; taken < count; taken += 1) {
      const message = open.take();
      if (message === undefined) return;
      client.receive(message, this.fixture.store);
    }
  }

  private at(at: number): { readonly stream: WatchStream; readonly client: Client } {
    const found = this.streams[at];
    if (found === undefined) throw new Error("no such stream");
    return found;
  }
}

describe("in any history, each watcher", () => {
  // Under the finite limits, watchers block each other. Under the lowest, a revision of three changes is oversized.
  it.each([
    [Number.POSITIVE_INFINITY, Number.POSITIVE_INFINITY],
    [12, Number.POSITIVE_INFINITY],
    [1, Number.POSITIVE_INFINITY],
    [12, 800],
    [1, 530],
  ])(
    "receives exactly its events: ordered, unique, in whole revisions, and none at or below a progress notification (slices of %d, limit of %d)",
    (sliceCostMax, revisionBytesMax) => {
      fc.assert(
        fc.property(fc.array(step, { minLength: 10, maxLength: 120, size: "max" }), (steps) => {
          const run = new Run(sliceCostMax, revisionBytesMax);
          for (const one of steps) run.do(one);
          run.finish();
        }),
        { numRuns: 400 },
      );
    },
  );
});
