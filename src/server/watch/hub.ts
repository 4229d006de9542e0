/**
 * The watch hub dispatches applied changes to the matching watchers. The hub has no timer. Its owner calls {@link WatchHub.onApplied} after
 * every batch, and {@link WatchHub.tick} when progress notifications are due. A batch is normally delivered before `onApplied` returns. A
 * large batch is delivered over several time slices (see work-queue.ts).
 */
import { invariant } from "../../base/invariant.js";
import { contains, type Interval, isSingleKey, type KeyText } from "../../base/keys.js";
import type { Applied, AppliedChanges } from "../state/types.js";
import { CatchUpReader, type WatchSource } from "./catch-up.js";
import { deliver, type WatcherGroup, type WatcherGroups } from "./delivery.js";
import { type SharedStreamState, WatchStream, type WatchTally } from "./stream.js";
import { defaultWatchLimits, type Watcher, type WatchLimits } from "./watcher.js";
import { type Work, WorkQueue } from "./work-queue.js";

export interface WatchHubOptions {
  readonly source: WatchSource;
  readonly clock: { monotonicMs(): number };
  /** Adds jitter to periodic progress notifications. */
  readonly random: { below(bound: number): number };
  /** Runs the callback in a later event-loop iteration. An error thrown by the callback must end the process. */
  readonly schedule: (work: () => void) => void;
  readonly progressNotifyIntervalMs: number;
  readonly limits?: Partial<WatchLimits>;
  /** Called after each revision with the number of events that were offered to watchers. */
  readonly onEvents?: (count: number) => void;
}

export interface WatchStats extends Readonly<WatchTally> {
  readonly streams: number;
}

/** Creates a member's watch hub, starting at the state's current revision. */
export function createWatchHub(options: WatchHubOptions): WatchHub {
  return new WatchHub(options);
}

/** Estimated memory use of an undelivered change, excluding its key and value. */
const changeOverheadBytes = 48;

export class WatchHub {
  /**
   * Queue for the streams' long-running work: reading missed changes and encoding large messages. Live events have their own queue, so they
   * never wait for this work.
   */
  readonly streamWork: WorkQueue;
  private readonly deliveries: WorkQueue;
  private readonly options: WatchHubOptions;
  private readonly host: SharedStreamState;
  /** Maps each open stream to the time of its next periodic progress notification, in monotonic ms. */
  private readonly streams = new Map<WatchStream, number>();
  /** The last fully delivered revision. The events up to this revision have been sent or queued for every synced watcher. */
  private deliveredRevision: number;
  /** The revision being delivered. Equals `deliveredRevision` when no delivery is in progress. */
  private startedRevision: number;
  private lastApplied = 0;
  /** Total size of the queued revisions whose delivery has not started. */
  private backlogBytes = 0;
  private readonly suspensionListeners = new Set<() => void>();
  /** True while the member is not following the Raft log. No events will arrive, so clients must switch to another member. */
  suspended = false;

  constructor(options: WatchHubOptions) {
    this.options = options;
    this.deliveredRevision = options.source.state.revision();
    this.startedRevision = this.deliveredRevision;
    const limits = { ...defaultWatchLimits, ...options.limits };
    const slices = { schedule: options.schedule, sliceCostMax: limits.sliceCostMax };
    this.deliveries = new WorkQueue(slices);
    this.streamWork = new WorkQueue(slices);
    this.host = {
      source: options.source,
      index: new WatcherIndex(),
      reader: new CatchUpReader(options.source, limits, this.streamWork),
      work: this.streamWork,
      limits,
      tally: { watchers: 0, slowWatchers: 0, pendingEvents: 0 },
      deliveredRevision: () => this.deliveredRevision,
      startedRevision: () => this.startedRevision,
      appliedRevision: () => this.lastApplied,
      awaitingProgress: new Set(),
      closed: (stream) => this.streams.delete(stream),
    };
  }

  /**
   * Opens a stream, which the caller must close. `onReady` is called whenever the stream may have a message to send or a watcher that must
   * catch up.
   */
  open(onReady: () => void): WatchStream {
    const stream = new WatchStream(this.host, onReady);
    this.streams.set(stream, this.nextProgressMs(this.options.clock.monotonicMs()));
    return stream;
  }

  /** Must be called exactly once for every applied batch, in order. */
  onApplied(batch: readonly Applied[]): void {
    this.deliveries.refill();
    for (const { changes } of batch) if (changes !== undefined) this.enqueue(changes);
  }

