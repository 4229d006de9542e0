/**
 * Catch-up for unsynced (slow) watchers. Missed changes are read from the state in blocks of whole revisions, and each watcher's events are
 * then selected from a block. Recent blocks are cached, each with its most recently selected events. The cache lets watchers that fell
 * behind at the same time share one read and one message.
 */
import { status, WireError } from "../../../proto/status.js";
import { contains, type Interval, isSingleKey, type KeyText, lowerBound } from "../../base/keys/keys.js";
import type { Change, ChangePage, ChangePosition, RevisionChanges, StateReader } from "../state/types.js";
import { HeldChanges } from "./held-changes.js";
import type { RevisionEvents } from "./revision-events.js";
import {
  EventBatch,
  ordinaryChangesMax,
  type SelectedEvents,
  WatchedChange,
  type Watcher,
  type WatchLimits,
  type WatchOptions,
} from "./watcher.js";
import { type Budget, costs, type Work, type WorkQueue } from "./work-queue.js";

/** The source of missed changes. Do not cache `state`, because a member may switch to another state file. */
export interface WatchSource {
  readonly state: Pick<StateReader, "revision" | "compactRevision" | "skips" | "sweptRevision" | "changesSince">;
}

interface BlockChange {
  readonly revision: number;
  /** Index in the block. */
  readonly position: number;
  readonly watched: WatchedChange;
}

/** The changes from revision `from` to `through`, inclusive. */
export interface Block {
  readonly from: number;
  readonly through: number;
  /** The store's revision when the block was read. It is at least `through`. */
  readonly head: number;
  readonly changes: readonly BlockChange[];
  /** Set if the block was too large to hold every change. It is then complete only for some watchers. */
  readonly held: HeldChanges | undefined;
  /** Whether the changes still find their previous values after a compaction, as a delayed watcher needs. */
  readonly readsUnswept: boolean;
  readonly byKey: ReadonlyMap<KeyText, readonly BlockChange[]>;
  readonly bytes: number;
  /** The block's keys in sorted order, for range lookups. Computed lazily, and not for a block that only one watcher uses. */
  sortedKeys: readonly KeyText[] | undefined;
  /** The events that were last selected from this block. Only one selection is cached, because a selection can be as large as the block. */
  last: { readonly need: CatchUpNeed; readonly portion: SelectedEvents } | undefined;
  /** Size of the events that were selected since the changes last forgot their previous values. */
  selectedBytes: number;
}

const blocksMax = 8;
/** Estimated memory of a change in a block, excluding its key and value. */
const changeOverheadBytes = 512;

/** Whether a block has a watcher's next revision, and all of its events. */
export function serves({ from, through, held, readsUnswept }: Block, watcher: Watcher): boolean {
  if (watcher.next < from || watcher.next > through) return false;
  return (readsUnswept || watcher.isDelayed !== true) && (held?.complete.has(watcher) ?? true);
}

type BlockLimits = Pick<WatchLimits, "blockRevisionsMax" | "blockBytesMax" | "sliceCostMax" | "revisionBytesMax">;

/** Reads blocks for the jobs of one queue, which use them one at a time. */
export class CatchUpReader {
  private readonly source: WatchSource;
  private readonly limits: BlockLimits;
  readonly work: WorkQueue;
  /** Returns the watchers of all streams that are behind. */
  private readonly behind: () => Iterable<Watcher>;
  /** Newest first. */
  private blocks: readonly Block[] = [];

  constructor(source: WatchSource, limits: BlockLimits, work: WorkQueue, behind: () => Iterable<Watcher>) {
    this.behind = behind;
    this.source = source;
    this.limits = limits;
    this.work = work;
  }

  cachedBlockFor(watcher: Watcher): Block | undefined {
    return this.blocks.find((block) => serves(block, watcher));
  }

  /**
   * Reads a block that starts at the next revision of a watcher that is behind. `scale` reduces the block's size. Returns undefined if that
   * revision is in the future or compacted, or if other streams should go first.
   */
  *readBlockFor(watcher: Watcher, scale: number): Work<Block | undefined> {
    const from = watcher.next;
    const { state } = this.source;
    // A new block would evict the block that had no space for this watcher, before the streams in the queue have used it.
    if (this.blocks[0]?.held?.leftOut.delete(watcher) === true) return undefined;
    // Read `head` before reading the changes, so that the read cannot miss a change at or below `head`. A concurrent write can only add
    // changes after `head`.
    const head = state.revision();
    if (from > head) return undefined;
    const content = new BlockContent();
    for (let at: ChangePosition | undefined = { revision: from, position: 0 }; at !== undefined; ) {
      const page = this.readPage(at, content, watcher, scale);
      if (page === undefined) return undefined;
      const cost = content.add(page);
      // A block ends only with a revision, which can be as large as the whole store.
      if (content.held === undefined && content.memoryBytes > 2 * this.limits.blockBytesMax) {
        this.clearCache();
        content.held = new HeldChanges(watcher, this.behind(), this.limits.revisionBytesMax);
      }
      at = page.at(-1)?.next;
      if (this.work.spend(cost)) yield;
    }
    const { changes, held, byKey, bytes } = content;
    // A block ends at its last change, because a limit may have cut the read short. An empty block extends to `head`.
    const through = content.lastRevision ?? head;
    const block = {
      from,
      through,
      head: Math.max(head, through),
      changes,
      held,
      readsUnswept: watcher.isDelayed === true,
      byKey,
      bytes,
      sortedKeys: undefined,
      last: undefined,
      selectedBytes: 0,
    };
    this.addToCache(block);
    return block;
  }

