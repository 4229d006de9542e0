/**
 * Watches with typed events, and how watches work.
 *
 * One session a watch, few streams a client. Each watch has a `WatchSession` (session.ts), which lasts from its start
 * to its end. The session is one of the watchers on a `WatchStream` (stream.ts): a gRPC stream that is opened again, on
 * another endpoint if need be, whenever it breaks or its server falls silent. A `WatchPool` (streams.ts) puts watchers
 * with the same target and metadata on the same stream, up to 128 on each. A shared stream never waits for a reader,
 * since that would hold up its other watchers. A watcher moves to a stream of its own when its reader is too slow, or
 * when it keeps the server from telling the others how far they have come. The own stream is read at the reader's pace,
 * and HTTP/2's flow control holds the server back.
 *
 * One position a watch. A `Bookmark` (order.ts) has the revision that the watch needs next, and keeps it over broken
 * streams. It moves behind every event that is passed on, and behind the revision of a progress message if that
 * certainly speaks for this watcher; it never moves back. A watch from "now" reads the store's revision first, so that
 * its start is a fixed revision before any stream can break. Old versions of etcd report progress ahead of events; `CheckedProgress`
 * (checked-progress.ts) holds it back.
 *
 * A position means something in one history only. Before watchers go on after an outage, their stream makes sure that the store still
 * has what they have seen (`Past`, past.ts), and ends those whose history was replaced with a HistoryReplacedError.
 *
 * Nothing is lost, because each new stream asks for the history from the position on. If that was compacted, the watch
 * ends with a CompactedError instead of leaving a gap. Nothing is repeated, because events below the position are
 * dropped. No revision is split, because fragments are joined to whole revisions first (`Fragments`), and one that a
 * broken stream left incomplete has not moved the position: the next stream sends it again, whole. What was passed on
 * and not read yet waits in the session's `WatchInbox` (inbox.ts), in bounded memory.
 */
import type * as wire from "../../../proto/gen/etcd/kv.js";
import { Event_EventType } from "../../../proto/gen/etcd/kv.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import type { Calls } from "../calls/call.js";
import type { CallOptions } from "../calls/options.js";
import { CallScope } from "../calls/scope.js";
import { type Codec, utf8 } from "../codecs.js";
import { keyValueOf, ownBytes, revisionOf } from "../convert.js";
import { EtcdError } from "../errors.js";
import { withJson } from "../json-form.js";
import { type KeyRange, wireRange } from "../ranges.js";
import { WatchSession } from "./session.js";
import type { Watch, WatchBatch, WatchEvent, WatchOptions, WatchState } from "./types.js";

/** How often an answer to a progress request is waited for before asking again. */
const askAgainMs = 500;

/** The watch runs from the call on, whether or not it is read. */
export function startWatch<V>(
  view: { readonly calls: Calls; readonly codec: Codec<V> },
  range: KeyRange,
  options: WatchOptions,
): Watch<V> {
  const { NOPUT, NODELETE } = rpc.WatchCreateRequest_FilterType;
  const filters = { put: [NODELETE], delete: [NOPUT] };
  const create = rpc.WatchCreateRequest.fromPartial({
    ...wireRange(range),
    startRevision: revisionOf(options.from ?? 0n),
    progressNotify: options.progress ?? false,
    prevKv: options.previous ?? false,
    filters: options.only === undefined ? [] : filters[options.only],
  });
  return new TypedWatch(
    view,
    new WatchSession(view.calls, create, { ...options, askProgress: options.progress, deliver: "news" }),
  );
}

class TypedWatch<V> implements Watch<V> {
  private readonly calls: Calls;
  private readonly codec: Codec<V>;
  private readonly session: WatchSession;

  constructor(view: { readonly calls: Calls; readonly codec: Codec<V> }, session: WatchSession) {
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

  /** Each loop takes one batch at a time out of the inbox, so that another loop goes on with the next. */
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
    const signals = options.signal === undefined ? { closing } : { closing, caller: options.signal };
    const time = { timeoutMs: options.timeoutMs ?? settings.timeoutMs, endless: false };
    const scope = new CallScope(settings.clock, time, signals);
    try {
      // A server that is still catching up drops the question, so it is asked again.
      while (scope.remainingMs() > 0 && !scope.signal.aborted && this.session.state !== "closed") {
        const answer = this.session.progress(Math.min(askAgainMs, scope.remainingMs()));
        this.session.requestProgress();
        const revision = await scope.within(answer);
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

  /** The next batch if it has arrived. */
  private read(): WatchBatch<V> | undefined {
    const response = this.session.inbox.peek();
    if (response === undefined) return undefined;
    // A message that cannot be turned into a batch stays unread.
    const batch = this.batch(response);
    this.session.inbox.shift();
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
      const kv = keyValueOf(wireKv, this.codec);
      const created = wireKv.createRevision === wireKv.modRevision;
      if (prevKv === undefined) return { type: "put", kv, created };
      return { type: "put", kv, created, previous: keyValueOf(prevKv, this.codec) };
    }
    const keyBytes = ownBytes(wireKv.key);
    const gone = { type: "delete", key: utf8.decode(keyBytes), keyBytes, modRevision: wireKv.modRevision } as const;
    return withJson(prevKv === undefined ? gone : { ...gone, previous: keyValueOf(prevKv, this.codec) });
  }
}

/**
 * Iterates over what `read` finds in the session's inbox. Not a generator, which would wait two turns of the microtask
 * queue for each item that has arrived already.
 */
class Reader<T> implements AsyncIterator<T> {
  private readonly read: () => T | undefined;
  private readonly session: WatchSession;
  private left = false;

  constructor(read: () => T | undefined, session: WatchSession) {
    this.read = read;
    this.session = session;
  }

  async next(): Promise<IteratorResult<T>> {
    for (;;) {
      if (this.left) return { value: undefined, done: true };
      const value = this.read();
      if (value !== undefined) return { value, done: false };
      if (!(await this.session.inbox.ready(() => this.left))) return { value: undefined, done: true };
    }
  }

  /** Breaking out of a loop leaves the watch open. */
  return(): Promise<IteratorResult<T>> {
    this.left = true;
    this.session.inbox.wakeReaders();
    return Promise.resolve({ value: undefined, done: true });
  }
}

/** `ended`: the watch or the client ended, unless time ran out; otherwise the caller's signal aborted. */
function progressFailure(scope: CallScope, ended: boolean): EtcdError {
  const timedOut = !scope.signal.aborted && scope.remainingMs() === 0;
  return new EtcdError(timedOut ? `no progress within ${scope.timeoutMs} ms` : "the watch ended before it progressed", {
    code: timedOut ? "TimedOut" : ended ? "ClientClosed" : "Aborted",
    grpcStatus: timedOut ? Code.DEADLINE_EXCEEDED : Code.CANCELLED,
    outcome: "not-applied",
    retryable: timedOut,
    cause: ended ? undefined : scope.signal.reason,
  });
}
