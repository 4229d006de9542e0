/** What makes a watch exact: where to resume, what was passed on already, and whole revisions out of fragments. */
import type { ResponseHeader, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { SlowConsumerError } from "../errors.js";

/**
 * Whether an answer to a progress request speaks for a watcher. Answers are for all watchers that were on the stream
 * when the server made them, so an answer may be older than a watcher that has joined since: that is "unclear".
 */
export type Coverage = "covered" | "unclear";

/** A watch's position in the history of the store, kept over all its streams. Never moves back. */
export class Bookmark {
  /** The first revision of the watch. */
  first: bigint;
  private next: bigint;
  /** Events below are repeats on the current stream. */
  private floor: bigint;
  /**
   * Revision of the last response to a progress request. As a precaution against servers that send it ahead of events and are
   * not recognized by checked-progress.ts, it counts only once the next response has come.
   */
  private unverified: bigint | undefined;
  private streamStart = 0n;
  /** The next stream asks for the revision before `next`, which is known to exist. */
  private early: boolean;
  /** The highest revision the server has shown on the current stream. */
  private seen = 0n;
  /** The highest revision that was passed on, in an event or as progress. */
  private reported = 0n;

  /**
   * `start` is the first revision wanted; 0n leaves it to the first `created`. "early" is for watches that want
   * progress and start right after a revision that exists: servers tell none to a watcher that is ahead of their store.
   * The price is that a server counts such a watcher as one that catches up, which may cost its first event some time.
   */
  constructor(start: bigint, asking: "exactly" | "early" = "exactly") {
    this.first = start;
    this.next = start;
    this.floor = start;
    this.early = asking === "early";
  }

  /** Where a new stream has to start. */
  get resume(): bigint {
    return this.next;
  }

  /** Begins another stream; returns the revision to ask for. What comes twice because it asks early is dropped. */
  beginStream(): bigint {
    this.floor = this.next;
    this.unverified = undefined;
    this.streamStart = this.early ? this.next - 1n : this.next;
    this.seen = 0n;
    return this.streamStart;
  }

  /** True if a compaction took only what was asked for early: nothing is lost, and the next stream asks exactly. */
  forgives(response: WatchResponse): boolean {
    const forgiven = this.streamStart < this.next && response.compactRevision === this.next;
    if (forgiven) this.early = false;
    return forgiven;
  }

  /** True while the server may not yet have reached the start of the stream: it then answers no progress request. */
  get serverMayBeSilent(): boolean {
    return this.seen < this.streamStart;
  }

  created(revision: bigint): void {
    this.seen = revision;
    if (this.next !== 0n) return;
    this.first = revision + 1n;
    this.next = this.first;
  }

  /** The store has come at least this far, as another call or watch saw it. */
  heardOf(revision: bigint): void {
    if (revision > this.seen) this.seen = revision;
  }

  /** What is new to the reader in the message; undefined if nothing is. `coverage` is for answers about progress. */
  pass(response: WatchResponse, coverage: Coverage = "covered"): WatchResponse | undefined {
    const revision = response.header?.revision ?? 0n;
    this.heardOf(revision);
    const { events } = response;
    if (events.length === 0) {
      if (coverage === "covered") this.onProgress(revision, response.watchId);
      return response;
    }
    const last = revisionOf(events.at(-1));
    if (last < this.floor) return undefined;
    // Revisions never decrease within a message, so that repeats are at its front.
    const repeats =
      revisionOf(events[0]) >= this.floor ? 0 : events.findIndex((each) => revisionOf(each) >= this.floor);
    this.floor = last;
    this.reported = last;
    this.advance(last + 1n);
    return repeats === 0 ? response : { ...response, events: events.slice(repeats) };
  }

  /** A progress message that does not go back. One that was held for a check may follow later events, see checked-progress.ts. */
  inOrder(progress: WatchResponse): WatchResponse {
    const { header } = progress;
    if (header === undefined) return progress;
    if (header.revision < this.reported) return { ...progress, header: { ...header, revision: this.reported } };
    this.reported = header.revision;
    return progress;
  }

  /** True if after this message the watch has everything the server had when it sent it. */
  caughtUpWith(response: WatchResponse): boolean {
    return response.events.length === 0 || this.next > (response.header?.revision ?? 0n);
  }

  /** The error for a reader that was too slow for `response`, which it therefore does not get. */
  slowConsumer(response: WatchResponse): SlowConsumerError {
    return new SlowConsumerError(response.events[0]?.kv?.modRevision ?? this.next);
  }

  private onProgress(revision: bigint, watchId: bigint): void {
    if (watchId !== broadcastId) return this.advance(revision + 1n);
    if (this.unverified !== undefined) this.advance(this.unverified + 1n);
    this.unverified = revision;
  }

  private advance(next: bigint): void {
    if (next > this.next) this.next = next;
  }
}

function revisionOf(event: WatchResponse["events"][number] | undefined): bigint {
  return event?.kv?.modRevision ?? 0n;
}

/** The watch id of an answer to a progress request, which speaks for all watchers of its stream. */
export const broadcastId = -1n;

/** A progress message for a reader, made here because the server stays silent when nothing is newer than the start. */
export function progressMessage(header: ResponseHeader): WatchResponse {
  return {
    header,
    watchId: broadcastId,
    created: false,
    canceled: false,
    compactRevision: 0n,
    cancelReason: "",
    fragment: false,
    events: [],
  };
}

/**
 * Makes whole revisions out of the fragments of one watcher's messages. Complete revisions are passed on at once, since
 * a message may be larger than memory; only the last revision of a piece has to wait for the next piece. One that is
 * incomplete when the stream ends is sent again on the next stream.
 */
export class Fragments {
  /** Events of one revision, which may go on in the next piece. */
  private tail: WatchResponse["events"] = [];

  /** The revisions that are whole after this piece; undefined if there are none. */
  join(response: WatchResponse): WatchResponse | undefined {
    const { events, fragment } = response;
    if (!fragment && this.tail.length === 0) return response;
    const joined = this.tail;
    // Pushed and not spread: a revision may have more events than a call may have arguments.
    for (const event of events) joined.push(event);
    this.tail = fragment ? joined.splice(startOfLast(joined)) : [];
    return joined.length === 0 && fragment ? undefined : { ...response, events: joined, fragment: false };
  }
}

/** Where the last revision of the events begins. */
function startOfLast(events: WatchResponse["events"]): number {
  const last = revisionOf(events.at(-1));
  let index = events.length;
  while (index > 0 && revisionOf(events[index - 1]) === last) index--;
  return index;
}
