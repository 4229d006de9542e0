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
export interface WatchSpec {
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
  private readonly spec: WatchSpec;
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
    spec: WatchSpec,
    createdRevision: number,
    history: WatchHistory,
    describe: (change: HistoricalChange) => string,
  ) {
    this.spec = spec;
    this.history = history;
    this.describe = describe;
    this.next = spec.startRevision > 0 ? spec.startRevision : createdRevision + 1;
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
      this.report("bookmarkable", `revision ${first.revision} after progress ${this.bookmark}`);
    if (first.revision < this.startRevision)
      this.report("resumable", `revision ${first.revision} before ${this.startRevision}`);
    if (first.revision === this.lastRevision && !this.fragmented) {
      this.report("atomic", `revision ${first.revision} in two messages`);
    }
    this.checkOrder(events);
    for (const event of events) this.checkEvent(event);
    this.checkComplete(events, fragment);
    this.fragmented = fragment;
    this.started = true;
  }

  /** Checks a progress notification: all events up to `revision` must have been delivered. */
  progress(revision: number): void {
    if (revision < this.bookmark) this.report("bookmarkable", `progress went from ${this.bookmark} to ${revision}`);
    this.bookmark = Math.max(this.bookmark, revision);
    this.skipTo(revision, "progress");
  }

  /** Checks, when the watch ends, that all events up to `revision` were delivered. */
  quiet(revision: number): void {
    this.skipTo(revision, "watch ended at");
  }

  private report(problem: WatchProblem, detail: string): void {
    this.findings.push({ problem, detail });
  }

  private checkOrder(events: readonly WatchedEvent[]): void {
    const seen = new Set<string>();
    let last = this.lastRevision;
    for (const { revision, key, kind } of events) {
      if (revision < last) this.report("ordered", `revision ${revision} after ${last}`);
      const name = `${revision} ${kind} ${key}`;
      if (seen.has(name) || revision < this.lastRevision) this.report("unique", `duplicate event: ${name}`);
      seen.add(name);
      last = Math.max(last, revision);
    }
    this.lastRevision = last;
  }

  private checkEvent(event: WatchedEvent): void {
    const { spec } = this;
    if (!inRange(event.key, spec.key, spec.rangeEnd) || !(event.kind === "put" ? spec.puts : spec.deletes)) {
      this.report("filter", `${event.kind} ${event.key} does not match the watch request`);
    }
    const actualChange = this.history
      .changesAt(event.revision)
      .find(({ key, kind }) => key === event.key && kind === event.kind);
    if (actualChange === undefined) {
      this.report("reliable", `${event.kind} ${event.key} at ${event.revision} never happened`);
      return;
    }
    this.checkPrevious(event, actualChange);
    if (event.kind === "delete") return;
    const same =
      event.value === actualChange.value &&
      event.version === actualChange.version &&
      event.lease === actualChange.lease;
    if (!same)
      this.report("reliable", `${event.key} at ${event.revision} is ${event.value}, expected ${actualChange.value}`);
    if (event.createRevision !== actualChange.createRevision) {
      this.report(
        "isCreate",
        `${event.key} at ${event.revision} has the wrong create revision ${event.createRevision}`,
      );
    }
  }

  /** The previous key-value may be missing once the previous revision is compacted, but must never be wrong. */
  private checkPrevious(event: WatchedEvent, actualChange: HistoricalChange): void {
    const { previous } = actualChange;
    const expected = previous === undefined || !this.spec.previousKv ? undefined : this.describe(previous);
    if (event.previous === expected) return;
    if (event.previous === undefined && event.revision - 1 < this.history.compactRevision) return;
    this.report(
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
        this.report(problem, `missing: ${change.kind} ${change.key} at ${revision}`);
      }
    }
    this.next = Math.max(this.next, through + 1);
  }

  private skipTo(revision: number, why: string): void {
    for (; this.next <= revision; this.next += 1) {
      for (const change of this.history.changesAt(this.next)) {
        if (this.wants(change))
          this.report("reliable", `${why} ${revision} without ${change.kind} ${change.key} at ${this.next}`);
      }
    }
  }

  private wants({ kind, key }: HistoricalChange): boolean {
    const { spec } = this;
    return inRange(key, spec.key, spec.rangeEnd) && (kind === "put" ? spec.puts : spec.deletes);
  }
}
