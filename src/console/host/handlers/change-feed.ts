/**
 * The console's live feed of key changes. While a page is polling, the feed watches all keys that the user may read and buffers the latest
 * events.
 */

import { setTimeout as delay } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { MomentReader } from "../../../admin/changes/moment-reader.js";
import { summarizeEvent } from "../../../admin/keys/key-history.js";
import { borrowed, intervalToKeyRange } from "../../../admin/keys/ranges.js";
import { byteText } from "../../../base/go/go-formats.js";
import type { Interval } from "../../../base/keys/keys.js";
import { leaseId } from "../../../base/text/format-numbers.js";
import { type EtcdClient, isEtcdError, isHistoryGone, type Watch, type WatchEvent } from "../../../client/index.js";
import type { ApiRequest, ChangeOrigin, KeyEvent, Updates } from "../../messages.js";
import { previewValue } from "../format-values.js";
import type { Quorum } from "../quorum-fallback.js";
import { describeError } from "../request-context.js";
import { withOrigins } from "./historical-reads.js";

const bufferedEventsMax = 5_000;
/** Maximum number of events in one response. */
const responseEventsMax = 1_000;
/** The watches pause after this long without a request. */
const idleMsMax = 60_000;
/**
 * After a longer pause than this, the watches restart at the current revision instead of replaying the missed events. On a busy cluster, a
 * replay would transfer gigabytes, and only the last events would fit in the buffer.
 */
const pauseMsMax = 15 * 60_000;
/** Maximum wait for events in a long poll. */
const waitMsMax = 1_000;
/** Events within this interval are batched into one response. Otherwise the page would poll a busy cluster about 100 times a second. */
const batchMs = 100;
/** Delay before restarting a failed watch. */
const retryMs = 5_000;

export class ChangeFeed implements AsyncDisposable {
  private readonly client: EtcdClient;
  private intervals: readonly Interval[];
  private readonly quorum: Pick<Quorum, "isLost">;
  private readonly buffer: KeyEvent[] = [];
  /** Events whose timestamps were already requested from the server. */
  private readonly timestamped = new WeakSet<KeyEvent>();
  private moments: MomentReader;
  /** Sequence number of the last event. */
  private last = 0;
  /** The buffer contains every event after this sequence number. */
  private completeAfter = 0;
  private problem: string | undefined;
  private isOpen = false;
  private watches: readonly Watch<Uint8Array>[] = [];
  /**
   * Set while the watches are paused because no page is polling. `revisions` holds the resume revision of each watch. After `untilMs`, the
   * watches restart at the current revision instead.
   */
  private paused: { readonly revisions: readonly bigint[]; readonly untilMs: number } | undefined;
  private retryAtMs = 0;
  private idle: NodeJS.Timeout | undefined;
  private wake: (() => void)[] = [];

  constructor(client: EtcdClient, intervals: readonly Interval[], quorum: Pick<Quorum, "isLost"> = { isLost: false }) {
    this.quorum = quorum;
    this.client = client;
    this.intervals = intervals;
    this.moments = new MomentReader(client, intervals);
  }

  /** Watches other intervals from now on, if the user's permissions have changed. Returns the reader for their timestamps. */
  follow(intervals: readonly Interval[]): MomentReader {
    if (isDeepStrictEqual(intervals, this.intervals)) return this.moments;
    void this[Symbol.asyncDispose]();
    [this.intervals, this.problem, this.retryAtMs] = [intervals, undefined, 0];
    this.moments = new MomentReader(this.client, intervals);
    return this.moments;
  }

  /** Returns the events after sequence number `since`. Waits briefly if there are none. */
  async since({ since, below }: ApiRequest<"news">): Promise<Omit<Updates, "health" | "hasQuorum" | "permissions">> {
    this.start();
    const from = since ?? this.last;
    if (since !== undefined && this.last === since) await this.waitForEvents();
    if (since !== undefined && this.last !== since) await delay(batchMs);
    const [until, events] = [
      this.last,
      this.buffer.filter(({ number, key }) => number > from && key.startsWith(below)),
    ];
    const isWhole = from >= this.completeAfter && events.length <= responseEventsMax;
    return {
      until,
      events: await this.addTimestamps(events.slice(-responseEventsMax)),
      isWhole,
      problem: this.problem,
    };
  }

