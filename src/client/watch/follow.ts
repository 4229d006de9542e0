/** Implements `follow`: a snapshot of a range, followed by the changes after the snapshot's revision. */
import { sleep } from "../../base/async/abort.js";
import type { Kv } from "../client-types.js";
import { isEtcdError, isHistoryGone } from "../errors.js";
import { withJson } from "../json/json-form.js";
import type { KeyValue } from "../kv/key-value.js";
import type { KeyRange } from "../ranges.js";
import { abortableIterable } from "./abortable-iterable.js";
import type { Delta, FollowOptions, Snapshot, Watch, WatchBatch } from "./types.js";

type Source<V> = Pick<Kv<V>, "scan" | "watch">;

/** Maximum delay between attempts to load a new snapshot. Each delay is a random fraction of this value. */
const retryMs = 250;

/**
 * Returns the iterable for `follow`, which reads nothing until it is iterated. Each `for await` loop has its own watch, which is closed
 * when the loop exits. If undelivered events were compacted or the store was restored from a backup, the iterable yields a new snapshot. If
 * `onCompacted` is "throw", the iterable throws the watch's error instead.
 */
export function startFollow<V>(
  source: Source<V>,
  range: KeyRange,
  options: FollowOptions,
): AsyncIterable<Snapshot<V> | Delta<V>> {
  const follower = new Follower(source, range, options);
  return abortableIterable((signal) => follower.steps(signal), options.signal);
}

class Follower<V> {
  private readonly source: Source<V>;
  private readonly range: KeyRange;
  private readonly options: FollowOptions;

  constructor(source: Source<V>, range: KeyRange, options: FollowOptions) {
    this.source = source;
    this.range = range;
    this.options = options;
  }

  async *steps(signal: AbortSignal): AsyncGenerator<Snapshot<V> | Delta<V>, void, undefined> {
    const { onCompacted = "resync", pageSize: _, ...watchOptions } = this.options;
    let snapshot = await this.snapshot(signal, false);
    for (;;) {
      // The snapshot's revision may be compacted before the watch starts. The watch then fails, and the `catch` below handles the error
      // like any other compaction.
      await using watch = this.source.watch(this.range, { ...watchOptions, signal, from: snapshot.revision + 1n });
      yield snapshot;
      try {
        yield* deltas(watch);
        return;
      } catch (error) {
        if (onCompacted === "throw" || !isHistoryGone(error)) throw error;
      }
      const reloaded = await this.nextSnapshot(signal);
      if (reloaded === undefined) return;
      snapshot = reloaded;
    }
  }

  /** Loads a new snapshot. Retries during an outage, for up to `maxDisconnectedMs`. Returns undefined if the client was closed. */
  private async nextSnapshot(signal: AbortSignal): Promise<Snapshot<V> | undefined> {
    const { maxDisconnectedMs = Number.POSITIVE_INFINITY } = this.options;
    const startedMs = performance.now();
    for (;;) {
      try {
        return await this.snapshot(signal, true);
      } catch (error) {
        if (isEtcdError(error, "ClientClosed")) return undefined;
        const isRetryable = isEtcdError(error) && error.retryable;
        if (!isRetryable || performance.now() - startedMs >= maxDisconnectedMs) throw error;
        await sleep(Math.random() * retryMs, signal);
      }
    }
  }

  /** Reads all pages at one revision. If that revision is compacted during the scan, restarts the scan at a newer revision. */
  private async snapshot(signal: AbortSignal, resync: boolean): Promise<Snapshot<V>> {
    const { timeoutMs, target, requireLeader, metadata, pageSize } = this.options;
    const scanOptions = { timeoutMs, target, requireLeader, metadata, pageSize, signal };
    for (;;) {
      try {
        const kvs = new Map<string, KeyValue<V>>();
        let revision = 0n;
        for await (const page of this.source.scan(this.range, scanOptions).pages()) {
          revision = page.revision;
          for (const kv of page.kvs) kvs.set(kv.key, kv);
        }
        return withJson({ kind: "snapshot", revision, kvs: withJson(kvs), resync });
      } catch (error) {
        // FutureRev means that the store was restored from an older backup after the first page was read.
        if (!isEtcdError(error, "Compacted") && !isEtcdError(error, "FutureRev")) throw error;
      }
    }
  }
}

async function* deltas<V>(watch: Watch<V>): AsyncGenerator<Delta<V>, void, undefined> {
  for await (const { revision, events } of watch as AsyncIterable<WatchBatch<V>>) {
    yield withJson({ kind: "delta", revision, events });
  }
}