  /** Sends the periodic progress notifications that are due. Returns the time at which `tick` must be called next. */
  tick(nowMs: number): number {
    // Schedule the next tick at most one interval from now. A stream that opens after this call cannot be due before then.
    let nextMs = nowMs + this.options.progressNotifyIntervalMs;
    for (const [stream, dueMs] of this.streams) {
      const nextDueMs = nowMs < dueMs ? dueMs : this.nextProgressMs(nowMs);
      nextMs = Math.min(nextMs, nextDueMs);
      if (nowMs < dueMs) continue;
      this.streams.set(stream, nextDueMs);
      stream.tickProgress();
    }
    return nextMs;
  }

  /** Call after a snapshot has replaced the state. Every watcher catches up from its own next revision. */
  restored(): void {
    this.host.reader.clearCache();
    this.dropBacklog();
  }

  /** Stops delivering events. Call before the state is closed. */
  close(): void {
    this.deliveries.clear();
  }

  suspend(suspended: boolean): void {
    this.suspended = suspended;
    for (const listener of this.suspensionListeners) listener();
  }

  /** Registers a listener for changes of {@link suspended}. Returns a function that removes the listener. */
  onSuspension(listener: () => void): () => void {
    this.suspensionListeners.add(listener);
    return () => this.suspensionListeners.delete(listener);
  }

  stats(): WatchStats {
    return { streams: this.streams.size, ...this.host.tally };
  }

  private nextProgressMs(nowMs: number): number {
    const { progressNotifyIntervalMs: intervalMs, random } = this.options;
    return nowMs + intervalMs + random.below(Math.floor(intervalMs / 10) + 1);
  }

  private enqueue(changes: AppliedChanges): void {
    const { revision, counts } = changes;
    invariant(revision > this.lastApplied, "revisions must reach the watch hub in order", {
      revision,
      last: this.lastApplied,
    });
    this.lastApplied = revision;
    if (this.deliveries.isIdle && this.host.index.size === 0) return this.delivered(revision);
    if (this.backlogBytes > this.host.limits.backlogBytesMax) return this.dropBacklog();
    const bytes = counts.putBytes + counts.deleteBytes + changeOverheadBytes * (counts.puts + counts.deletes);
    this.backlogBytes += bytes;
    this.deliveries.add(this.delivery(changes, bytes));
  }

  private *delivery(changes: AppliedChanges, bytes: number): Work {
    this.backlogBytes -= bytes;
    this.startedRevision = Math.max(this.startedRevision, changes.revision);
    const events = yield* deliver(changes, this.host.index, this.deliveries);
    if (events > 0) this.options.onEvents?.(events);
    this.delivered(changes.revision);
  }

  private delivered(revision: number): void {
    this.deliveredRevision = Math.max(this.deliveredRevision, revision);
    this.startedRevision = this.deliveredRevision;
    for (const stream of this.host.awaitingProgress) stream.sendRequestedProgress();
  }

  /** Discards undelivered revisions. Watchers then catch up by reading the missed changes from the state. */
  private dropBacklog(): void {
    this.deliveries.clear();
    this.backlogBytes = 0;
    const head = this.options.source.state.revision();
    for (const stream of this.streams.keys()) stream.resync(head);
    this.delivered(head);
  }
}

/**
 * Index of synced watchers by key: a map for single keys and an interval tree for ranges. Watchers of the same interval share one entry. A
 * put costs one lookup plus the work for the matching watchers, regardless of the total number of watchers.
 */
export class WatcherIndex implements WatcherGroups {
  private readonly keys = new Map<KeyText, Set<Watcher>>();
  private readonly ranges = new IntervalTree<Set<Watcher>>();
  private watchers = 0;

  get size(): number {
    return this.watchers;
  }

  add(watcher: Watcher): void {
    const group = this.group(watcher) ?? this.newGroup(watcher);
    group.add(watcher);
    this.watchers += 1;
  }

  remove(watcher: Watcher): void {
    const group = this.group(watcher);
    if (group === undefined || !group.delete(watcher)) return;
    this.watchers -= 1;
    if (group.size > 0) return;
    const { interval } = watcher.options;
    if (isSingleKey(interval)) this.keys.delete(interval.start);
    else this.ranges.delete(interval);
  }

  forEachGroup(key: KeyText, visit: (group: WatcherGroup) => void): void {
    const ofKey = this.keys.get(key);
    if (ofKey !== undefined) visit(ofKey);
    this.ranges.forEachContaining(key, visit);
  }

  private group({ options: { interval } }: Watcher): Set<Watcher> | undefined {
    return isSingleKey(interval) ? this.keys.get(interval.start) : this.ranges.get(interval);
  }

  private newGroup({ options: { interval } }: Watcher): Set<Watcher> {
    const group = new Set<Watcher>();
    if (isSingleKey(interval)) this.keys.set(interval.start, group);
    else this.ranges.insert(interval, group);
    return group;
  }
}

