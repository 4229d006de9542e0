/**
 * Takes what the state machine applied and hands each change to the watchers that want it. It owns no timer: its owner calls
 * {@link WatchHub.onApplied} after every batch and {@link WatchHub.tick} when progress notifications are due. A batch is delivered
 * before `onApplied` returns, unless it is so large that it takes several slices (work-queue.ts).
 */
import { invariant } from "../../base/invariant.js";
import { contains, type Interval, isSingleKey, type KeyText } from "../../base/keys.js";
import type { Applied, AppliedChanges } from "../state/types.js";
import { CatchUpReader, type WatchSource } from "./catch-up.js";
import { deliver, type WatcherGroup, type WatcherGroups } from "./delivery.js";
import { type StreamHost, WatchStream, type WatchTally } from "./stream.js";
import { defaultWatchLimits, type Watcher, type WatchLimits } from "./watcher.js";
import { type Work, WorkQueue } from "./work-queue.js";

export interface WatchHubOptions {
  readonly source: WatchSource;
  readonly clock: { monotonicMs(): number };
  /** Spreads the periodic progress of streams. */
  readonly random: { below(bound: number): number };
  /** Calls back in a later iteration of the event loop. An error that the work throws must end the process. */
  readonly schedule: (work: () => void) => void;
  readonly progressNotifyIntervalMs: number;
  readonly limits?: Partial<WatchLimits>;
  /** Receives the number of events that each revision put into streams. */
  readonly onEvents?: (count: number) => void;
}

export interface WatchStats extends Readonly<WatchTally> {
  readonly streams: number;
}

/** Builds the hub of one member. It starts at the state's current revision. */
export function createWatchHub(options: WatchHubOptions): WatchHub {
  return new WatchHub(options);
}

/** Estimated memory of a change that waits for delivery, besides its key and value. */
const changeOverheadBytes = 48;

export class WatchHub {
  /** For long work of streams: reading missed changes, and encoding long messages. It never delays live events. */
  readonly streamWork: WorkQueue;
  private readonly deliveries: WorkQueue;
  private readonly options: WatchHubOptions;
  private readonly host: StreamHost;
  /** Each open stream and when its next progress tick is due, in monotonic milliseconds. */
  private readonly streams = new Map<WatchStream, number>();
  /** The hub's present: every synced watcher has, or has in its queue, all that it wants up to here. */
  private seen: number;
  /** The revision that is being delivered, or else `seen`. */
  private started: number;
  private lastApplied = 0;
  /** Size of the revisions whose delivery has not started. */
  private backlogBytes = 0;
  private readonly suspensionListeners = new Set<() => void>();
  /** The member does not follow the log, so no event will come: whoever waits for one has to go to another member. */
  suspended = false;

  constructor(options: WatchHubOptions) {
    this.options = options;
    this.seen = options.source.state.revision();
    this.started = this.seen;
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
      seenRevision: () => this.seen,
      startedRevision: () => this.started,
      appliedRevision: () => this.lastApplied,
      awaitingProgress: new Set(),
      closed: (stream) => this.streams.delete(stream),
    };
  }

  /** Opens a stream; its opener closes it. `onReady` is called whenever there may be something to take or to read. */
  open(onReady: () => void): WatchStream {
    const stream = new WatchStream(this.host, onReady);
    this.streams.set(stream, this.nextProgressMs(this.options.clock.monotonicMs()));
    return stream;
  }

  /** Every applied batch, in order, each once. */
  onApplied(batch: readonly Applied[]): void {
    this.deliveries.refill();
    for (const { changes } of batch) if (changes !== undefined) this.enqueue(changes);
  }

  /** Sends the periodic progress that is due. Returns the time at which to call again. */
  tick(nowMs: number): number {
    // A stream that opens later is not due before this time.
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

  /** The state was replaced by a later one (a snapshot was installed): every watcher reads on from where it stands. */
  restored(): void {
    this.host.reader.forget();
    this.dropBacklog();
  }

  /** Stops delivering. Call it before the state is closed. */
  close(): void {
    this.deliveries.clear();
  }

  suspend(suspended: boolean): void {
    this.suspended = suspended;
    for (const listener of this.suspensionListeners) listener();
  }

  /** Calls back when {@link suspended} changes. Returns what removes the listener. */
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
    invariant(revision > this.lastApplied, "revisions reach the hub in order", { revision, last: this.lastApplied });
    this.lastApplied = revision;
    if (this.deliveries.isIdle && this.host.index.size === 0) return this.delivered(revision);
    if (this.backlogBytes > this.host.limits.backlogBytesMax) return this.dropBacklog();
    const bytes = counts.putBytes + counts.deleteBytes + changeOverheadBytes * (counts.puts + counts.deletes);
    this.backlogBytes += bytes;
    this.deliveries.add(this.delivery(changes, bytes));
  }

  private *delivery(changes: AppliedChanges, bytes: number): Work {
    this.backlogBytes -= bytes;
    this.started = Math.max(this.started, changes.revision);
    const events = yield* deliver(changes, this.host.index, this.deliveries);
    if (events > 0) this.options.onEvents?.(events);
    this.delivered(changes.revision);
  }

  private delivered(revision: number): void {
    this.seen = Math.max(this.seen, revision);
    this.started = this.seen;
    for (const stream of this.host.awaitingProgress) stream.sendRequestedProgress();
  }

  /** Watchers read from the state what they have not received. */
  private dropBacklog(): void {
    this.deliveries.clear();
    this.backlogBytes = 0;
    const head = this.options.source.state.revision();
    for (const stream of this.streams.keys()) stream.resync(head);
    this.delivered(head);
  }
}

