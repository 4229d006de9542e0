/** Test fixture: a watch hub over the naive store with a manual clock, and compact formatting of stream messages. */

import { rangeToInterval } from "../../../src/base/keys/keys.js";
import { WatchHub } from "../../../src/server/watch/hub.js";
import type { WatchMessage, WatchStream } from "../../../src/server/watch/stream.js";
import type { WatchLimits, WatchOptions } from "../../../src/server/watch/watcher.js";
import { NaiveStore, type Write } from "./naive-store.js";

export const progressIntervalMs = 1000;

export class HubFixture {
  readonly store = new NaiveStore();
  readonly hub: WatchHub;
  nowMs = 0;
  events = 0;
  readonly timers = new Set<{ atMs: number; run: () => void }>();
  private readonly scheduled: (() => void)[] = [];

  constructor(limits: Partial<WatchLimits> = {}) {
    this.hub = new WatchHub({
      source: this.store.source,
      clock: {
        monotonicMs: () => this.nowMs,
        after: (ms, run) => {
          const timer = { atMs: this.nowMs + ms, run };
          this.timers.add(timer);
          return () => this.timers.delete(timer);
        },
      },
      random: { below: () => 0 },
      progressNotifyIntervalMs: progressIntervalMs,
      schedule: (work) => this.scheduled.push(work),
      limits: { sliceCostMax: Number.POSITIVE_INFINITY, ...limits },
      onEvents: (count) => {
        this.events += count;
      },
    });
  }

  /** Applies one transaction and notifies the hub immediately. */
  write(...writes: readonly Write[]): void {
    this.hub.onApplied([this.store.apply(...writes)]);
  }

  tick(ms = progressIntervalMs): void {
    this.nowMs += ms;
    for (const timer of this.timers) if (timer.atMs <= this.nowMs && this.timers.delete(timer)) timer.run();
    this.hub.tick(this.nowMs);
  }

  /** Runs the slice that was scheduled first. Returns false if there is none. */
  slice(): boolean {
    const work = this.scheduled.shift();
    work?.();
    return work !== undefined;
  }

  /** Runs slices until none is scheduled. */
  settle(): void {
    while (this.slice());
  }

  open(): WatchStream {
    return this.hub.open(() => undefined);
  }
}

/** Returns the options for a watch of one key, or of a range if `rangeEnd` is given. */
export function watching(key: string, options: Partial<WatchOptions> & { rangeEnd?: string } = {}): WatchOptions {
  const { rangeEnd = "", ...rest } = options;
  return {
    interval: rangeToInterval(Buffer.from(key), Buffer.from(rangeEnd)),
    startRevision: 0,
    watchId: 0n,
    puts: true,
    deletes: true,
    previousKv: false,
    progressNotify: false,
    fragment: false,
    ...rest,
  };
}

/** Takes all queued messages, and catches up from the state until no watcher is behind. */
export function drain(stream: WatchStream): WatchMessage[] {
  const messages = takeAll(stream);
  while (stream.behind) {
    catchUp(stream);
    messages.push(...takeAll(stream));
  }
  return messages;
}

export function catchUp(stream: WatchStream): void {
  stream.catchUp((error) => {
    throw error;
  });
}

/** Takes all queued messages without catching up. */
export function takeAll(stream: WatchStream): WatchMessage[] {
  const messages: WatchMessage[] = [];
  for (let next = stream.take(); next !== undefined; next = stream.take()) messages.push(next);
  return messages;
}

/** Formats a message as one line: `0 events @5: put a@5, delete b@5`. */
export function line(message: WatchMessage): string {
  switch (message.kind) {
    case "refused":
    case "denied":
      return `refused ${message.reason} @${message.revision}`;
    case "compacted":
      return `${message.watchId} compacted at ${message.compactRevision}`;
    case "created":
    case "canceled":
    case "revoked":
    case "progress":
      return `${message.watchId} ${message.kind} @${message.revision}`;
    case "events": {
      const events = message.events.map(
        ({ type, kv }) => `${type === 0 ? "put" : "delete"} ${text(kv?.key)}@${kv?.modRevision}`,
      );
      return `${message.watchId} events @${message.revision}: ${events.join(", ")}`;
    }
  }
}

export function lines(messages: readonly WatchMessage[]): string[] {
  return messages.map(line);
}

export function text(bytes: Uint8Array | undefined): string {
  return Buffer.from(bytes ?? []).toString("latin1");
}