/** A node of an {@link IntervalTree}. */
interface Node<T> {
  readonly interval: Interval;
  readonly value: T;
  /** Treap priority: a node is above all nodes with lower priority. Priorities come from a fixed-seed PRNG and keep the tree balanced. */
  readonly priority: number;
  /** The largest interval end in this subtree; undefined if any interval is unbounded. */
  endMax: KeyText | undefined;
  left: Node<T> | undefined;
  right: Node<T> | undefined;
}

/**
 * Maps distinct intervals to values, and finds the intervals that contain a key. The tree is a treap ordered by interval start. Each node
 * stores the largest interval end in its subtree. Insertion, removal and finding the first match take logarithmic time.
 */
export class IntervalTree<T> {
  private root: Node<T> | undefined;
  private prngState = 0x9e3779b9;

  /** Returns the value of exactly this interval. */
  get(interval: Interval): T | undefined {
    let node = this.root;
    while (node !== undefined) {
      const order = compare(interval, node.interval);
      if (order === 0) return node.value;
      node = order < 0 ? node.left : node.right;
    }
    return undefined;
  }

  /** Adds an interval that is not in the tree yet. */
  insert(interval: Interval, value: T): void {
    const [left, right] = split(this.root, interval);
    const node = {
      interval,
      value,
      priority: this.nextPriority(),
      endMax: interval.end,
      left: undefined,
      right: undefined,
    };
    this.root = join(join(left, node), right);
  }

  delete(interval: Interval): void {
    this.root = removeInterval(this.root, interval);
  }

  /** Visits the value of every interval that contains `key`, ordered by start. */
  forEachContaining(key: KeyText, visit: (value: T) => void): void {
    walk(this.root, key, visit);
  }

  /** Whether any interval contains `key`. */
  holds(key: KeyText): boolean {
    let node = this.root;
    while (node !== undefined) {
      if (contains(node.interval, key)) return true;
      // If an interval in the left subtree ends after the key, only that subtree needs to be searched. Either that interval contains the
      // key, or it starts after the key. In the second case, every interval in the right subtree also starts after the key.
      node = node.left !== undefined && extendsPast(node.left, key) ? node.left : node.right;
    }
    return false;
  }

  private nextPriority(): number {
    this.prngState ^= this.prngState << 13;
    this.prngState ^= this.prngState >>> 17;
    this.prngState ^= this.prngState << 5;
    return this.prngState >>> 0;
  }
}

/** Orders by start, then by end. An unbounded end sorts last. */
function compare(a: Interval, b: Interval): number {
  if (a.start !== b.start) return a.start < b.start ? -1 : 1;
  if (a.end === b.end) return 0;
  if (a.end === undefined) return 1;
  return b.end === undefined || a.end < b.end ? -1 : 1;
}

function extendsPast<T>(node: Node<T>, key: KeyText): boolean {
  return node.endMax === undefined || node.endMax > key;
}

function walk<T>(node: Node<T> | undefined, key: KeyText, visit: (value: T) => void): void {
  if (node === undefined || !extendsPast(node, key)) return;
  walk(node.left, key, visit);
  if (node.interval.start > key) return;
  if (contains(node.interval, key)) visit(node.value);
  walk(node.right, key, visit);
}

function updateEndMax<T>(node: Node<T>): Node<T> {
  let endMax = node.interval.end;
  for (const child of [node.left, node.right]) {
    if (child === undefined || endMax === undefined) continue;
    if (child.endMax === undefined || child.endMax > endMax) endMax = child.endMax;
  }
  node.endMax = endMax;
  return node;
}

/** Splits a tree into the intervals that sort before `at` and the rest. */
function split<T>(node: Node<T> | undefined, at: Interval): [Node<T> | undefined, Node<T> | undefined] {
  if (node === undefined) return [undefined, undefined];
  if (compare(node.interval, at) < 0) {
    const [middle, right] = split(node.right, at);
    node.right = middle;
    return [updateEndMax(node), right];
  }
  const [left, middle] = split(node.left, at);
  node.left = middle;
  return [left, updateEndMax(node)];
}

/** Joins two trees. Every interval in `left` must sort before those in `right`. */
function join<T>(left: Node<T> | undefined, right: Node<T> | undefined): Node<T> | undefined {
  if (left === undefined) return right;
  if (right === undefined) return left;
  if (left.priority > right.priority) {
    left.right = join(left.right, right);
    return updateEndMax(left);
  }
  right.left = join(left, right.left);
  return updateEndMax(right);
}

function removeInterval<T>(node: Node<T> | undefined, interval: Interval): Node<T> | undefined {
  if (node === undefined) return undefined;
  const order = compare(interval, node.interval);
  if (order === 0) return join(node.left, node.right);
  if (order < 0) node.left = removeInterval(node.left, interval);
  else node.right = removeInterval(node.right, interval);
  return updateEndMax(node);
}
