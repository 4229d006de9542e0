/**
 * Keeps a cache up to date. The updater scans the range and then watches from the next revision. It reloads the range if the events that it
 * needs have been compacted. It also reloads if the store's history was replaced, for example by a restore from backup.
 *
 * The SDK's `follow` method is not used, for two reasons. First, `follow` indexes keys as strings, so keys that are not valid UTF-8 could
 * collide. Second, the cache must send progress requests on its watch.
 */
import { setTimeout as delay } from "node:timers/promises";
import { onAbort } from "../../base/async/abort.js";
import { isEtcdError, isHistoryGone, type KeyRange, type Kv, type Watch } from "../index.js";
import { CacheContent } from "./content.js";
import type { CacheBatch, CacheOptions, CacheState } from "./types.js";

/** Delay between reload attempts while the servers are failing. */
const retryMs = 250;
/** Timeout of a progress request, after which it is sent again. */
const progressTimeoutMs = 1_000;
/** The state becomes "disconnected" if a reload gets no response for this long. */
const silentMsMax = 2_000;
/** Delay between progress requests. The pause gives the cache time to apply the events that the watch has received. */
const progressIntervalMs = 20;

/**
 * The condition that resolves a `Waiter`.
 *
 * - "revision": the cache has reached the revision.
 * - "read": the cache has reached the revision of a linearizable read, and its watch is connected. The connection is required because a
 *   disconnected watch cannot detect that the store's history was replaced.
 */
type WaitCondition = "read" | "revision";

interface CacheUpdaterParts<V> {
  readonly kv: Kv<V>;
  readonly range: KeyRange;
  readonly options: CacheOptions<V>;
  /** Called for every change to the cached keys. */
  readonly onBatch: (batch: CacheBatch<V>) => void;
}

/** A caller waiting for the cache to reach a revision. */
interface Waiter {
  readonly revision: bigint;
  readonly condition: WaitCondition;
  resolve(): void;
  reject(error: unknown): void;
}

export class CacheUpdater<V> {
  readonly content: CacheContent<V>;
  /** Start time of the last read that proved the cache to be up to date. */
  completeAtMs = Number.NEGATIVE_INFINITY;
  /** When the watch last delivered events or a progress notification while it was live. */
  liveAtMs = Number.NEGATIVE_INFINITY;
  private readonly kv: Kv<V>;
  private readonly range: KeyRange;
  private readonly options: CacheOptions<V>;
  private readonly onBatch: (batch: CacheBatch<V>) => void;
  private readonly waiters = new Set<Waiter>();
  private watch: Watch<V> | undefined;
  /** When the current reload started or last received a response. -Infinity after a failed attempt. */
  private lastResponseAtMs = Number.NEGATIVE_INFINITY;
  private isPolling = false;
  /** True if the store's history was replaced and the cache has not finished reloading. */
  private isOutdated = false;
  private isEnded = false;

  constructor(parts: CacheUpdaterParts<V>) {
    this.kv = parts.kv;
    this.range = parts.range;
    this.options = parts.options;
    this.onBatch = parts.onBatch;
    this.content = new CacheContent<V>(parts.options);
  }

