/**
 * Checks nine watch guarantees against the store's history: filter, ordered, unique, atomic, reliable, resumable, bookmarkable, prevKv and
 * isCreate. Pass the validator every message that one watcher received, in order.
 */
import { inRange } from "./sequential-model.js";

/** A change as recorded in the history. */
export interface HistoricalChange {
  readonly kind: "put" | "delete";
  readonly key: string;
  readonly revision: number;
  readonly createRevision: number;
  readonly version: number;
  readonly value: string;
  readonly lease: bigint;
  readonly previous: HistoricalChange | undefined;
}

/** The known part of the history. The validator only looks up revisions that a member has reported. */
export interface WatchHistory {
  readonly revision: number;
  /** Some member may have compacted the history before this revision. */
  readonly compactRevision: number;
  changesAt(revision: number): readonly HistoricalChange[];
}

/** The parameters of the watch request. Keys are latin1 strings. */
export interface WatchWish {
  readonly key: string;
  readonly rangeEnd: string;
  /** 0 starts at the revision after the one in the creation response. */
  readonly startRevision: number;
  readonly puts: boolean;
  readonly deletes: boolean;
  readonly previousKv: boolean;
}

/** One event as the watcher received it. */
export interface WatchedEvent {
  readonly kind: "put" | "delete";
  readonly key: string;
  readonly revision: number;
  readonly createRevision: number;
  readonly version: number;
  readonly value: string;
  readonly lease: bigint;
  /** The previous key-value, formatted like `describe`; undefined if there was none. */
  readonly previous: string | undefined;
}

export type WatchProblem =
  | "filter"
  | "ordered"
  | "unique"
  | "atomic"
  | "reliable"
  | "resumable"
  | "bookmarkable"
  | "prevKv"
  | "isCreate";

export interface WatchFinding {
  readonly problem: WatchProblem;
  readonly detail: string;
}

/** Tracks one watcher from creation to end. */
export class WatchValidator {
  readonly findings: WatchFinding[] = [];
  private readonly wish: WatchWish;
  private readonly history: WatchHistory;
  private readonly describe: (change: HistoricalChange) => string;
  /** First revision that has not been checked yet. */
  private next: number;
  private started = false;
  private readonly startRevision: number;
  private lastRevision = 0;
  private bookmark = 0;
  /** Whether the last message was a fragment, so that its revision continues in the next message. */
  private fragmented = false;

  /** `createdRevision` is the header revision of the creation response. */
  constructor(
    wish: WatchWish,
    createdRevision: number,
    history: WatchHistory,
    describe: (change: HistoricalChange) => string,
  ) {
    this.wish = wish;
    this.history = history;
    this.describe = describe;
    this.next = wish.startRevision > 0 ? wish.startRevision : createdRevision + 1;
    this.startRevision = this.next;
  }

  /** The start revision for a new watch that resumes this one. */
  get resumeRevision(): number {
    return Math.max(this.next, this.bookmark + 1);
  }

  /** Checks a message with events. */
  events(events: readonly WatchedEvent[], { fragment }: { readonly fragment: boolean }): void {
    const first = events[0];
    if (first === undefined) return;
    if (first.revision <= this.bookmark)
      this.find("bookmarkable", `revision ${first.revision} after progress ${this.bookmark}`);
    if (first.revision < this.startRevision)
      this.find("resumable", `revision ${first.revision} before ${this.startRevision}`);
    if (first.revision === this.lastRevision && !this.fragmented) {
      this.find("atomic", `revision ${first.revision} in two messages`);
    }
    this.checkOrder(events);
    for (const event of events) this.checkEvent(event);
    this.checkComplete(events, fragment);
    this.fragmented = fragment;
    this.started = true;
  }

  /** Checks a progress notification: all events up to `revision` must have been delivered. */
  progress(revision: number): void {
    if (revision < this.bookmark) this.find("bookmarkable", `progress went from ${this.bookmark} to ${revision}`);
    this.bookmark = Math.max(this.bookmark, revision);
    this.skipTo(revision, "progress");
  }

