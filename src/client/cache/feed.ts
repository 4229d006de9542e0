/**
 * Keeps the cache's content up to date: a scan, then a watch from the revision after it, and both again when history
 * was compacted that the watch had not received yet. `follow` will not do: it names keys by their text and would mix up
 * keys that are no UTF-8, and the cache has to ask its watch for progress.
 */
import { setTimeout as delay } from "node:timers/promises";
import { onAbort } from "../../base/abort.js";
import { isEtcdError, isHistoryGone, type KeyRange, type Kv, type Watch } from "../index.js";
import { Content } from "./content.js";
import type { CacheBatch, CacheOptions, CacheState } from "./types.js";

/** Between attempts to read everything again while servers fail. */
const retryMs = 250;
/** How long the answer to a progress request is waited for before it is made again. */
const askAgainMs = 1_000;
/** A server that has not answered a read for so long is not heard. */
const silentMsMax = 2_000;
/** Between progress requests, for the content to take on what the watch has received. */
const settleMs = 20;

/**
 * What the wait is for. "read": all that a read of the store has seen. While the watch is away, the same revision may have come to
 * stand for something else. "revision": content that is so new.
 */
type Proof = "read" | "revision";

interface FeedParts<V> {
  readonly kv: Kv<V>;
  readonly range: KeyRange;
  readonly options: CacheOptions<V>;
  /** Called with every change of the content. */
  readonly onBatch: (batch: CacheBatch<V>) => void;
}

/** A caller that waits for the content to reach a revision. */
interface Waiter {
  readonly revision: bigint;
  readonly proof: Proof;
  resolve(): void;
  reject(error: unknown): void;
}

export class Feed<V> {
  readonly content: Content<V>;
  /** When the read began that last showed the content to be complete. */
  completeAtMs = Number.NEGATIVE_INFINITY;
  /** When the watch last delivered events or a progress notification while it was live. */
  liveAtMs = Number.NEGATIVE_INFINITY;
  private readonly kv: Kv<V>;
  private readonly range: KeyRange;
  private readonly options: CacheOptions<V>;
  private readonly onBatch: (batch: CacheBatch<V>) => void;
  private readonly waiters = new Set<Waiter>();
  private watch: Watch<V> | undefined;
  /** While everything is read again: when that began, or a server last answered. Long ago once it has failed. */
  private heardAtMs = Number.NEGATIVE_INFINITY;
  private asking = false;
  /** True while the content is of a history that the store does not have any more. */
  private isOutdated = false;
  private over = false;

  constructor(parts: FeedParts<V>) {
    this.kv = parts.kv;
    this.range = parts.range;
    this.options = parts.options;
    this.onBatch = parts.onBatch;
    this.content = new Content<V>(parts.options);
  }

  get state(): CacheState {
    if (this.over) return "closed";
    const { watch } = this;
    if (watch === undefined) return performance.now() - this.heardAtMs > silentMsMax ? "disconnected" : "catching-up";
    switch (watch.state) {
      case "live":
        return "live";
      case "starting":
      case "catching-up":
        return "catching-up";
      case "stale":
      case "disconnected":
        return "disconnected";
      case "closed":
        return "catching-up";
    }
  }

  /** The first content. Rejects as the scan does, or with code "CacheFull". */
  async load(signal: AbortSignal): Promise<void> {
    this.content.replace(await this.read(signal));
  }

  /** Follows until the signal aborts or the client closes; rejects when it cannot go on. */
  async run(signal: AbortSignal): Promise<void> {
    while ((await this.follow(signal)) === "torn") {
      const batch = this.content.replace(await this.readAtLast(signal));
      this.isOutdated = false;
      this.onBatch(batch);
      this.settle("read anew");
    }
  }

