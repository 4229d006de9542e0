/**
 * Reads what watchers missed from the state, in blocks of whole revisions, and picks a watcher's part out of a block.
 * The last blocks are kept, each with what was last picked out of it, so that many watchers that fell behind together cost one
 * read and one message, and not one each.
 */
import { status, WireError } from "../../../proto/status.js";
import { contains, type Interval, isSingleKey, type KeyText, lowerBound } from "../../base/keys.js";
import type { ChangePosition, RevisionChanges, StateReader } from "../state/types.js";
import { EventBatch, WatchedChange, type WatchLimits, type WatchOptions } from "./watcher.js";
import { type Budget, costs, type Work } from "./work-queue.js";

/** Where missed changes are read; asked anew each time, since a member may change to another state file. */
export interface WatchSource {
  readonly state: Pick<StateReader, "revision" | "compactRevision" | "changesSince">;
}

interface BlockChange {
  readonly revision: number;
  /** Index in the block. */
  readonly position: number;
  readonly watched: WatchedChange;
}

/** Every change of the revisions from `from` to `through`. */
export interface Block {
  readonly from: number;
  readonly through: number;
  /** Revision of the store when the block was read, at least `through`. */
  readonly head: number;
  readonly changes: readonly BlockChange[];
  readonly byKey: ReadonlyMap<KeyText, readonly BlockChange[]>;
  readonly bytes: number;
  /** The keys in order, once a second range has been picked out of a long block. */
  sortedKeys: readonly KeyText[] | undefined;
  /** What was picked out last. Only one is kept: each may be as large as the block. */
  last: { readonly need: Need; readonly portion: Portion } | undefined;
}

/** A watcher's part of a block: its events up to and including revision `through`. */
export interface Portion {
  readonly batch: EventBatch;
  readonly through: number;
}

const blocksMax = 8;

type BlockLimits = Pick<WatchLimits, "blockRevisionsMax" | "blockBytesMax" | "sliceCostMax">;

export class CatchUpReader {
  private readonly source: WatchSource;
  private readonly limits: BlockLimits;
  private readonly budget: Budget;
  /** Newest first. */
  private blocks: readonly Block[] = [];

  constructor(source: WatchSource, limits: BlockLimits, budget: Budget) {
    this.source = source;
    this.limits = limits;
    this.budget = budget;
  }

  /** A block that holds revision `from`; undefined if that is above the head, or compacted, as the state knows by then. */
  *blockFor(from: number): Work<Block | undefined> {
    const { state } = this.source;
    const known = this.blocks.find((block) => block.from <= from && from <= block.through);
    if (known !== undefined) return known;
    // The head is asked for first: a block may know more than it claims, never less.
    const head = state.revision();
    if (from > head) return undefined;
    const content = new BlockContent();
    for (let at: ChangePosition | undefined = { revision: from, position: 0 }; at !== undefined; ) {
      const page = this.readPage(at, content);
      if (page === undefined) return undefined;
      const cost = content.add(page);
      at = page.at(-1)?.next;
      if (this.budget.spend(cost)) yield;
    }
    const { changes, byKey, bytes } = content;
    // If a limit cut the block short, it reaches to its last revision; with none there is nothing up to the head.
    const through = changes.at(-1)?.revision ?? head;
    const block = {
      from,
      through,
      head: Math.max(head, through),
      changes,
      byKey,
      bytes,
      sortedKeys: undefined,
      last: undefined,
    };
    this.keep(block);
    return block;
  }

  /** The next changes of a block, as many as fit into one slice; undefined if they are compacted. */
  private readPage(
    { revision, position }: ChangePosition,
    content: BlockContent,
  ): readonly RevisionChanges[] | undefined {
    const { blockRevisionsMax, blockBytesMax, sliceCostMax } = this.limits;
    const revisionsMax = blockRevisionsMax - content.revisionsBefore(revision);
    const page = { position, changesMax: sliceCostMax / costs.readChange, bytesMax: sliceCostMax / costs.byte };
    const { state } = this.source;
    return unlessCompacted(() => state.changesSince(revision, revisionsMax, blockBytesMax - content.bytes, page));
  }

