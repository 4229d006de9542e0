/**
 * A worker's view of the oldest available jobs. It reads the queue one page at a time, and follows the changes with one watch, so that
 * neither its memory nor the cost of a claim depends on the length of the queue. The view may lag: only a claim's transaction decides.
 */
import { onAbort, sleep } from "../../../base/async/abort.js";
import { after } from "../../../base/async/timers.js";
import { type Bytes, type Header, isEtcdError, isHistoryGone, type WatchEvent } from "../../index.js";
import type { WaitScope } from "../wait-scope.js";
import { positionLength, type QueueStore, type Ticket } from "./store.js";

/** etcd counts all later keys for each page, so a page must be large enough to make that cheap per job. */
const pageKeys = 2_000;
const spreadMax = 500;
const pauseMsMax = 100;
/**
 * With this spread, backlog and number of events in a second, many processes are working off a backlog, and their watches cost more than the
 * jobs. The view then follows only the deletions, which halves that cost, and is read again after `msMax` to find the jobs that were added.
 */
const crowded = { spread: 16, jobs: 100, events: 200, msMax: 10_000 } as const;

export class Window {
  /** Counts how often the view was read from the start. Each time, the store may have been restored from a backup. */
  loads = 0;
  private readonly store: QueueStore;
  /** Sorted. Has every available job before `end`, as of `revision`. */
  private available: Ticket[] = [];
  /** The position at which the next page begins. Undefined once the view covers the whole queue. */
  private end: string | undefined;
  private revision = 0n;
  /** Jobs that a worker of this view is about to claim. */
  private readonly reserved = new Set<Ticket>();
  /** A worker picks one of this many oldest jobs at random. The number grows whenever another process was quicker. */
  private spread = 1;
  private readonly idle: (() => void)[] = [];

  constructor(store: QueueStore) {
    this.store = store;
  }

  /** Keeps the view current until `scope` aborts. Always rejects. */
  async follow(scope: WaitScope): Promise<never> {
    onAbort(scope.signal, () => this.idle.splice(0).forEach((wake) => wake()));
    for (;;) {
      try {
        [this.available, this.end, this.revision] = [[], "", 0n];
        await this.fill(scope);
        this.loads++;
        for (const wake of this.idle.splice(0)) wake();
        let second = { endMs: 0, events: 0 };
        await this.watchUntil(scope, undefined, (count) => {
          if (performance.now() > second.endMs) second = { endMs: performance.now() + 1_000, events: 0 };
          second.events += count;
          return (
            second.events >= crowded.events && this.spread >= crowded.spread && this.available.length >= crowded.jobs
          );
        });
        await this.watchUntil(scope, "delete", () => this.available.length < crowded.jobs / 2);
      } catch (error) {
        if (isEtcdError(error, "TimedOut")) scope.reportWait(error);
        else if (!isHistoryGone(error)) throw error;
      }
    }
  }

  /** Waits for an available job, and reserves it. Returns undefined if `signal` has aborted, or {@link loads} has changed. The caller must pass the job to `finish`. */
  async take(signal: AbortSignal): Promise<Ticket | undefined> {
    for (let [hasPaused, loads] = [false, this.loads]; !signal.aborted && loads === this.loads; ) {
      const count = Math.floor(this.spread);
      const tickets = this.available.slice(0, this.reserved.size + count).filter((one) => !this.reserved.has(one));
      const ticket = tickets[Math.floor(Math.random() * Math.min(count, tickets.length))];
      if (ticket === undefined) {
        hasPaused = false;
        await new Promise<void>((resolve) => this.idle.push(resolve));
      } else if (tickets.length < count && !hasPaused) {
        // There are too few jobs to spread over, so spread over time.
        hasPaused = true;
        await sleep(Math.random() * Math.min(count / tickets.length, pauseMsMax), signal);
      } else {
        this.reserved.add(ticket);
        if (this.available.length > this.reserved.size) this.idle.shift()?.();
        return ticket;
      }
    }
    return undefined;
  }

  /** Ends the reservation. `claim` is the response to the claim, which has found or made the job unavailable. */
  finish(ticket: Ticket, claim: { readonly succeeded: boolean; readonly header: Header } | undefined): void {
    if (claim !== undefined) {
      if (this.revision <= claim.header.revision) this.set(ticket, false);
      this.spread = claim.succeeded ? Math.max(1, this.spread * 0.85) : Math.min(spreadMax, this.spread * 4);
    }
    this.reserved.delete(ticket);
    this.idle.shift()?.();
  }

  /** Applies the changes until `isDone`, which gets the number of new events, returns true. */
  private async watchUntil(
    scope: WaitScope,
    only: "delete" | undefined,
    isDone: (count: number) => boolean,
  ): Promise<void> {
    const { kv, index } = this.store;
    await using watch = kv.watch({ prefix: index }, { from: this.revision + 1n, only, ...scope.watchOptions });
    const timer = only && after(crowded.msMax, () => void watch.close());
    try {
      for await (const { events, revision } of watch) {
        for (const event of events) this.apply(event);
        this.revision = revision;
        await this.fill(scope);
        if (isDone(events.length)) return;
      }
    } finally {
      timer?.cancel();
    }
  }

  private apply(event: WatchEvent<Bytes>): void {
    const entry = this.store.parse(event.type === "put" ? event.kv.key : event.key);
    if (entry === undefined) return;
    // A transaction that ends a job deletes the claim first.
    if (entry.isClaim) this.set(entry.ticket, event.type === "delete");
    else if (event.type === "delete" || event.created) this.set(entry.ticket, event.type === "put");
  }

  private set(ticket: Ticket, isAvailable: boolean): void {
    const { available } = this;
    if (this.end !== undefined && ticket >= this.end) return;
    let [low, high] = [0, available.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((available[middle] ?? "") < ticket) low = middle + 1;
      else high = middle;
    }
    if ((available[low] === ticket) === isAvailable) return;
    if (isAvailable) available.splice(low, 0, ticket);
    else available.splice(low, 1);
    if (available.length > 2 * pageKeys) this.end = available.splice(pageKeys)[0]?.slice(0, positionLength);
  }

  /** Reads further pages if few jobs are left, at the revision that the watch has reached. */
  private async fill(scope: WaitScope): Promise<void> {
    const { kv, index } = this.store;
    while (this.end !== undefined && this.available.length < pageKeys / 2) {
      const range = { from: index + this.end, to: `${index.slice(0, -1)}0` };
      const options = { revision: this.revision, limit: pageKeys, keysOnly: true };
      const { kvs, more, header } = await scope.callWithRetry((call) => kv.list(range, { ...call, ...options }));
      this.revision ||= header.revision;
      const entries = kvs.flatMap(({ key }) => this.store.parse(key) ?? []);
      // The next page repeats the last position, whose two keys this page may have split.
      const next = more ? entries.at(-1)?.ticket.slice(0, positionLength) : undefined;
      if (more && (next ?? "") <= this.end) throw new Error(`${index} has too many keys that are no jobs`);
      this.end = next;
      const claimed = new Set(entries.flatMap(({ ticket, isClaim }) => (isClaim ? [ticket] : [])));
      for (const { ticket } of entries) this.set(ticket, !claimed.has(ticket));
    }
    if (this.available.length > 0) this.idle.shift()?.();
  }
}
