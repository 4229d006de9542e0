/**
 * Answers to serializable reads, kept for the user who got them. A watch of its range puts an answer out, and so does a write
 * through this proxy before it is answered, so that clients read what they wrote.
 */
import type { RangeRequest, TxnRequest } from "../../proto/gen/etcd/rpc.js";
import { common, type Interval, intervalOf, isEmpty } from "../base/keys.js";
import { after, type Timer } from "../base/timers.js";
import type { Caller } from "./callers.js";
import { shapeOf } from "./feed.js";
import { type Feeds, Subscription } from "./feeds.js";

/** No watch tells of a right that was taken away at a member, or of a token that has expired: so long they may outlive that. */
const ageMsMax = 5_000;
const entriesMax = 2_048;
const bytesMax = 64 << 20;
const requestBytesMax = 4 << 10;

export interface Answer {
  /** As it goes to the client. */
  readonly bytes: Uint8Array;
  readonly revision: number;
}

interface Entry {
  readonly interval: Interval;
  /** Undefined while it is being read. */
  kept?: { readonly answer: Answer; readonly subscription: Subscription; readonly timer: Timer };
}

export interface Read {
  readonly request: RangeRequest;
  /** The request as it goes to a member. */
  readonly bytes: Uint8Array;
  readonly caller: Caller;
  /** No answer from before this revision will do. */
  readonly revisionMin: number;
}

export class Cache {
  hits = 0;
  misses = 0;
  private readonly feeds: Feeds;
  /** The oldest first. */
  private readonly entries = new Map<string, Entry>();
  /** Reads that were seen lately. What is read once is not worth a watch. */
  private readonly seen = new Set<string>();
  private bytes = 0;

  constructor(feeds: Feeds) {
    this.feeds = feeds;
  }

  get size(): number {
    return this.entries.size;
  }

  async read(read: Read, ask: () => Promise<Answer>): Promise<Answer> {
    const { request, bytes, caller, revisionMin } = read;
    if (request.revision > 0n || caller.id.length + bytes.length > requestBytesMax) return ask();
    const key = caller.id + Buffer.from(bytes).toString("latin1");
    const known = this.entries.get(key);
    if (known?.kept !== undefined && known.kept.answer.revision >= revisionMin) {
      this.hits += 1;
      return known.kept.answer;
    }
    this.misses += 1;
    if (known?.kept !== undefined) this.drop(key);
    else if (known !== undefined || !this.wasSeen(key)) return ask();
    // It is entered before it is read, so that a write meanwhile puts it out.
    const entry: Entry = { interval: intervalOf(request.key, request.rangeEnd) };
    this.entries.set(key, entry);
    try {
      const answer = await ask();
      const isWorthIt = answer.bytes.length <= bytesMax / 16 && !isEmpty(entry.interval);
      if (this.entries.get(key) === entry && isWorthIt) this.keep(key, entry, read, answer);
      return answer;
    } finally {
      if (this.entries.get(key) === entry && entry.kept === undefined) this.drop(key);
    }
  }

  /** Puts out what these keys are part of, or everything. */
  written(intervals: readonly Interval[] | "anything"): void {
    for (const [key, { interval }] of this.entries) {
      if (intervals === "anything" || intervals.some((other) => !isEmpty(common(interval, other)))) this.drop(key);
    }
  }

  /** Before the feeds are closed, or its subscriptions would open new ones. */
  close(): void {
    this.written("anything");
  }

  private wasSeen(key: string): boolean {
    if (this.seen.has(key)) return true;
    const [oldest = ""] = this.seen;
    if (this.seen.size >= 2 * entriesMax) this.seen.delete(oldest);
    this.seen.add(key);
    return false;
  }

  /** Who may read a range may watch it. */
  private keep(key: string, entry: Entry, { request, caller }: Read, answer: Answer): void {
    const onNews = (): void => {
      const subscription = entry.kept?.subscription;
      if (subscription?.take() !== undefined || subscription?.isResuming === true) this.drop(key);
    };
    const { revision } = answer;
    const shape = shapeOf({ key: request.key, rangeEnd: request.rangeEnd });
    const subscription = new Subscription(this.feeds, { shape, caller, start: 0, revision, onNews });
    entry.kept = { answer, subscription, timer: after(ageMsMax, () => this.drop(key)).unref() };
    this.bytes += answer.bytes.length;
    onNews();
    for (const oldest of this.entries.keys()) {
      if (this.entries.size <= entriesMax && this.bytes <= bytesMax) break;
      this.drop(oldest);
    }
  }

  private drop(key: string): void {
    const kept = this.entries.get(key)?.kept;
    this.entries.delete(key);
    if (kept === undefined) return;
    kept.subscription.close();
    kept.timer.cancel();
    this.bytes -= kept.answer.bytes.length;
  }
}

/** The keys that a transaction may write, whichever way it goes. */
export function writtenBy({ success, failure }: TxnRequest): Interval[] {
  return [...success, ...failure].flatMap(({ request }) => {
    if (request?.$case === "requestPut") return [intervalOf(request.value.key, new Uint8Array())];
    if (request?.$case === "requestDeleteRange") return [intervalOf(request.value.key, request.value.rangeEnd)];
    return request?.$case === "requestTxn" ? writtenBy(request.value) : [];
  });
}
