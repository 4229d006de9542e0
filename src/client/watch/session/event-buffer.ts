/**
 * The buffer of a watch's unread messages. The buffer is full when it reaches a limit on events or bytes. The writer can then
 * apply backpressure, so that memory use stays bounded.
 */
import type { WatchResponse } from "../../../../proto/gen/etcd/rpc.js";
import { withCurrentStack } from "../../../base/stack-traces.js";

/** The limits at which a buffer is full. A message is never split, so the last message can exceed a limit. */
interface BufferLimits {
  readonly eventsMax: number;
  readonly bytesMax: number;
}

interface MessageSize {
  readonly events: number;
  readonly bytes: number;
}

interface Entry {
  readonly response: WatchResponse;
  readonly weight: MessageSize;
}

/** Consumed entries are removed from the front of the array once there are this many. */
const readEntriesMax = 64;

export class EventBuffer implements AsyncIterable<WatchResponse> {
  private readonly limits: BufferLimits;
  private entries: Entry[] = [];
  /** Index of the first unread entry. */
  private start = 0;
  private events = 0;
  private bytes = 0;
  private ending: { readonly error: unknown } | "end" | undefined;
  /** Readers waiting for a message, and writers waiting for capacity. */
  private readers: (() => void)[] = [];
  private writers: (() => void)[] = [];

  constructor(limits: BufferLimits) {
    this.limits = limits;
  }

  get full(): boolean {
    return this.events >= this.limits.eventsMax || this.bytes >= this.limits.bytesMax;
  }

  get empty(): boolean {
    return this.start === this.entries.length;
  }

  /** Accepts the message even if the buffer is full. For backpressure, await `waitForCapacity()` first. */
  push(response: WatchResponse): void {
    if (this.ending !== undefined) return;
    const weight = measure(response);
    this.entries.push({ response, weight });
    this.events += weight.events;
    this.bytes += weight.bytes;
    if (this.readers.length > 0) wake(this.readers);
  }

  /** Adds a progress message. If the newest unread message is also a progress message, the new message replaces it. */
  pushProgress(response: WatchResponse): void {
    const newest = this.empty ? undefined : this.entries.at(-1);
    if (newest !== undefined && newest.response.events.length === 0) {
      this.entries.pop();
      this.release(newest.weight);
    }
    this.push(response);
  }

  /** Resolves when the buffer is no longer full, or has ended. */
  async waitForCapacity(): Promise<void> {
    while (this.full && this.ending === undefined) await waitForWake(this.writers);
  }

  /** Ends the buffer. The reader's loop ends after the buffered messages. */
  end(): void {
    this.ending ??= "end";
    wake(this.readers);
    wake(this.writers);
  }

  /** Ends the buffer with an error. The reader first gets the buffered messages, and then gets the error once. */
  fail(error: unknown): void {
    this.ending ??= { error };
    wake(this.readers);
    wake(this.writers);
  }

  /** Returns the oldest unread message without removing it. */
  peek(): WatchResponse | undefined {
    return this.entries[this.start]?.response;
  }

  /** The revision of the oldest unread event. */
  get oldestRevision(): bigint | undefined {
    for (let index = this.start; index < this.entries.length; index++) {
      const event = this.entries[index]?.response.events[0];
      if (event !== undefined) return event.kv?.modRevision;
    }
    return undefined;
  }

  /** Removes and returns the oldest unread message. */
  shift(): WatchResponse | undefined {
    const entry = this.entries[this.start];
    if (entry === undefined) return undefined;
    this.start++;
    this.release(entry.weight);
    // Drop consumed entries so that their messages can be garbage-collected. Dropping them in batches avoids copying a long queue for every
    // item.
    if (this.start === this.entries.length || this.start >= readEntriesMax) {
      this.entries = this.start === this.entries.length ? [] : this.entries.slice(this.start);
      this.start = 0;
    }
    if (this.writers.length > 0) wake(this.writers);
    return entry.response;
  }

  /** Wakes waiting readers so that they check `hasStopped` again. */
  wakeReaders(): void {
    wake(this.readers);
  }

  /**
   * Resolves with true when a message is available. Resolves with false when the buffer has ended, or when `hasStopped` returns true. If
   * the buffer failed, rejects once with the error.
   */
  async ready(hasStopped: () => boolean = () => false): Promise<boolean> {
    for (;;) {
      if (hasStopped()) return false;
      if (!this.empty) return true;
      if (this.ending !== undefined) return this.reportEnd(this.ending);
      await waitForWake(this.readers);
    }
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchResponse> {
    while (await this.ready()) {
      const response = this.shift();
      if (response !== undefined) yield response;
    }
  }

  private release(weight: MessageSize): void {
    this.events -= weight.events;
    this.bytes -= weight.bytes;
  }

  private reportEnd(ending: { readonly error: unknown } | "end"): false {
    if (ending === "end") return false;
    this.ending = "end";
    throw withCurrentStack(ending.error);
  }
}

/** Returns the size of a message. A progress message counts as one event, so that the event limit also applies to progress messages. */
function measure({ events }: WatchResponse): MessageSize {
  let bytes = 0;
  for (const { kv, prevKv } of events) {
    bytes += (kv?.key.length ?? 0) + (kv?.value.length ?? 0) + (prevKv?.value.length ?? 0);
  }
  return { events: Math.max(1, events.length), bytes };
}

function wake(waiters: (() => void)[]): void {
  for (const waiter of waiters.splice(0)) waiter();
}

function waitForWake(waiters: (() => void)[]): Promise<void> {
  return new Promise((resolve) => waiters.push(resolve));
}
