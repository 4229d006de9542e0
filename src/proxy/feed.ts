/**
 * A feed: one watch at a member, on a stream of its own, and its latest events. Readers take from it at their own pace; it never
 * waits for one. Who is too slow for what it keeps goes on at another feed.
 */
import type { Event } from "../../proto/gen/etcd/kv.js";
import {
  type ResponseHeader,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from "../../proto/gen/etcd/rpc.js";
import { sleep } from "../base/abort.js";
import { after } from "../base/timers.js";
import type { Duplex } from "../client/transport/transport.js";
import { eventBytes } from "../server/watch/watcher.js";
import { type Caller, isPassing, passedOn, unavailable } from "./callers.js";
import { Lineage } from "./lineage.js";
import type { Members } from "./members.js";
import { Rounds } from "./rounds.js";

/** What watches must have in common to share a feed. */
export interface Shape extends Pick<WatchCreateRequest, "key" | "rangeEnd" | "filters" | "prevKv" | "fragment"> {
  readonly id: string;
}

/** Whole revisions, as a member has sent them: in one message, or in its fragments. */
export interface Batch {
  readonly header: ResponseHeader | undefined;
  readonly parts: readonly (readonly Event[])[];
  readonly first: number;
  readonly last: number;
  /** About what it takes in memory. */
  readonly bytes: number;
}

export interface Reader {
  /** The lowest revision that it has not taken. */
  readonly next: number;
  /** There is something to take, or the feed has ended. */
  wake(news?: "progress"): void;
}

export type Ending =
  /** Another feed can go on from here. */
  | { readonly kind: "stopped" }
  | { readonly kind: "compacted"; readonly response: WatchResponse }
  /** For the readers with this token, or for all. */
  | { readonly kind: "failed"; readonly error: unknown; readonly caller?: Caller };

export interface FeedHost {
  readonly members: Members;
  /** The feed keeps so many bytes more, or fewer. */
  keeps(feed: Feed, bytes: number): void;
  /** Readers are on their way to another feed until this settles. */
  resumes(work: Promise<unknown>): void;
  /** Makes a member's events those of the clients. */
  leave(response: WatchResponse): void;
}

export const feedBytesMax = 4 << 20;
/** A member does not answer a request for progress while the watch is behind. */
const progressMsMax = 1_000;
const createdMsMax = 10_000;
const pauseAfterBreakMs = 100;
/** Live heap of the objects around the bytes, measured on Node 20. */
const objectBytes = { batch: 600, event: 500 };

export class Feed {
  readonly shape: Shape;
  readonly readers = new Set<Reader>();
  /** Every event from this revision on is here, or still to come. */
  from: number;
  /** Every event up to this revision has come. */
  through: number;
  /** Whether it is known to have caught up with the member. */
  isLive = false;
  header: ResponseHeader | undefined;
  ending: Ending | undefined;
  /** True once its stream has broken. It ends after a pause, and takes no new readers meanwhile. */
  isBroken = false;
  /** True if a member had the request, but the connection failed. */
  wasInterrupted = false;
  readonly lineage = new Lineage();
  /** When it last had a reader. */
  readMs = performance.now();
  private readonly host: FeedHost;
  private readonly caller: Caller;
  private readonly over = new AbortController();
  private readonly progresses = new Rounds<boolean>();
  private stream: Duplex<WatchRequest, WatchResponse> | undefined;
  private batches: Batch[] = [];
  private fragments: Event[][] = [];
  private bytes = 0;
  private onProgress: ((isAnswered: boolean) => void) | undefined;
  /** Resolves with the member's first answer, or with undefined if there was none. */
  readonly created: Promise<WatchResponse | undefined>;

  /** From a revision on, or with 0 from what comes next. */
  constructor(host: FeedHost, shape: Shape, { caller, start }: { readonly caller: Caller; readonly start: bigint }) {
    this.host = host;
    this.shape = shape;
    this.caller = caller;
    this.from = start > 0n ? Number(start) : Infinity;
    this.through = start > 0n ? Number(start) - 1 : 0;
    this.created = new Promise((resolve) => void this.run(start, resolve));
  }

  /** The batches with events from a revision on, at most so many. */
  since(revision: number, countMax: number): readonly Batch[] {
    const { batches } = this;
    let [low, high] = [0, batches.length];
    // Nearly all readers want the last one, or none.
    if ((batches[high - 2]?.last ?? Infinity) < revision) low = high - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((batches[middle]?.last ?? 0) < revision) low = middle + 1;
      else high = middle;
    }
    return batches.slice(low, low + countMax);
  }

  /** Brings {@link through} to the member's revision at the time of the call or later; false if the member did not say. */
  progress(): Promise<boolean> {
    return this.progresses.run("", async () => {
      await this.created;
      if (this.ending !== undefined) return false;
      const timer = after(progressMsMax, () => this.onProgress?.(false));
      const isAnswered = await new Promise<boolean>((resolve) => {
        this.onProgress = resolve;
        this.stream?.write({ requestUnion: { $case: "progressRequest", value: {} } });
      });
      timer.cancel();
      return isAnswered;
    });
  }

  /** Forgets all that it keeps. */
  shed(): void {
    this.drop(this.batches.length);
  }

  end(ending: Ending): void {
    if (this.ending !== undefined) return;
    this.ending = ending;
    this.fragments = [];
    this.over.abort();
    this.onProgress?.(false);
    this.wake();
  }

  private async run(start: bigint, onCreated: (response: WatchResponse | undefined) => void): Promise<void> {
    const { signal } = this.over;
    let isCreated = false;
    const timer = after(createdMsMax, () => this.end({ kind: "stopped" }));
    const stopWaiting = this.host.members.onHeld(this.caller, () => this.end(heldEnding()));
    try {
      this.stream = await this.host.members.watch({ metadata: this.caller.metadata, signal });
      const value = { ...this.shape, startRevision: start, watchId: 0n, progressNotify: true };
      this.stream.write({ requestUnion: { $case: "createRequest", value } });
      for await (const response of this.stream) {
        if (isCreated) this.take(response);
        else {
          isCreated = true;
          timer.cancel();
          stopWaiting();
          this.begin(response, start);
          onCreated(response);
        }
        if (signal.aborted) break;
      }
    } catch (error) {
      const failure = { kind: "failed", error: passedOn(error) } as const;
      if (!isPassing(error)) this.end(isCreated ? failure : { ...failure, caller: this.caller });
      this.wasInterrupted = this.stream !== undefined && !signal.aborted;
    }
    timer.cancel();
    stopWaiting();
    this.isBroken = true;
    this.lineage.interrupt();
    const pause = sleep(pauseAfterBreakMs, signal);
    if (!signal.aborted && this.readers.size > 0) this.host.resumes(pause);
    await pause;
    this.end({ kind: "stopped" });
    onCreated(undefined);
  }

  private begin(response: WatchResponse, start: bigint): void {
    const { header, canceled, cancelReason } = response;
    const revision = Number(header?.revision ?? 0n);
    this.header = header;
    this.lineage.take(response);
    if (canceled) {
      // The token has expired since its watch was allowed. Only its client can get another.
      this.end({ kind: "failed", error: unavailable(`the watch cannot go on: ${cancelReason}`), caller: this.caller });
    } else if (start <= 0n) {
      this.from = revision + 1;
      this.through = revision;
      this.isLive = true;
    } else if (revision < this.through) {
      // The member is behind, or was restored from a backup. Clients see that as they would without a proxy.
      this.end({ kind: "failed", error: unavailable(`the member has gone back to revision ${revision}`) });
    } else this.isLive = revision === this.through;
  }

  private take(response: WatchResponse): void {
    const { header, events } = response;
    if (response.canceled) {
      const error = unavailable(`the member has ended the watch: ${response.cancelReason}`);
      return this.end(response.compactRevision > 0n ? { kind: "compacted", response } : { kind: "failed", error });
    }
    this.header = header;
    this.lineage.take(response);
    if (events.length === 0) return this.takeProgress(response);
    this.host.leave(response);
    this.fragments.push(events);
    // The suspended loops over the stream retain their last response, also after its batch was dropped.
    response.events = [];
    if (!response.fragment) this.append(batchOf(header, this.fragments.splice(0)));
  }

  private takeProgress({ header, watchId }: WatchResponse): void {
    // One that overtakes the rest of a revision says nothing yet.
    if (this.fragments.length > 0) return;
    this.through = Math.max(this.through, Number(header?.revision ?? 0n));
    this.isLive = true;
    if (watchId === -1n) this.onProgress?.(true);
    else this.wake("progress");
  }

  private append(batch: Batch): void {
    if (this.bytes > feedBytesMax) this.trim();
    if (this.bytes > feedBytesMax) return this.end({ kind: "stopped" });
    this.batches.push(batch);
    this.through = Math.max(this.through, batch.last);
    this.isLive ||= batch.last >= Number(batch.header?.revision ?? 0n);
    this.bytes += batch.bytes;
    this.host.keeps(this, batch.bytes);
    this.wake();
  }

  /** Drops a quarter or so, but nothing that the quickest reader still needs. */
  private trim(): void {
    let furthest = this.readers.size === 0 ? Infinity : 0;
    for (const { next } of this.readers) furthest = Math.max(furthest, next);
    let [count, left] = [0, this.bytes];
    for (const { last, bytes } of this.batches) {
      if (last >= furthest || left <= feedBytesMax * 0.75) break;
      count += 1;
      left -= bytes;
    }
    this.drop(count);
  }

  private drop(count: number): void {
    const dropped = this.batches.splice(0, count);
    const bytes = dropped.reduce((sum, batch) => sum + batch.bytes, 0);
    this.from = Math.max(this.from, (dropped.at(-1)?.last ?? 0) + 1);
    this.bytes -= bytes;
    this.host.keeps(this, -bytes);
  }

  private wake(news?: "progress"): void {
    for (const reader of this.readers) reader.wake(news);
  }
}

