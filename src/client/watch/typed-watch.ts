/**
 * Implements the public `Watch` with decoded events. This comment also gives an overview of the client's watch code.
 *
 * Layers. Each layer imports only the layers below it:
 *
 * 1. This folder is the public API: `watch`, `follow` and `history`, with decoded events.
 * 2. session/ has the state of one watch. A `WatchSession` lasts for the watch's whole lifetime, and is one of the watchers on a stream.
 * 3. stream/ has the gRPC streams. A `WatchPool` puts up to 128 watchers with the same target and metadata on one `WatchStream`. When its
 *    gRPC stream breaks or its server stops responding, the `WatchStream` reconnects, to another endpoint if necessary.
 *
 * Backpressure. A shared stream never waits for a reader, because waiting would block its other watchers. A watcher moves to a dedicated
 * stream if its reader is too slow, or if it prevents the server from sending progress to other watchers. A dedicated stream is read at the
 * reader's pace, and HTTP/2 flow control applies backpressure to the server. Unread events are buffered in the session's bounded
 * `EventBuffer`.
 *
 * Position. A `ResumePosition` holds the next revision that the watch needs, across reconnects. The position advances
 * past every delivered event, and past every progress message that certainly applies to this watcher. The position never moves backward. A
 * watch without a start revision first reads the store's revision, so that its start is fixed before any stream can break. Old versions of
 * etcd report progress ahead of events, so `CheckedProgress` delays their progress messages.
 *
 * Restores. A position becomes invalid if the store is restored from a backup. Before watchers resume after an outage, their stream
 * verifies that the store still has the history that they saw (`ObservedHistory`). If the history differs, the
 * watchers end with a HistoryReplacedError.
 *
 * Guarantees:
 *
 * - No event is lost, because each new stream starts at the position. If that revision was compacted, the watch ends with a CompactedError.
 * - No event is repeated, because events below the position are dropped.
 * - No revision is split, because `FragmentAssembler` reassembles fragments. If a stream breaks in the middle of a revision, the position
 *   does not advance, and the next stream sends the whole revision again.
 */