  /** Reads the next changes of a block, as many as fit in one time slice. Returns undefined if the changes were compacted. */
  private readPage(
    { revision, position }: ChangePosition,
    content: BlockContent,
    { isDelayed }: Watcher,
    scale: number,
  ): readonly RevisionChanges[] | undefined {
    const { blockRevisionsMax, blockBytesMax } = this.limits;
    const revisionsMax = blockRevisionsMax - content.revisionsBefore(revision);
    const page = { ...this.pageAt(position), readsUnswept: isDelayed };
    const { state } = this.source;
    try {
      return state.changesSince(revision, revisionsMax, scale * blockBytesMax - content.bytes, page);
    } catch (error) {
      // Checking in advance is not enough, because another thread can compact at any time.
      if (isCompacted(error)) return undefined;
      throw error;
    }
  }

  /** Yields the changes of one revision, and holds only one page of them. Throws WireError Compacted if they were deleted. */
  *changesIn(revision: number): Generator<Change> {
    for (let position: number | undefined = 0; position !== undefined; ) {
      const page = { ...this.pageAt(position), readsUnswept: true };
      const [found] = this.source.state.changesSince(revision, 1, Number.POSITIVE_INFINITY, page);
      yield* found?.changes ?? [];
      position = found?.next?.position;
    }
  }

  private pageAt(position: number): ChangePage {
    const { sliceCostMax } = this.limits;
    return { position, changesMax: sliceCostMax / costs.readChange, bytesMax: sliceCostMax / costs.byte };
  }

  /** Caches a block, and evicts older blocks so that the whole cache stays within `blockBytesMax`. */
  private addToCache(block: Block): void {
    let bytes = block.bytes;
    const others = this.blocks
      .slice(0, blocksMax - 1)
      .filter((one) => (bytes += one.bytes) <= this.limits.blockBytesMax);
    this.blocks = [block, ...others];
  }

  /** Called when the events of a large revision are no longer counted. A selection could keep them in memory, or be blocked by them. */
  forgetSelections(): void {
    for (const block of this.blocks) block.last = undefined;
  }

  /** Clears the cache. Called when no watcher is behind, or when the state was replaced. */
  clearCache(): void {
    this.blocks = [];
  }
}

export function isCompacted(error: unknown): boolean {
  return error instanceof WireError && error.message === status.Compacted.message;
}

/** Accumulates the changes of a block while it is being read. */
class BlockContent {
  readonly changes: BlockChange[] = [];
  readonly byKey = new Map<KeyText, BlockChange[]>();
  /** Size of the changes that were read, including those that were not added. */
  bytes = 0;
  lastRevision: number | undefined;
  /** Once set, decides which changes are added. */
  held: HeldChanges | undefined;
  private revisions = 0;

  get memoryBytes(): number {
    return this.bytes + changeOverheadBytes * this.changes.length;
  }

  /** Returns the number of revisions in the block that precede `revision`. The caller passes the revision at which the next page starts. */
  revisionsBefore(revision: number): number {
    return this.lastRevision === revision ? this.revisions - 1 : this.revisions;
  }

  /** Adds a page of changes, and returns the estimated cost of reading the page. */
  add(page: readonly RevisionChanges[]): number {
    const bytesBefore = this.bytes;
    let count = 0;
    for (const { revision, changes } of page) {
      this.revisions = this.revisionsBefore(revision) + 1;
      this.lastRevision = revision;
      count += changes.length;
      for (const change of changes)
        this.addChange({ revision, position: this.changes.length, watched: new WatchedChange(change) });
    }
    return costs.readChange * count + costs.byte * (this.bytes - bytesBefore);
  }