/**
 * Which synced watchers want a key: single keys by map, ranges by interval tree, equal intervals share one entry. A put costs one
 * look-up and the watchers it really concerns, however many others there are.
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
    this.ranges.forEachHolding(key, visit);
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

/** Of an {@link IntervalTree}. */
interface Node<T> {
  readonly interval: Interval;
  readonly value: T;
  /** A node lies above those with lower priority; drawn by a fixed generator, which keeps the tree flat. */
  readonly priority: number;
  /** Farthest end in this subtree; undefined when one of them is open. */
  farthest: KeyText | undefined;
  left: Node<T> | undefined;
  right: Node<T> | undefined;
}

/**
 * A set of distinct intervals, each with a value, that answers which of them hold a key: a treap ordered by start, where every node
 * knows the farthest end below it. Insertion, removal and the first hit take logarithmic time.
 */
export class IntervalTree<T> {
  private root: Node<T> | undefined;
  private draw = 0x9e3779b9;

  /** The value of exactly this interval. */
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
      farthest: interval.end,
      left: undefined,
      right: undefined,
    };
    this.root = join(join(left, node), right);
  }

  delete(interval: Interval): void {
    this.root = without(this.root, interval);
  }

  /** Visits the value of every interval that holds `key`, in order of their starts. */
  forEachHolding(key: KeyText, visit: (value: T) => void): void {
    walk(this.root, key, visit);
  }

  /** Whether any interval holds `key`. */
  holds(key: KeyText): boolean {
    let node = this.root;
    while (node !== undefined) {
      if (contains(node.interval, key)) return true;
      // If the left side reaches beyond the key but does not hold it, its reaching interval starts above the key,
      // and so does everything on the right.
      node = node.left !== undefined && reaches(node.left, key) ? node.left : node.right;
    }
    return false;
  }

  private nextPriority(): number {
    this.draw ^= this.draw << 13;
    this.draw ^= this.draw >>> 17;
    this.draw ^= this.draw << 5;
    return this.draw >>> 0;
  }
}

/** By start, then by end; an open end comes last. */
function compare(a: Interval, b: Interval): number {
  if (a.start !== b.start) return a.start < b.start ? -1 : 1;
  if (a.end === b.end) return 0;
  if (a.end === undefined) return 1;
  return b.end === undefined || a.end < b.end ? -1 : 1;
}

function reaches<T>(node: Node<T>, key: KeyText): boolean {
  return node.farthest === undefined || node.farthest > key;
}

function walk<T>(node: Node<T> | undefined, key: KeyText, visit: (value: T) => void): void {
  if (node === undefined || !reaches(node, key)) return;
  walk(node.left, key, visit);
  if (node.interval.start > key) return;
  if (contains(node.interval, key)) visit(node.value);
  walk(node.right, key, visit);
}

function updated<T>(node: Node<T>): Node<T> {
  let farthest = node.interval.end;
  for (const child of [node.left, node.right]) {
    if (child === undefined || farthest === undefined) continue;
    if (child.farthest === undefined || child.farthest > farthest) farthest = child.farthest;
  }
  node.farthest = farthest;
  return node;
}

/** Cuts a tree into the intervals below `at` and the others. */
function split<T>(node: Node<T> | undefined, at: Interval): [Node<T> | undefined, Node<T> | undefined] {
  if (node === undefined) return [undefined, undefined];
  if (compare(node.interval, at) < 0) {
    const [middle, right] = split(node.right, at);
    node.right = middle;
    return [updated(node), right];
  }
  const [left, middle] = split(node.left, at);
  node.left = middle;
  return [left, updated(node)];
}

/** Joins two trees of which the first lies wholly below the second. */
function join<T>(left: Node<T> | undefined, right: Node<T> | undefined): Node<T> | undefined {
  if (left === undefined) return right;
  if (right === undefined) return left;
  if (left.priority > right.priority) {
    left.right = join(left.right, right);
    return updated(left);
  }
  right.left = join(left, right.left);
  return updated(right);
}

function without<T>(node: Node<T> | undefined, interval: Interval): Node<T> | undefined {
  if (node === undefined) return undefined;
  const order = compare(interval, node.interval);
  if (order === 0) return join(node.left, node.right);
  if (order < 0) node.left = without(node.left, interval);
  else node.right = without(node.right, interval);
  return updated(node);
}
