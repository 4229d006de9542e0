/**
 * A feed is one upstream watch, on its own stream to a member, with a buffer of its latest events. Several client watches (readers) can
 * share a feed. Each reader consumes the buffer at its own pace, and the feed never waits for a reader. If a reader's next event has
 * already been dropped from the buffer, the reader switches to another feed.
 */
import {
  type ResponseHeader,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from "../../proto/gen/etcd/rpc.js";
import { Code, status } from "../../proto/status.js";
import { sleep } from "../base/async/abort.js";
import { after } from "../base/async/timers.js";
import { type Duplex, TransportError } from "../client/transport/transport.js";
import { type Caller, isTransient, toWireError, unavailable } from "./caller-metadata.js";
import { type EncodedEvents, type UpstreamResponse, withoutNamespace } from "./encoded-events.js";
import { type LargeBatches, Reservation } from "./large-batches.js";
import type { Members } from "./member-selection.js";
import { Coalescer } from "./request-coalescer.js";
import { Lineage } from "./restore-detection.js";

/**
 * The shape of a watch: the parameters that must be equal for watches to share a feed. `id` includes the caller, because a member checks the
 * permissions of a feed's creator only. A reader with another token would keep receiving events after losing its own permission.
 */
export interface Shape extends Pick<WatchCreateRequest, "key" | "rangeEnd" | "filters" | "prevKv" | "fragment"> {
  readonly id: string;
}

/** The events of one or more complete revisions. `parts` has one entry for each message or fragment that the member sent. */
export interface Batch {
  readonly header: ResponseHeader | undefined;
  readonly parts: readonly EncodedEvents[];
  readonly first: number;
  readonly last: number;
  /** Estimated memory use. */
  readonly bytes: number;
  /** Set for a batch that is larger than a feed's buffer. Whoever keeps its events must hold the reservation. */
  readonly reservation: Reservation | undefined;
}

export interface Reader {
  /** The lowest revision that the reader has not consumed. */
  readonly next: number;
  /** Called when there is new data or the feed has ended. */
  wake(reason?: "progress"): void;
}

export type Ending =
  /** Readers can resume on another feed. */
  | { readonly kind: "stopped" }
  | { readonly kind: "compacted"; readonly response: WatchResponse }
  /** The member cancelled the watch because the caller lost the permission to read the range. */
  | { readonly kind: "revoked"; readonly response: WatchResponse }
  | { readonly kind: "failed"; readonly error: unknown };

export interface FeedHost {
  readonly members: Members;
  /** Reports a change, positive or negative, in the size of the feed's buffer. Large batches are not included. */
  onBufferChange(feed: Feed, bytes: number): void;
  /** Reports that readers are switching to another feed. The switch is over when `work` settles. */
  trackResume(work: Promise<unknown>): void;
  /** The prefix to remove from the keys of a member's events. */
  readonly namespace: Uint8Array;
  readonly largeBatches: LargeBatches;
}

const feedBytesMax = 4 << 20;
/** Timeout of a progress request. A member does not respond to progress requests while the watch is catching up. */
const progressMsMax = 1_000;
const createdMsMax = 10_000;
const pauseAfterBreakMs = 100;
/** Heap overhead per object, excluding keys and values, measured on Node 20. */
const objectBytes = { batch: 1_400, event: 25 };

/** The errors with which a member cancels a watch that is no longer permitted. */
const revocations = [status.PermissionDenied, status.UserEmpty];

interface IncomingBatch {
  readonly fragments: EncodedEvents[];
  bytes: number;
  reservation?: Reservation;
  release?: () => void;
  /** Whether the batch has had to wait for memory. */
  hasWaited?: boolean;
}

export class Feed {
  readonly shape: Shape;
  readonly readers = new Set<Reader>();
  /** Every event from this revision on is either buffered or has yet to arrive. */
  from: number;
  /** Every event up to this revision has arrived. */
  through: number;
  /** Whether the feed is known to have caught up with the member. */
  isLive = false;
  header: ResponseHeader | undefined;
  ending: Ending | undefined;
  /** True once the stream has broken. A broken feed accepts no new readers, and ends after `pauseAfterBreakMs`. */
  isBroken = false;
  /** True if the connection failed after the request was sent to a member. */
  wasInterrupted = false;
  readonly lineage = new Lineage();
  /** The last time that the feed had a reader. */
  readMs = performance.now();
  private readonly host: FeedHost;
  private readonly caller: Caller;
  private readonly ended = new AbortController();
  private readonly progressRequests = new Coalescer<boolean>();
  private stream: Duplex<WatchRequest, UpstreamResponse> | undefined;
  private batches: Batch[] = [];
  /** The batch that is arriving. */
  private incoming: IncomingBatch = { fragments: [], bytes: 0 };
  /** Releases the reservation of each large batch in the buffer. */
  private readonly releases = new Map<Batch, () => void>();
  /** The size of the buffer without its large batches, which have their own limit. */
  private bytes = 0;
  private onProgress: ((hasResponded: boolean) => void) | undefined;
  /** Resolves with the member's first response, or with undefined if there was none. */
  readonly created: Promise<WatchResponse | undefined>;

  /** Watches from revision `start`, or from the next revision if `start` is 0. */
  constructor(host: FeedHost, shape: Shape, { caller, start }: { readonly caller: Caller; readonly start: bigint }) {
    this.host = host;
    this.shape = shape;
    this.caller = caller;
    this.from = start > 0n ? Number(start) : Infinity;
    this.through = start > 0n ? Number(start) - 1 : 0;
    this.created = new Promise((resolve) => void this.run(start, resolve));
  }

  /** Returns up to `countMax` batches that have events at or after `revision`. */
  since(revision: number, countMax: number): readonly Batch[] {
    const { batches } = this;
    let [low, high] = [0, batches.length];
    // Fast path: nearly all readers need only the last batch, or none.
    if ((batches[high - 2]?.last ?? Infinity) < revision) low = high - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((batches[middle]?.last ?? 0) < revision) low = middle + 1;
      else high = middle;
    }
    return batches.slice(low, low + countMax);
  }

  /**
   * Sends a progress request. The response advances {@link through} to at least the revision that the member had when this method was
   * called. Resolves with false if the member did not respond.
   */
  progress(): Promise<boolean> {
    return this.progressRequests.run("", async () => {
      await this.created;
      if (this.ending !== undefined) return false;
      const timer = after(progressMsMax, () => this.onProgress?.(false));
      const hasResponded = await new Promise<boolean>((resolve) => {
        this.onProgress = resolve;
        this.stream?.write({ requestUnion: { $case: "progressRequest", value: {} } });
      });
      timer.cancel();
      return hasResponded;
    });
  }

  /** Empties the buffer. */
  clearBuffer(): void {
    this.drop(this.batches.length);
  }

  end(ending: Ending): void {
    if (this.ending !== undefined) return;
    this.ending = ending;
    this.takeIncoming().release?.();
    this.ended.abort();
    this.onProgress?.(false);
    this.wake();
  }

  private async run(start: bigint, onCreated: (response: WatchResponse | undefined) => void): Promise<void> {
    const { signal } = this.ended;
    let isCreated = false;
    const timer = after(createdMsMax, () => this.end({ kind: "stopped" }));
    const stopWaiting = this.host.members.onStalled(this.caller, () => this.end(stalledTokenEnding()));
    try {
      const mayReceive = this.mayReceive.bind(this);
      this.stream = await this.host.members.watch({ metadata: this.caller.metadata, signal, mayReceive });
      const value = { ...this.shape, startRevision: start, watchId: 0n, progressNotify: true };
      this.stream.write({ requestUnion: { $case: "createRequest", value } });
      for await (const response of this.stream) {
        if (isCreated) this.handleResponse(response);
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
      // A member resets a stream that is not read while this feed waits for memory. Without such a wait, the clients get the error.
      const mayResume = isTransient(error) || (this.incoming.hasWaited === true && isReset(error));
      if (!mayResume) this.end({ kind: "failed", error: toWireError(error) });
      this.wasInterrupted = this.stream !== undefined && !signal.aborted;
    }
    timer.cancel();
    stopWaiting();
    this.isBroken = true;
    this.lineage.interrupt();
    const pause = sleep(pauseAfterBreakMs, signal);
    if (!signal.aborted && this.readers.size > 0) this.host.trackResume(pause);
    await pause;
    this.end({ kind: "stopped" });
    onCreated(undefined);
  }

  private begin(response: WatchResponse, start: bigint): void {
    const { header, canceled, cancelReason } = response;
    const revision = Number(header?.revision ?? 0n);
    this.header = header;
    this.lineage.record(response);
    if (canceled) {
      // The token expired after the watch was authorized. Only the client can get a new token.
      this.end({ kind: "failed", error: unavailable(`the watch cannot continue: ${cancelReason}`) });
    } else if (start <= 0n) {
      this.from = revision + 1;
      this.through = revision;
      this.isLive = true;
    } else if (revision < this.through) {
      // The member is behind, or was restored from a backup. Fail the clients' streams, so that clients run their own restore check, as
      // they would without a proxy.
      this.end({ kind: "failed", error: unavailable(`the member's revision decreased to ${revision}`) });
    } else this.isLive = revision === this.through;
  }

  private handleResponse(response: UpstreamResponse): void {
    const { header, encoded } = response;
    if (response.canceled) {
      if (revocations.some(({ message }) => response.cancelReason.endsWith(message)))
        return this.end({ kind: "revoked", response });
      const error = unavailable(`the member canceled the watch: ${response.cancelReason}`);
      return this.end(response.compactRevision > 0n ? { kind: "compacted", response } : { kind: "failed", error });
    }
    this.header = header;
    this.lineage.record(response);
    if (encoded === undefined) return this.handleProgress(response);
    this.incoming.bytes += encoded.bytes.length;
    this.incoming.fragments.push(withoutNamespace(encoded, this.host.namespace));
    // Detach the events from the response. A `for await` loop holds on to the last response it received, which would keep the events in
    // memory after their batch is dropped.
    response.events = [];
    response.encoded = undefined;
    if (!response.fragment) this.append(header);
  }

  /** Reserves memory for a message that makes its batch large. */
  private mayReceive(messageBytes: number, resume: () => void): boolean {
    const { incoming, host } = this;
    const bytes = incoming.bytes + messageBytes;
    if (bytes <= feedBytesMax || this.ending !== undefined) return true;
    incoming.reservation ??= new Reservation(host.largeBatches);
    // A member that sends too slowly uses up its time slice, as a client does.
    incoming.release ??= incoming.reservation.hold((unreadMsMax) => {
      if (unreadMsMax === 0) this.end({ kind: "stopped" });
    });
    const isGranted = host.largeBatches.reserve(incoming.reservation, bytes, resume);
    incoming.hasWaited ||= !isGranted;
    return isGranted;
  }

  private takeIncoming(): IncomingBatch {
    const { incoming } = this;
    this.incoming = { fragments: [], bytes: 0 };
    return incoming;
  }

  private handleProgress({ header, watchId }: WatchResponse): void {
    // Ignore a progress notification that arrives between the fragments of a revision.
    if (this.incoming.fragments.length > 0) return;
    this.through = Math.max(this.through, Number(header?.revision ?? 0n));
    this.isLive = true;
    if (watchId === -1n) this.onProgress?.(true);
    else this.wake("progress");
  }

  private append(header: ResponseHeader | undefined): void {
    if (this.bytes > feedBytesMax) this.trim();
    if (this.bytes > feedBytesMax || (this.incoming.reservation !== undefined && this.hasLostAllReaders()))
      return this.end({ kind: "stopped" });
    const { fragments, reservation, release } = this.takeIncoming();
    const batch = createBatch({ header, reservation }, fragments);
    this.batches.push(batch);
    this.through = Math.max(this.through, batch.last);
    this.isLive ||= batch.last >= Number(batch.header?.revision ?? 0n);
    if (reservation === undefined) this.countBytes(batch.bytes);
    else this.holdUntilTaken(batch, reservation);
    release?.();
    this.wake();
  }

  /** Whether there are readers, and all of them need events that were dropped. */
  private hasLostAllReaders(): boolean {
    return this.readers.size > 0 && [...this.readers].every(({ next }) => next < this.from);
  }

  /** Keeps a large batch until all readers have taken it, or for a limited time if it blocks other batches. */
  private holdUntilTaken(batch: Batch, reservation: Reservation): void {
    const sinceMs = performance.now();
    const release = reservation.hold((unreadMsMax) => {
      const isTaken = [...this.readers].every(({ next }) => next > batch.last || next < this.from);
      if (isTaken || performance.now() - sinceMs >= unreadMsMax) this.drop(this.batches.indexOf(batch) + 1);
    });
    this.releases.set(batch, release);
  }

  /** Drops about a quarter of the buffer, oldest first. Never drops a batch that the fastest reader still needs. */
  private trim(): void {
    let fastestReaderNext = this.readers.size === 0 ? Infinity : 0;
    for (const { next } of this.readers) fastestReaderNext = Math.max(fastestReaderNext, next);
    let [count, left] = [0, this.bytes];
    for (const { last, bytes, reservation } of this.batches) {
      if (last >= fastestReaderNext || left <= feedBytesMax * 0.75) break;
      count += 1;
      if (reservation === undefined) left -= bytes;
    }
    this.drop(count);
  }

  private drop(count: number): void {
    for (const batch of this.batches.splice(0, count)) {
      this.from = Math.max(this.from, batch.last + 1);
      this.releases.get(batch)?.();
      if (!this.releases.delete(batch)) this.countBytes(-batch.bytes);
    }
  }

  private countBytes(bytes: number): void {
    this.bytes += bytes;
    this.host.onBufferChange(this, bytes);
  }

  private wake(reason?: "progress"): void {
    for (const reader of this.readers) reader.wake(reason);
  }
}

/** Returns the failure to use when a member does not respond to requests with a client's token. */
export function stalledTokenEnding(): Extract<Ending, { readonly kind: "failed" }> {
  const why =
    "the member does not respond to requests with a client's token, which can happen after a restore from a backup";
  return { kind: "failed", error: unavailable(`the watch cannot continue: ${why}`) };
}

function isReset(error: unknown): boolean {
  return error instanceof TransportError && error.grpcStatus === Code.INTERNAL && error.cause === undefined;
}

export function createBatch(
  { header, reservation }: Pick<Batch, "header" | "reservation">,
  parts: readonly EncodedEvents[],
): Batch {
  const bytes = parts.reduce(
    (sum, part) => sum + part.bytes.length + objectBytes.event * part.ends.length,
    objectBytes.batch,
  );
  const [first = 0, last = 0] = [parts[0]?.revisions[0], parts.at(-1)?.revisions.at(-1)];
  return { header, reservation, parts, bytes, first, last };
}

/**
 * Returns the normalized shape of a request: filters are sorted and deduplicated, and an empty key becomes "\0". The keys are copied, so
 * that the shape does not keep the request in memory.
 */
export function toShape(request: Pick<Shape, "key" | "rangeEnd"> & Partial<Shape>, caller: Caller): Shape {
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
    id: `${caller.id} ${filters.join("")} ${prevKv} ${fragment} ${key.length} ${range}`,
  };
}
