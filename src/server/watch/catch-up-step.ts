/**
 * One step of a stream's catch-up. Streams take turns, but a block that one of them reads also serves the watchers of all others. A step
 * that reads a block then reads another for the watcher that is furthest behind. That watcher collects the others as it reaches them, so any
 * number of watchers together read the history about twice.
 */
import { type Block, type CatchUpReader, hasChanges, selectEvents, serves, type WatchSource } from "./catch-up.js";
import type { RevisionEvents } from "./revision-events.js";
import type { UnsentEvents } from "./unsent-events.js";
import type { Watcher, WatchLimits } from "./watcher.js";
import { costs, type Work } from "./work-queue.js";

export interface CatchUpHost {
  readonly source: WatchSource;
  readonly readers: Readonly<Record<"ordinary" | "bulk", CatchUpReader>>;
  readonly events: RevisionEvents;
  readonly limits: WatchLimits;
  readonly unsent: UnsentEvents;
  /** The watchers of all streams that are behind (unsynced). */
  readonly behind: Set<Watcher>;
}

/** `own` are the stream's watchers, the one that is furthest behind first. Any watcher may be cancelled whenever this generator yields. */
export function* catchUpStep(host: CatchUpHost, reader: CatchUpReader, own: readonly Watcher[]): Work {
  const [first] = own;
  if (first === undefined || !first.sink.acceptsMissed(first)) return;
  const cached = reader.cachedBlockFor(first);
  const block = cached ?? (yield* reader.readBlockFor(first, host.unsent.scale));
  if (block === undefined) return;
  for (const watcher of own) if (wants(block, watcher)) yield* serve(host, reader, block, watcher);
  if (cached !== undefined || reader !== host.readers.ordinary) return;
  yield* share(host, block);
  const last = furthestBehind(host);
  if (last === undefined || last.next >= block.from) return;
  const lastBlock = reader.cachedBlockFor(last) ?? (yield* reader.readBlockFor(last, host.unsent.scale));
  if (lastBlock !== undefined) yield* share(host, lastBlock);
}

function wants(block: Block, watcher: Watcher): boolean {
  return serves(block, watcher) && watcher.sink.acceptsMissed(watcher);
}

function* serve(host: CatchUpHost, reader: CatchUpReader, block: Block, watcher: Watcher): Work {
  const { limits, events, readers, unsent } = host;
  const { options, next, sink } = watcher;
  const need = { options, next, bytesMax: unsent.scale * limits.catchUpMessageBytesMax };
  const selector = { limits, events, work: reader.work, isBulk: reader === readers.bulk };
  sink.addMissed(watcher, block.head, yield* selectEvents(block, need, selector));
  if (reader.work.spend(costs.serveWatcher)) yield;
}

function* share(host: CatchUpHost, block: Block): Work {
  // Such a block may have compacted changes, which only delayed watchers may get.
  if (block.readsUnswept && block.from < host.source.state.compactRevision()) return;
  const reader = host.readers.ordinary;
  for (const watcher of host.behind) {
    if (watcher.isBulk !== true && wants(block, watcher)) {
      if (hasChanges(block, watcher.options.interval, reader.work)) yield* serve(host, reader, block, watcher);
      else watcher.sink.addMissed(watcher, block.head, { through: block.through });
    }
    if (reader.work.spend(costs.skipWatcher)) yield;
  }
}

/** Returns the ordinary watcher with the lowest next revision, of those that can take events now. */
function furthestBehind({ behind, source, readers }: CatchUpHost): Watcher | undefined {
  const compactRevision = source.state.compactRevision();
  let found: Watcher | undefined;
  for (const watcher of behind) {
    const isFurther = watcher.next >= compactRevision && watcher.next < (found?.next ?? Infinity);
    if (isFurther && watcher.isBulk !== true && watcher.sink.acceptsMissed(watcher)) found = watcher;
  }
  readers.ordinary.work.spend(costs.skipChange * behind.size);
  return found;
}
