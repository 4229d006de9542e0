/** Reads segments for a replay. Downloads run ahead of the reader, within a bound on their number and size. */
import { setMaxListeners } from "node:events";
import type { Segment } from "../../../backup/format/names.js";
import { fetchSegment, openSegment, type SegmentContent } from "../../../backup/format/segment.js";
import type { BackupRequest } from "./types.js";

/** A busy day has tens of thousands of small segments, so the latency of a request matters more than the bandwidth. */
const ahead = { segmentsMax: 16, bytesMax: 32 * 1024 * 1024 } as const;

export class SegmentReader {
  readonly #request: BackupRequest;
  /** Segments that {@link SegmentReader.peek} has downloaded, as stored. */
  readonly #cache = new Map<string, Uint8Array>();
  #cachedBytes = 0;

  constructor(request: BackupRequest) {
    this.#request = request;
  }

  /** Reads a segment that will be read again. */
  async peek(segment: Segment): Promise<SegmentContent> {
    const stored = await this.#fetch(segment, this.#request.signal);
    this.#cachedBytes += stored.length;
    if (this.#cachedBytes <= ahead.bytesMax) this.#cache.set(segment.name, stored);
    return this.#open(segment, stored);
  }

  /** Yields the segments in order. The error of a segment is thrown only when the reader gets to that segment. */
  async *read(segments: readonly Segment[]): AsyncIterable<SegmentContent & { readonly segment: Segment }> {
    const { signal } = this.#request;
    const stop = new AbortController();
    setMaxListeners(0, stop.signal);
    const abort = (): void => stop.abort(signal.reason);
    signal.addEventListener("abort", abort);
    const downloads: Promise<Uint8Array>[] = [];
    let [next, bytes] = [0, 0];
    const open = (segment: Segment): Promise<SegmentContent> => {
      for (let later = segments[next]; later !== undefined; later = segments[++next]) {
        if (downloads.length >= ahead.segmentsMax || (bytes > 0 && bytes + later.sizeBytes > ahead.bytesMax)) break;
        downloads.push(awaitedLater(this.#fetch(later, stop.signal)));
        bytes += later.sizeBytes;
      }
      bytes -= segment.sizeBytes;
      const download = downloads.shift() as Promise<Uint8Array>;
      return awaitedLater(download.then((stored) => this.#open(segment, stored)));
    };
    let opened: Promise<SegmentContent> | undefined;
    try {
      signal.throwIfAborted();
      for (const [at, segment] of segments.entries()) {
        const content = await (opened ?? open(segment));
        // The thread pool decompresses the next segment while the caller applies this one.
        const following = segments[at + 1];
        opened = following && open(following);
        yield { segment, ...content };
      }
    } finally {
      signal.removeEventListener("abort", abort);
      stop.abort();
      await Promise.allSettled([opened, ...downloads]);
    }
  }

  async #fetch(segment: Segment, signal: AbortSignal): Promise<Uint8Array> {
    return this.#cache.get(segment.name) ?? (await fetchSegment(segment, { store: this.#request.store, signal }));
  }

  async #open(segment: Segment, stored: Uint8Array): Promise<SegmentContent> {
    const content = await openSegment(segment, stored, this.#request);
    this.#request.onChecked?.(segment.name);
    return content;
  }
}

/** Keeps a rejection from counting as unhandled before the promise is awaited. */
function awaitedLater<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined);
  return promise;
}