  get state(): CacheState {
    if (this.isEnded) return "closed";
    const { watch } = this;
    if (watch === undefined)
      return performance.now() - this.lastResponseAtMs > silentMsMax ? "disconnected" : "catching-up";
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

  /** Performs the initial load. Rejects with the scan's error, or with code "CacheFull". */
  async load(signal: AbortSignal): Promise<void> {
    this.content.replace(await this.read(signal));
  }

  /** Applies changes until the signal aborts or the client closes. Rejects on an unrecoverable error. */
  async run(signal: AbortSignal): Promise<void> {
    while ((await this.follow(signal)) === "torn") {
      const batch = this.content.replace(await this.readWithRetry(signal));
      this.isOutdated = false;
      this.onBatch(batch);
      this.resolveWaiters("reloaded");
    }
  }

  /** Resolves when the cache is at `revision` or later, or when the signal aborts. */
  waitForRevision(revision: bigint, condition: WaitCondition, signal?: AbortSignal): Promise<void> {
    if (this.isSatisfied({ revision, condition })) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const waiter: Waiter = { revision, condition, resolve, reject };
      this.waiters.add(waiter);
      const cancelWait = (): void => {
        if (this.waiters.delete(waiter)) resolve();
      };
      if (signal !== undefined) onAbort(signal, cancelWait);
      void this.pollProgress();
    });
  }

  /** Triggers a full reload. Called when a read shows that the store's revision is lower than the cache's revision. */
  forceReload(): void {
    this.isOutdated = true;
    // Closing the watch makes `run` reload. If there is no watch, a reload is already running.
    void this.watch?.close();
  }

  /** Rejects all waiters with `error`. */
  end(error: unknown): void {
    this.isEnded = true;
    for (const waiter of this.waiters) waiter.reject(error);
    this.waiters.clear();
  }

  private async follow(signal: AbortSignal): Promise<"torn" | "ended"> {
    await using watch = this.kv.watch(this.range, { from: this.content.revision + 1n, progress: true, signal });
    this.watch = watch;
    void this.pollProgress();
    try {
      for await (const batch of watch) {
        const applied = this.content.apply(batch);
        if (watch.state === "live") this.liveAtMs = performance.now();
        if (applied.events.length > 0) this.onBatch(applied);
        this.resolveWaiters();
      }
      return this.isOutdated ? "torn" : "ended";
    } catch (error) {
      if (isHistoryGone(error)) return "torn";
      throw error;
    } finally {
      this.watch = undefined;
    }
  }

  /** Reads the whole range, and keeps retrying during an outage. Meanwhile, the cache continues to serve its old contents. */
  private async readWithRetry(signal: AbortSignal): Promise<CacheContent<V>> {
    this.lastResponseAtMs = performance.now();
    for (;;) {
      try {
        return await this.read(signal);
      } catch (error) {
        if (!isEtcdError(error) || !error.retryable) throw error;
        this.lastResponseAtMs = Number.NEGATIVE_INFINITY;
        await delay(retryMs, undefined, { signal });
      }
    }
  }

  /** Reads the whole range at one revision, and restarts if that revision is compacted during the scan. */
  private async read(signal: AbortSignal): Promise<CacheContent<V>> {
    for (;;) {
      const startedMs = performance.now();
      const fresh = new CacheContent<V>(this.options);
      try {
        for await (const { revision, kvs } of this.kv.scan(this.range, { signal }).pages()) {
          this.lastResponseAtMs = performance.now();
          fresh.revision = revision;
          fresh.fill(kvs);
        }
        this.completeAtMs = startedMs;
        return fresh;
      } catch (error) {
        // FutureRev occurs if the store was restored from an older backup after the first page was read.
        if (!isEtcdError(error, "Compacted") && !isEtcdError(error, "FutureRev")) throw error;
      }
    }
  }

  private isSatisfied({ revision, condition }: Pick<Waiter, "revision" | "condition">): boolean {
    if (this.isOutdated || this.content.revision < revision) return false;
    return condition === "revision" || this.state !== "disconnected";
  }

  /**
   * Resolves the waiters whose condition is met. Directly after a reload, the cache is known to be up to date, so a "read" waiter does not
   * need a connected watch.
   */
  private resolveWaiters(content: "followed" | "reloaded" = "followed"): void {
    for (const waiter of this.waiters) {
      const condition = content === "reloaded" ? "revision" : waiter.condition;
      if (!this.isSatisfied({ revision: waiter.revision, condition })) continue;
      this.waiters.delete(waiter);
      waiter.resolve();
    }
  }

  /** Sends progress requests while there are waiters. Only one such loop runs at a time. */
  private async pollProgress(): Promise<void> {
    if (this.isPolling) return;
    this.isPolling = true;
    try {
      while (this.waiters.size > 0 && this.watch !== undefined && !this.isEnded) {
        await tryRequestProgress(this.watch);
        if (this.waiters.size > 0) await delay(progressIntervalMs);
      }
    } finally {
      this.isPolling = false;
    }
  }
}

/** Sends a progress request and ignores its failure. `pollProgress` sends another request, and the watch reports its own failures. */
async function tryRequestProgress<V>(watch: Watch<V>): Promise<void> {
  try {
    await watch.requestProgress({ timeoutMs: progressTimeoutMs });
  } catch (error) {
    if (!isEtcdError(error)) throw error;
  }
}