  /** Checks, when the watch ends, that all events up to `revision` were delivered. */
  quiet(revision: number): void {
    this.skipTo(revision, "watch ended at");
  }

  private find(problem: WatchProblem, detail: string): void {
    this.findings.push({ problem, detail });
  }

  private checkOrder(events: readonly WatchedEvent[]): void {
    const seen = new Set<string>();
    let last = this.lastRevision;
    for (const { revision, key, kind } of events) {
      if (revision < last) this.find("ordered", `revision ${revision} after ${last}`);
      const name = `${revision} ${kind} ${key}`;
      if (seen.has(name) || revision < this.lastRevision) this.find("unique", `duplicate event: ${name}`);
      seen.add(name);
      last = Math.max(last, revision);
    }
    this.lastRevision = last;
  }

  private checkEvent(event: WatchedEvent): void {
    const { wish } = this;
    if (!inRange(event.key, wish.key, wish.rangeEnd) || !(event.kind === "put" ? wish.puts : wish.deletes)) {
      this.find("filter", `${event.kind} ${event.key} does not match the watch request`);
    }
    const truth = this.history
      .changesAt(event.revision)
      .find(({ key, kind }) => key === event.key && kind === event.kind);
    if (truth === undefined) {
      this.find("reliable", `${event.kind} ${event.key} at ${event.revision} never happened`);
      return;
    }
    this.checkPrevious(event, truth);
    if (event.kind === "delete") return;
    const same = event.value === truth.value && event.version === truth.version && event.lease === truth.lease;
    if (!same) this.find("reliable", `${event.key} at ${event.revision} is ${event.value}, expected ${truth.value}`);
    if (event.createRevision !== truth.createRevision) {
      this.find("isCreate", `${event.key} at ${event.revision} has the wrong create revision ${event.createRevision}`);
    }
  }

  /** The previous key-value may be missing once the previous revision is compacted, but must never be wrong. */
  private checkPrevious(event: WatchedEvent, truth: HistoricalChange): void {
    const { previous } = truth;
    const expected = previous === undefined || !this.wish.previousKv ? undefined : this.describe(previous);
    if (event.previous === expected) return;
    if (event.previous === undefined && event.revision - 1 < this.history.compactRevision) return;
    this.find(
      "prevKv",
      `${event.key} at ${event.revision} replaced ${String(event.previous)}, not ${String(expected)}`,
    );
  }

  /** Checks that no event is missing since the last message, and that each revision in this message is complete. */
  private checkComplete(events: readonly WatchedEvent[], fragment: boolean): void {
    const last = events.at(-1)?.revision ?? 0;
    const got = new Set(events.map(({ kind, key, revision }) => `${revision} ${kind} ${key}`));
    const through = fragment ? last - 1 : last;
    for (let revision = this.next; revision <= through; revision += 1) {
      for (const change of this.history.changesAt(revision)) {
        if (!this.wants(change) || got.has(`${revision} ${change.kind} ${change.key}`)) continue;
        if (this.fragmented && revision === this.next) continue;
        const problem = this.started ? "reliable" : "resumable";
        this.find(problem, `missing: ${change.kind} ${change.key} at ${revision}`);
      }
    }
    this.next = Math.max(this.next, through + 1);
  }

  private skipTo(revision: number, why: string): void {
    for (; this.next <= revision; this.next += 1) {
      for (const change of this.history.changesAt(this.next)) {
        if (this.wants(change))
          this.find("reliable", `${why} ${revision} without ${change.kind} ${change.key} at ${this.next}`);
      }
    }
  }

  private wants({ kind, key }: HistoricalChange): boolean {
    const { wish } = this;
    return inRange(key, wish.key, wish.rangeEnd) && (kind === "put" ? wish.puts : wish.deletes);
  }
}