  /** Keeps as many of the others beside it as together have no more bytes than one block may. */
  private keep(block: Block): void {
    let bytes = block.bytes;
    const others = this.blocks
      .slice(0, blocksMax - 1)
      .filter((one) => (bytes += one.bytes) <= this.limits.blockBytesMax);
    this.blocks = [block, ...others];
  }

  /** Drops the kept blocks: no watcher is behind any more, or the state was replaced. */
  forget(): void {
    this.blocks = [];
  }
}

/** Another thread may have compacted a moment ago, and only the read itself finds out. */
function unlessCompacted<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof WireError && error.message === status.Compacted.message) return undefined;
    throw error;
  }
}

/** The changes of a block while it is read. */
class BlockContent {
  readonly changes: BlockChange[] = [];
  readonly byKey = new Map<KeyText, BlockChange[]>();
  bytes = 0;
  private revisions = 0;

  /** The number of revisions below the one that the next page starts in. */
  revisionsBefore(revision: number): number {
    return this.changes.at(-1)?.revision === revision ? this.revisions - 1 : this.revisions;
  }

  /** Returns the estimated cost of reading the page. */
  add(page: readonly RevisionChanges[]): number {
    const [countBefore, bytesBefore] = [this.changes.length, this.bytes];
    for (const { revision, changes } of page) {
      this.revisions = this.revisionsBefore(revision) + 1;
      for (const change of changes)
        this.addChange({ revision, position: this.changes.length, watched: new WatchedChange(change) });
    }
    return costs.readChange * (this.changes.length - countBefore) + costs.byte * (this.bytes - bytesBefore);
  }

  private addChange(change: BlockChange): void {
    const { key, change: stored } = change.watched;
    this.changes.push(change);
    this.bytes += stored.kv.key.length + stored.kv.value.length;
    const known = this.byKey.get(key);
    if (known === undefined) this.byKey.set(key, [change]);
    else known.push(change);
  }
}

/** What a watcher still needs, and how much of it one message may hold. */
export interface Need {
  readonly options: WatchOptions;
  /** Lowest revision that it does not have. */
  readonly next: number;
  readonly bytesMax: number;
}

/** The events of a block that a watcher needs: the same for all that need the same. */
export function* portionOf(block: Block, need: Need, budget: Budget): Work<Portion> {
  if (block.last === undefined || !isSame(block.last.need, need)) {
    block.last = { need, portion: yield* pick(block, need, budget) };
  }
  return block.last.portion;
}

function isSame(a: Need, b: Need): boolean {
  const [one, other] = [a.options, b.options];
  const isSameRange = one.interval.start === other.interval.start && one.interval.end === other.interval.end;
  const isSameKind = one.puts === other.puts && one.deletes === other.deletes && one.previousKv === other.previousKv;
  return a.next === b.next && a.bytesMax === b.bytesMax && isSameRange && isSameKind;
}

/** Ends early, between two revisions, if the events get large. */
function* pick(block: Block, { options, next, bytesMax }: Need, budget: Budget): Work<Portion> {
  const { interval } = options;
  const batch = new EventBatch();
  let through = next - 1;
  for (const { revision, watched } of candidatesFor(block, interval, budget)) {
    if (revision > through && batch.sizeBytes >= bytesMax) return { batch, through };
    through = Math.max(through, revision);
    const isWanted = revision >= next && contains(interval, watched.key);
    if (budget.spend(isWanted ? batch.add(watched, options) : costs.skipChange)) yield;
  }
  return { batch, through: block.through };
}

/** A range with up to this many changes is looked up by key. Otherwise thousands of narrow watchers would each scan the whole block. */
const narrowChangesMax = 500;

/** The changes in the interval and perhaps others, in order. */
function candidatesFor(block: Block, interval: Interval, budget: Budget): readonly BlockChange[] {
  const { changes, byKey } = block;
  if (isSingleKey(interval)) return byKey.get(interval.start) ?? [];
  if (changes.length <= narrowChangesMax || block.last === undefined) return changes;
  if (block.sortedKeys === undefined) {
    block.sortedKeys = [...byKey.keys()].toSorted();
    budget.spend(costs.sortKey * byKey.size);
  }
  const { sortedKeys: keys } = block;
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
