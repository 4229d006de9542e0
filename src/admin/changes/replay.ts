/** Replays past changes with one watch for each key interval, and merges the watches' events in revision order. */
import { closeWatchAt } from "../../base/revisions/close-watch-at.js";
import { bytes, type CallOptions, isEtcdError, type Watch } from "../../client/index.js";
import { intervalToKeyRange } from "../keys/ranges.js";
import { OperationError } from "../operation-error.js";
import {
  type ChangeSource,
  comparePositions,
  isInSpan,
  type KeyChange,
  lastRevision,
  type Span,
  toKeyChange,
  watchStart,
} from "./change.js";
import { isEtcdProxy, replayThroughProxy } from "./replay-through-proxy.js";

/**
 * Yields the changes in the span, oldest first, in non-empty batches. The span must not extend beyond the store's revision. Holds one batch
 * of each watch in memory, plus the watch's bounded buffer. Throws CompactedError if a part of the span was compacted.
 *
 * `previous` requests the previous values, which costs the server one read for each change.
 */
export async function* replayChanges(
  source: ChangeSource,
  span: Span,
  { previous }: { readonly previous: boolean },
): AsyncGenerator<readonly KeyChange[]> {
  const until = lastRevision(span);
  if (span.after.revision > until || source.intervals.length === 0) return;
  if (await isEtcdProxy(source)) return yield* replayThroughProxy(source, span, { previous });
  const from = watchStart(span);
  const replays = source.intervals.map((interval) => {
    const watching = { ...source.options, from, previous };
    return new Replay(source.client.as(bytes).watch(intervalToKeyRange(interval), watching), until, source.options);
  });
  try {
    for (let through = 0n; through < until; ) {
      await Promise.all(replays.filter((replay) => replay.through <= through).map((replay) => replay.advance()));
      through = replays.reduce((least, replay) => (replay.through < least ? replay.through : least), until);
      const changes = replays.flatMap((replay) => replay.take(through)).filter((change) => isInSpan(span, change));
      if (changes.length > 0) yield changes.toSorted(comparePositions);
    }
  } finally {
    await Promise.all(replays.map((replay) => replay.close()));
  }
}

/** A server drops progress requests while a watch is catching up, so they are repeated, with a backoff between these limits. */
const progressWaitMs = { min: 25, max: 500 };
const defaultTimeoutMs = 30_000;

/** Reads one watch up to a revision. A watch on keys that no longer change sends no event, so progress requests detect its end. */
class Replay {
  /** All changes up to this revision have been received. */
  through = 0n;
  private readonly watch: Watch<Uint8Array>;
  private readonly until: bigint;
  private readonly options: CallOptions;
  private readonly closed: Promise<void>;
  private changes: KeyChange[] = [];
  private progressMs = progressWaitMs.min;
  /** How long `advance` has waited for the server. Undefined between calls, when the reader is the one that holds up the watch. */
  private waitedMs: number | undefined;
  private polledAtMs = performance.now();

  constructor(watch: Watch<Uint8Array>, until: bigint, options: CallOptions) {
    this.watch = watch;
    this.until = until;
    this.options = options;
    const polled = { started: watch.started, requestProgress: () => this.pollProgress(), close: () => watch.close() };
    this.closed = closeWatchAt(polled, until, options);
    // `advance` reports a failure, after the events that were received before it.
    this.closed.catch(() => {});
  }

  /** Waits for the next batch of events, or for the end of the replay. */
  async advance(): Promise<void> {
    this.waitedMs = 0;
    const { done, value: batch } = await this.watch[Symbol.asyncIterator]().next();
    this.waitedMs = undefined;
    if (done === true) await this.closed;
    else this.changes = this.changes.concat(batch.events.map(toKeyChange));
    this.through = done === true ? this.until : batch.revision;
  }

  /** Removes and returns the received changes up to a revision. */
  take(revision: bigint): readonly KeyChange[] {
    return this.changes.splice(0, this.changes.findLastIndex((change) => change.revision <= revision) + 1);
  }

  close(): Promise<void> {
    return this.watch.close();
  }

  /** Returns the revision that the watch has reached, or 0n if it is unknown. Throws OperationError if the server is silent too long. */
  private async pollProgress(): Promise<bigint> {
    const { signal, timeoutMs = defaultTimeoutMs } = this.options;
    let [revision, cause]: [bigint, unknown] = [0n, undefined];
    try {
      revision = await this.watch.requestProgress({ signal, timeoutMs: this.progressMs });
    } catch (error) {
      if (!isEtcdError(error, "TimedOut")) throw error;
      cause = error;
      this.progressMs = Math.min(2 * this.progressMs, progressWaitMs.max);
    }
    // The cap keeps the time during which this process was suspended from counting against the server.
    const elapsedMs = Math.min(performance.now() - this.polledAtMs, 2 * progressWaitMs.max);
    this.polledAtMs = performance.now();
    if (revision >= this.until || this.waitedMs === undefined) return revision;
    this.waitedMs += elapsedMs;
    if (this.waitedMs < timeoutMs) return revision;
    const problem = `the server sent neither changes nor progress for ${timeoutMs / 1_000}s`;
    const advice = "check the cluster's health, or raise --command-timeout if the history is very long";
    throw new OperationError(
      "failed",
      `failed to read the history up to revision ${this.until}: ${problem}; ${advice}`,
      {
        cause,
      },
    );
  }
}