import type * as wire from "../../../proto/gen/etcd/kv.js";
import { Event_EventType } from "../../../proto/gen/etcd/kv.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { keyToString } from "../bytes.js";
import { CallScope } from "../calls/call-deadline.js";
import type { CallOptions } from "../calls/options.js";
import type { Calls } from "../calls/send-rpc.js";
import type { Codec } from "../codecs.js";
import { EtcdError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import type { View } from "../kv/conditional-writes.js";
import { copyBytes, toKeyValue, toRevision } from "../kv/convert.js";
import { type KeyRange, wireRange } from "../ranges.js";
import { WatchSession } from "./session/resumable-session.js";
import type { Watch, WatchBatch, WatchEvent, WatchOptions, WatchState } from "./types.js";

/** How long to wait for a progress response before repeating the request. */
const progressRetryMs = 500;

/** Starts a watch. The watch runs immediately, even if nothing reads from it. */
export function startWatch<V>(view: View<V>, range: KeyRange, options: WatchOptions): Watch<V> {
  const { NOPUT, NODELETE } = rpc.WatchCreateRequest_FilterType;
  const filters = { put: [NODELETE], delete: [NOPUT] };
  const create = rpc.WatchCreateRequest.fromPartial({
    ...wireRange(range),
    startRevision: toRevision(options.from ?? 0n),
    progressNotify: options.progress ?? false,
    prevKv: options.previous ?? false,
    filters: options.only === undefined ? [] : filters[options.only],
  });
  return new TypedWatch(
    view,
    new WatchSession(view.calls, create, { ...options, reportsProgress: options.progress, deliver: "events" }),
  );
}

class TypedWatch<V> implements Watch<V> {
  private readonly calls: Calls;
  private readonly codec: Codec<V>;
  private readonly session: WatchSession;

  constructor(view: View<V>, session: WatchSession) {
    this.calls = view.calls;
    this.codec = view.codec;
    this.session = session;
  }

  get started(): Promise<bigint> {
    return this.session.started;
  }

  get resumeRevision(): bigint {
    return this.session.unreadRevision;
  }

  get state(): WatchState {
    return this.session.state;
  }

  [Symbol.asyncIterator](): AsyncIterator<WatchBatch<V>> {
    return new Reader(() => this.read(), this.session);
  }

  /**
   * Iterates over single events. An iterator takes a whole batch from the buffer at once. If a loop exits in the middle of a batch, a later
   * loop skips the rest of that batch.
   */
  events(): AsyncIterable<WatchEvent<V>> {
    const iterator = (): AsyncIterator<WatchEvent<V>> => {
      let events: readonly WatchEvent<V>[] = [];
      let next = 0;
      const read = (): WatchEvent<V> | undefined => {
        while (next >= events.length) {
          const batch = this.read();
          if (batch === undefined) return undefined;
          events = batch.events;
          next = 0;
        }
        return events[next++];
      };
      return new Reader(read, this.session);
    };
    return { [Symbol.asyncIterator]: iterator };
  }

  async requestProgress(options: CallOptions = {}): Promise<bigint> {
    const { settings, closing } = this.calls.context;
    const scope = new CallScope(
      this.calls.context,
      { timeoutMs: options.timeoutMs ?? settings.timeoutMs },
      options.signal,
    );
    try {
      // A server that is still catching up drops progress requests, so repeat the request.
      while (scope.remainingMs() > 0 && !scope.signal.aborted && this.session.state !== "closed") {
        const pendingProgress = this.session.progress(Math.min(progressRetryMs, scope.remainingMs()));
        this.session.requestProgress();
        const revision = await scope.within(pendingProgress);
        if (revision !== undefined) return revision;
      }
      throw progressFailure(scope, closing.aborted || !scope.signal.aborted);
    } finally {
      scope.dispose();
    }
  }

  async close(): Promise<void> {
    await this.session.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Returns the next batch, or undefined if none is buffered. */
  private read(): WatchBatch<V> | undefined {
    const response = this.session.buffer.peek();
    if (response === undefined) return undefined;
    // Decode before removing the message, so that the message stays unread if the codec throws.
    const batch = this.batch(response);
    this.session.buffer.shift();
    return batch;
  }

  private batch(response: rpc.WatchResponse): WatchBatch<V> {
    const { events, header } = response;
    const last = events.at(-1)?.kv?.modRevision;
    return withJson({
      revision: last ?? header?.revision ?? 0n,
      events: events.map((event) => this.event(event)),
      progress: last === undefined,
    });
  }

  private event(event: wire.Event): WatchEvent<V> {
    const { kv: wireKv, prevKv } = event;
    if (wireKv === undefined) throw new TypeError("the server sent an event without a key");
    if (event.type === Event_EventType.PUT) {
      const kv = toKeyValue(wireKv, this.codec);
      const created = wireKv.createRevision === wireKv.modRevision;
      if (prevKv === undefined) return { type: "put", kv, created };
      return { type: "put", kv, created, previous: toKeyValue(prevKv, this.codec) };
    }
    const keyBytes = copyBytes(wireKv.key);
    const deleteEvent = {
      type: "delete",
      key: keyToString(keyBytes),
      keyBytes,
      modRevision: wireKv.modRevision,
    } as const;
    return withJson(prevKv === undefined ? deleteEvent : { ...deleteEvent, previous: toKeyValue(prevKv, this.codec) });
  }
}

/**
 * Iterates over the items that `read` takes from the session's buffer. A generator would add two microtask ticks for each buffered item.
 */
class Reader<T> implements AsyncIterator<T> {
  private readonly read: () => T | undefined;
  private readonly session: WatchSession;
  private hasStopped = false;

  constructor(read: () => T | undefined, session: WatchSession) {
    this.read = read;
    this.session = session;
  }

  async next(): Promise<IteratorResult<T>> {
    for (;;) {
      if (this.hasStopped) return { value: undefined, done: true };
      const value = this.read();
      if (value !== undefined) return { value, done: false };
      if (!(await this.session.buffer.ready(() => this.hasStopped))) return { value: undefined, done: true };
    }
  }

  /** Breaking out of a loop leaves the watch open. */
  return(): Promise<IteratorResult<T>> {
    this.hasStopped = true;
    this.session.buffer.wakeReaders();
    return Promise.resolve({ value: undefined, done: true });
  }
}

/**
 * Returns the error for a failed progress request. `ended` is true if the watch or client was closed or the request timed out, and false if
 * the caller's signal aborted.
 */
function progressFailure(scope: CallScope, ended: boolean): EtcdError {
  const timedOut = !scope.signal.aborted && scope.remainingMs() === 0;
  return new EtcdError(
    timedOut
      ? `progress request timed out after ${scope.timeoutMs} ms`
      : "the watch ended before a progress response arrived",
    {
      code: timedOut ? "TimedOut" : ended ? "ClientClosed" : "Aborted",
      grpcStatus: timedOut ? Code.DEADLINE_EXCEEDED : Code.CANCELLED,
      outcome: "not-applied",
      retryable: timedOut,
      cause: ended ? undefined : scope.signal.reason,
    },
  );
}