/** For all readers: to try their tokens one by one would keep the last of them waiting for too long. */
export function heldEnding(): Extract<Ending, { readonly kind: "failed" }> {
  const why = "the member does not respond to requests with a client's token, as after a restore from a backup";
  return { kind: "failed", error: unavailable(`the watch cannot go on: ${why}`) };
}

export function revisionOf(event: Event | undefined): number {
  return Number(event?.kv?.modRevision ?? 0n);
}

export function batchOf(header: ResponseHeader | undefined, parts: readonly (readonly Event[])[]): Batch {
  // Its bytes are kept twice: as they came, and as they leave.
  const bytes = parts.flat().reduce((sum, event) => sum + 2 * eventBytes(event) + objectBytes.event, objectBytes.batch);
  return { header, parts, bytes, first: revisionOf(parts[0]?.[0]), last: revisionOf(parts.at(-1)?.at(-1)) };
}

/** The filters count as a set, and an empty key is the smallest. Nothing of the request's bytes is kept alive. */
export function shapeOf(request: Pick<Shape, "key" | "rangeEnd"> & Partial<Shape>): Shape {
  const { prevKv = false, fragment = false } = request;
  const key = Uint8Array.from(request.key.length === 0 ? [0] : request.key);
  const rangeEnd = Uint8Array.from(request.rangeEnd);
  const filters = ([0, 1] as const).filter((filter) => request.filters?.includes(filter) === true);
  const range = Buffer.concat([key, rangeEnd]).toString("latin1");
  return {
    key,
    rangeEnd,
    filters,
    prevKv,
    fragment,
    id: `${filters.join("")} ${prevKv} ${fragment} ${key.length} ${range}`,
  };
}