  /**
   * Adds the server's timestamp and author to each event. If the server has no timestamp for an event, the event keeps the time at which
   * the console received it.
   */
  private async addTimestamps(events: readonly KeyEvent[]): Promise<readonly KeyEvent[]> {
    const unknown = events.filter((event) => !this.timestamped.has(event));
    // Fetching timestamps needs a quorum. Skip the fetch during an outage, because it would delay the response that reports the outage to
    // the page.
    if (this.quorum.isLost) return events;
    try {
      for (const [at, dated] of (await withOrigins({ moments: this.moments }, unknown, {})).entries()) {
        const event = unknown[at] as KeyEvent;
        this.timestamped.add(event);
        if (dated.timeMs !== undefined) Object.assign(event, dated, { isObserved: false });
      }
    } catch (error) {
      // Return the events anyway, with their arrival times.
      if (!isEtcdError(error)) throw error;
    }
    return events;
  }

  /** Returns the time at which the feed received a revision, or undefined if the revision is not buffered. */
  observedAt(revision: number): ChangeOrigin | undefined {
    const event = this.buffer.findLast((buffered) => buffered.revision === revision);
    return event?.isObserved === true ? { timeMs: event.timeMs, doubt: event.doubt, isObserved: true } : undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearTimeout(this.idle);
    const open = this.watches;
    this.watches = [];
    this.paused = undefined;
    this.isOpen = false;
    this.wakeWaiters();
    await Promise.all(open.map((watch) => watch.close()));
  }

  private waitForEvents(): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, waitMsMax);
      this.wake.push(() => {
        clearTimeout(timer);
        resolve();
      });
    });
  }

  private wakeWaiters(): void {
    for (const wake of this.wake.splice(0)) wake();
  }

  /** Starts or resumes the watches. They pause after a minute without a request. */
  start(): void {
    clearTimeout(this.idle);
    this.idle = setTimeout(() => this.pause(), idleMsMax).unref();
    if (this.isOpen || performance.now() < this.retryAtMs) return;
    this.isOpen = true;
    const { revisions } = this.paused !== undefined && Date.now() < this.paused.untilMs ? this.paused : {};
    if (revisions === undefined) this.markGap();
    const watches = this.intervals.map((interval, at) => {
      return this.client.as(borrowed).watch(intervalToKeyRange(interval), { from: revisions?.[at], previous: true });
    });
    this.watches = watches;
    for (const watch of watches) void this.read(watch);
    const onStarted = (): void => {
      this.problem = undefined;
      if (revisions === undefined) this.markGap();
    };
    // If a watch fails to start, `read` reports the error.
    Promise.all(watches.map(({ started }) => started)).then(onStarted, () => undefined);
  }

  private pause(): void {
    const revisions = this.watches.map(({ resumeRevision }) => resumeRevision);
    void this[Symbol.asyncDispose]();
    const areKnown = revisions.length > 0 && !revisions.includes(0n);
    if (areKnown) this.paused = { revisions, untilMs: Date.now() + pauseMsMax };
  }

  /** Records that events up to this point may have been missed. */
  private markGap(): void {
    this.completeAfter = ++this.last;
    this.wakeWaiters();
  }

  /**
   * Buffers the events of a watch. After a failure, a later request restarts the watch. The restart waits for `retryMs`, unless the cause
   * was a compaction or a restore.
   */
  private async read(watch: Watch<Uint8Array>): Promise<void> {
    try {
      for await (const { events } of watch) {
        for (const event of events) this.append(event);
        this.wakeWaiters();
      }
    } catch (error) {
      if (!this.watches.includes(watch)) return;
      if (!isHistoryGone(error)) {
        this.problem = describeError(error);
        this.retryAtMs = performance.now() + retryMs;
      }
      await this[Symbol.asyncDispose]();
    }
  }

  private append(event: WatchEvent<Uint8Array>): void {
    const kv = event.type === "put" ? event.kv : undefined;
    const key = byteText(event.type === "put" ? event.kv.keyBytes : event.keyBytes);
    const { kind, revision } = summarizeEvent(event);
    const size = (pair: typeof kv): number => (pair === undefined ? 0 : pair.keyBytes.length + pair.value.length);
    // The previous value was compacted, so the page must measure the sizes again.
    if (kind !== "created" && event.previous === undefined) this.markGap();
    this.buffer.push({
      kind,
      revision: Number(revision),
      number: ++this.last,
      timeMs: Date.now(),
      doubt: "time observed by the console",
      isObserved: true,
      key,
      bytes: size(kv),
      growth: size(kv) - size(event.previous),
      lease: kv?.lease === undefined ? undefined : leaseId(kv.lease),
      ...(kv === undefined ? { value: "" } : previewValue(key, kv.value)),
    });
    if (this.buffer.length > bufferedEventsMax) this.completeAfter = this.buffer.shift()?.number ?? this.completeAfter;
  }
}