  private addChange(change: BlockChange): void {
    const { key } = change.watched;
    this.bytes += change.watched.change.sizeBytes;
    if (this.held?.admits(change.watched) === false) return;
    this.changes.push(change);
    const known = this.byKey.get(key);
    if (known === undefined) this.byKey.set(key, [change]);
    else known.push(change);
  }
}

/** The events that a watcher still needs, and the size limit of one message. */
export interface CatchUpNeed {
  readonly options: WatchOptions;
  /** The first revision that the watcher has not received. */
  readonly next: number;
  readonly bytesMax: number;
}

interface Selector {
  readonly events: RevisionEvents;
  readonly work: Budget;
  readonly limits: BlockLimits;
  /** Whether `work` is the queue for bulk watchers. */
  readonly isBulk: boolean;
}

/** Selects a watcher's events from a block. Consecutive watchers that need the same events share the result. */
export function* selectEvents(block: Block, need: CatchUpNeed, selector: Selector): Work<SelectedEvents> {
  if (block.last === undefined || !isSameNeed(block.last.need, need)) {
    // The size of a block excludes the previous values, so they must not pile up in it.
    if (block.selectedBytes > selector.limits.blockBytesMax) {
      for (const { watched } of block.changes) watched.forgetPrevious();
      block.selectedBytes = 0;
    }
    block.last = { need, portion: yield* collectEvents(block, need, selector) };
    block.selectedBytes += block.last.portion.batch?.sizeBytes ?? 0;
  }
  return block.last.portion;
}

function isSameNeed(a: CatchUpNeed, b: CatchUpNeed): boolean {
  const [one, other] = [a.options, b.options];
  const isSameRange = one.interval.start === other.interval.start && one.interval.end === other.interval.end;
  const isSameKind = one.puts === other.puts && one.deletes === other.deletes && one.previousKv === other.previousKv;
  return a.next === b.next && a.bytesMax === b.bytesMax && isSameRange && isSameKind;
}

/** Collects a watcher's events. Stops early, at a revision boundary, if the events reach the size limit. */
function* collectEvents(
  block: Block,
  { options, next, bytesMax }: CatchUpNeed,
  { events, work, isBulk }: Selector,
): Work<SelectedEvents> {
  const { interval } = options;
  const batch = new EventBatch();
  const candidates = candidatesFor(block, interval, work);
  let wanted: WatchedChange[] = [];
  for (const [at, { revision, watched }] of candidates.entries()) {
    if (revision >= next && contains(interval, watched.key)) wanted.push(watched);
    if (!isBulk && wanted.length > ordinaryChangesMax) return { batch, through: revision - 1, nextNotAdded: "bulk" };
    if (work.spend(costs.skipChange)) yield;
    if (wanted.length === 0 || candidates[at + 1]?.revision === revision) continue;
    const nextNotAdded = yield* events.add(batch, wanted, options, work);
    if (nextNotAdded !== undefined) return { batch, through: revision - 1, nextNotAdded };
    const isFull = batch.sizeBytes >= bytesMax || batch.shared !== undefined;
    if (isFull && at + 1 < candidates.length) return { batch, through: revision };
    wanted = [];
  }
  return { batch, through: block.through };
}

/**
 * If a range has at most this many changes in a block, the changes are looked up by key. Otherwise the whole block is scanned. The lookup
 * avoids thousands of full scans when many watchers each watch a small range.
 */
const narrowChangesMax = 500;

/** Whether any key in the interval has changed in the block. */
export function hasChanges(block: Block, interval: Interval, budget: Budget): boolean {
  if (isSingleKey(interval)) return block.byKey.has(interval.start);
  const keys = sortedKeys(block, budget);
  const first = keys[lowerBound(keys, interval.start)];
  return first !== undefined && contains(interval, first);
}

function sortedKeys(block: Block, budget: Budget): readonly KeyText[] {
  if (block.sortedKeys === undefined) budget.spend(costs.sortKey * block.byKey.size);
  return (block.sortedKeys ??= [...block.byKey.keys()].toSorted());
}

/** Returns the changes that may be in the interval, in order. The result can include changes outside the interval. */
function candidatesFor(block: Block, interval: Interval, budget: Budget): readonly BlockChange[] {
  const { changes, byKey } = block;
  if (isSingleKey(interval)) return byKey.get(interval.start) ?? [];
  if (changes.length <= narrowChangesMax || block.last === undefined) return changes;
  const keys = sortedKeys(block, budget);
  const found: BlockChange[] = [];
  for (
    let at = lowerBound(keys, interval.start), key = keys[at];
    key !== undefined && contains(interval, key);
    key = keys[++at]
  ) {
    const ofKey = byKey.get(key) ?? [];
    if (found.length + ofKey.length > narrowChangesMax) return changes;
    found.push(...ofKey);
  }
  return found.toSorted((a, b) => a.position - b.position);
}
