/** Exactly-once delivery for a watch: the revision to resume from, and deduplication of events. */
import { type ResponseHeader, WatchResponse } from "../../../../proto/gen/etcd/rpc.js";
import { rawEventRevision } from "../../../base/revisions/event-revision.js";
import { SlowConsumerError } from "../../errors.js";
import { broadcastId, type Coverage } from "../stream/responses.js";

/** A watch's position in the store's history, preserved across streams. Never moves backward. */
export class ResumePosition {
  /** The first revision of the watch. */
  first: bigint;
  private next: bigint;
  /** Events below this revision are duplicates on the current stream. */
  private floor: bigint;
  /**
   * The revision in the latest response to a progress request. The position advances to this revision only when the next progress request
   * gets its response. Some servers send progress before the events that it covers. The delay prevents lost events if
   * progress-verification.ts fails to detect such a server.
   */
  private unverified: bigint | undefined;
  private streamStart = 0n;
  /** Whether the next stream starts one revision early, at `next - 1`. That revision is known to exist. */
  private early: boolean;
  /** The highest server revision seen on the current stream. */
  private seen = 0n;
  /** The highest revision delivered, in an event or as progress. */
  private reported = 0n;

  /**
   * `start` is the first revision to deliver. If `start` is 0n, the first `created` response determines the revision.
   *
   * In "early" mode, the stream starts at `start - 1`, which must exist. Use this mode for a watch that needs progress: a server sends no
   * progress to a watcher whose start revision is still in the future. The cost is that the server treats the watcher as unsynced, which
   * may delay the first event.
   */
  constructor(start: bigint, startMode: "exactly" | "early" = "exactly") {
    this.first = start;
    this.next = start;
    this.floor = start;
    this.early = startMode === "early";
  }

  /** The revision at which a new stream must resume. */
  get resume(): bigint {
    return this.next;
  }

  /** Starts a new stream, and returns the start revision to request. Duplicates caused by an early start are dropped. */
  beginStream(): bigint {
    this.floor = this.next;
    this.unverified = undefined;
    this.streamStart = this.early ? this.next - 1n : this.next;
    this.seen = 0n;
    return this.streamStart;
  }

  /**
   * True if the compaction removed only the extra revision requested in "early" mode. No events are lost in that case, and the next stream
   * starts exactly at `next`.
   */
  isHarmlessCompaction(response: WatchResponse): boolean {
    const isHarmless = this.streamStart < this.next && response.compactRevision === this.next;
    if (isHarmless) this.early = false;
    return isHarmless;
  }

  /**
   * True if the server's store may still be below the stream's start revision. The server ignores progress requests until it reaches that
   * revision.
   */
  get serverMayBeSilent(): boolean {
    return this.seen < this.streamStart;
  }

  created(revision: bigint): void {
    this.seen = revision;
    if (this.next !== 0n) return;
    this.first = revision + 1n;
    this.next = this.first;
  }

  /** Records that the store has reached `revision`, as observed by another call or watch. */
  observeRevision(revision: bigint): void {
    if (revision > this.seen) this.seen = revision;
  }

  /**
   * Returns the message without the events that were already delivered, or undefined if all its events are duplicates. `coverage` applies
   * only to progress responses.
   */
  accept(response: WatchResponse, coverage: Coverage = "covered"): WatchResponse | undefined {
    const revision = response.header?.revision ?? 0n;
    this.observeRevision(revision);
    const { events } = response;
    if (events.length === 0) {
      if (coverage === "covered") this.onProgress(revision, response.watchId);
      return response;
    }
    const last = rawEventRevision(events.at(-1));
    if (last < this.floor) return undefined;
    // Revisions never decrease within a message, so duplicates are at the front.
    const duplicates =
      rawEventRevision(events[0]) >= this.floor ? 0 : events.findIndex((each) => rawEventRevision(each) >= this.floor);
    this.floor = last;
    this.reported = last;
    this.advance(last + 1n);
    return duplicates === 0 ? response : { ...response, events: events.slice(duplicates) };
  }

  /**
   * Raises the revision of a progress message if necessary, so that reported revisions never decrease. A progress message that
   * progress-verification.ts held back may arrive after newer events.
   */
  clampProgress(progress: WatchResponse): WatchResponse {
    const { header } = progress;
    if (header === undefined) return progress;
    if (header.revision < this.reported) return { ...progress, header: { ...header, revision: this.reported } };
    this.reported = header.revision;
    return progress;
  }

  /** True if this message brings the watch up to date with the server's revision in the message header. */
  caughtUpWith(response: WatchResponse): boolean {
    return response.events.length === 0 || this.next > (response.header?.revision ?? 0n);
  }

  /** Returns the error for a reader that is too slow to receive `response`. */
  slowConsumerError(response: WatchResponse): SlowConsumerError {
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

/** Creates a progress message on the client. A server sends no progress while its revision is below the watch's start revision. */
export function progressMessage(header: ResponseHeader): WatchResponse {
  return { ...WatchResponse.create(), header, watchId: broadcastId };
}