  /** Resolves when the content is at `revision` or later, or when the signal aborts. */
  reach(revision: bigint, proof: Proof, signal?: AbortSignal): Promise<void> {
    if (this.isThere({ revision, proof })) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const waiter: Waiter = { revision, proof, resolve, reject };
      this.waiters.add(waiter);
      const giveUp = (): void => {
        if (this.waiters.delete(waiter)) resolve();
      };
      if (signal !== undefined) onAbort(signal, giveUp);
      void this.ask();
    });
  }

  /** A read has shown that the store has lost what the content has: everything is read again. */
  renew(): void {
    this.isOutdated = true;
    // Its loop then ends; without a watch, everything is being read already.
    void this.watch?.close();
  }

  /** Rejects all waits with the error. */
  end(error: unknown): void {
    this.over = true;
    for (const waiter of this.waiters) waiter.reject(error);
    this.waiters.clear();
  }

  private async follow(signal: AbortSignal): Promise<"torn" | "ended"> {
    await using watch = this.kv.watch(this.range, { from: this.content.revision + 1n, progress: true, signal });
    this.watch = watch;
    void this.ask();
    try {
      for await (const batch of watch) {
        const taken = this.content.apply(batch);
        if (watch.state === "live") this.liveAtMs = performance.now();
        if (taken.events.length > 0) this.onBatch(taken);
        this.settle();
      }
      return this.isOutdated ? "torn" : "ended";
    } catch (error) {
      if (isHistoryGone(error)) return "torn";
      throw error;
    } finally {
      this.watch = undefined;
    }
  }

  /** Outages are waited out, since the old content still serves readers. */
  private async readAtLast(signal: AbortSignal): Promise<Content<V>> {
    this.heardAtMs = performance.now();
    for (;;) {
      try {
        return await this.read(signal);
      } catch (error) {
        if (!isEtcdError(error) || !error.retryable) throw error;
        this.heardAtMs = Number.NEGATIVE_INFINITY;
        await delay(retryMs, undefined, { signal });
      }
    }
  }

  /** Reads everything at one revision, and starts again if that is compacted meanwhile. */
  private async read(signal: AbortSignal): Promise<Content<V>> {
    for (;;) {
      const startedMs = performance.now();
      const fresh = new Content<V>(this.options);
      try {
        for await (const { revision, kvs } of this.kv.scan(this.range, { signal }).pages()) {
          this.heardAtMs = performance.now();
          fresh.revision = revision;
          fresh.fill(kvs);
        }
        this.completeAtMs = startedMs;
        return fresh;
      } catch (error) {
        // The revision of the first page is a future one if the store was restored from an older backup behind it.
        if (!isEtcdError(error, "Compacted") && !isEtcdError(error, "FutureRev")) throw error;
      }
    }
  }

  private isThere({ revision, proof }: Pick<Waiter, "revision" | "proof">): boolean {
    if (this.isOutdated || this.content.revision < revision) return false;
    return proof === "revision" || this.state !== "disconnected";
  }

  /** "read anew": the content is fresh, whether or not a watch follows it yet. */
  private settle(content: "followed" | "read anew" = "followed"): void {
    for (const waiter of this.waiters) {
      const proof = content === "read anew" ? "revision" : waiter.proof;
      if (!this.isThere({ revision: waiter.revision, proof })) continue;
      this.waiters.delete(waiter);
      waiter.resolve();
    }
  }

  /** Asks the watch how far it has come for as long as a caller waits for that. One task at a time. */
  private async ask(): Promise<void> {
    if (this.asking) return;
    this.asking = true;
    try {
      while (this.waiters.size > 0 && this.watch !== undefined && !this.over) {
        await progressOf(this.watch);
        if (this.waiters.size > 0) await delay(settleMs);
      }
    } finally {
      this.asking = false;
    }
  }
}

/** Resolves even without an answer: the caller asks again, and the watch itself tells what is wrong with it. */
async function progressOf<V>(watch: Watch<V>): Promise<void> {
  try {
    await watch.requestProgress({ timeoutMs: askAgainMs });
  } catch (error) {
    if (!isEtcdError(error)) throw error;
  }
}
