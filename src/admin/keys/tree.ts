/**
 * Summarizes the keys under a prefix as a tree, grouped by name segment. Reads at one revision and uses bounded memory. A branch is either
 * a single key or all keys with a common prefix. A level is the list of branches with the same parent.
 *
 * If sizes are requested, every key and value must be read. Otherwise no values are read, and most keys of a large branch can be skipped.
 * Once a page shows that a branch is large, a count request gets the number of its remaining keys. Counting costs the server only an index
 * scan. The paginated read then restarts after the branch, if restarting is cheaper than reading the remaining keys.
 *
 * Small branches are read in full, because skipping them would cost more. It would take one count request per branch, and each restart
 * makes the server count all keys up to the end of the range.
 */
import { type KeyPart, keyPartAt } from "../../base/keys/key-parts.js";
import { type Interval, intersectIntervals, type KeyText, keyAfter, prefixInterval } from "../../base/keys/keys.js";
import type { KeyRange, ReadOptions } from "../../client/index.js";
import { borrowed, intervalToKeyRange, type KeyReader } from "./ranges.js";
import { addCounts, type Counts, type KeyCounts, liveCounts, noCounts, type Usage } from "./usage.js";

export type Order = "name" | "count" | "size" | "history" | "changes";

export interface TreePlan {
  readonly prefix: KeyText;
  /** The separator between name segments. Must not be empty. */
  readonly separator: KeyText;
  /** Number of levels to report, at least 1. */
  readonly depth: number;
  /** The sort order of each level. "name" sorts in ascending order, and the other orders are descending. */
  readonly order: Order;
  readonly withSizes: boolean;
  /** If set, the history is counted too, at the revision of this count. Requires `withSizes`. */
  readonly usage?: Usage | undefined;
  /** If set, keys outside this interval are ignored. */
  readonly within?: Interval;
}

/** A single key, or all keys with a common prefix. The sizes are meaningful only if they were requested. */
export interface Branch extends KeyPart, Readonly<Counts> {
  /** The existing key with the largest value. */
  readonly largest: KeyCounts | undefined;
  /** The key with the most changes, if it has several. */
  readonly busiest: KeyCounts | undefined;
}

/** The totals of the branches that are not listed individually because a sorted level has too many branches. */
export interface OmittedBranches extends Readonly<Counts> {
  readonly kind: "rest";
  readonly branches: number;
  readonly below: KeyText;
}

/** Maximum descendants buffered for a branch. The children of a larger branch are read again from the server when they are reported. */
const bufferedNodesMax = 10_000;
/** Maximum branches of a level that are sorted and reported individually. */
const orderedMax = 10_000;
/** After this many keys of a branch have been read, its remaining keys are counted so that they can be skipped. */
const readBeforeCounting = 1_000;
/** Reading one key costs about as much as counting this many keys. */
const countsPerRead = 16;

class Node implements Branch {
  readonly kind: Branch["kind"];
  readonly name: KeyText;
  keys = 0;
  bytes = 0;
  liveBytes = 0;
  historyBytes = 0;
  changes = 0;
  largest: KeyCounts | undefined;
  busiest: KeyCounts | undefined;
  /** Whether the remaining keys of this branch have been counted. */
  isCounted = false;
  /** The children, or undefined if there were too many to buffer. */
  below: Node[] | undefined = [];

  constructor({ kind, name }: KeyPart) {
    this.kind = kind;
    this.name = name;
  }

  add(sized: KeyCounts): void {
    addCounts(this, sized);
    if (sized.bytes > (this.largest?.bytes ?? 0)) this.largest = sized;
    if (sized.changes > (this.busiest?.changes ?? 1)) this.busiest = sized;
  }
}

/** The key range of one level. */
interface LevelScope {
  /** The common prefix of the level's keys. */
  readonly prefix: KeyText;
  /** The offset in a key at which the level's segment starts. */
  readonly from: number;
  readonly keys: number;
}

/** Aggregates the keys of a level, which must be added in key order. */
class LevelAggregator {
  /** The branches that contain the most recently added key, from outermost to innermost. */
  path: readonly Node[] = [];
  last: KeyText = "";
  private readonly plan: TreePlan;
  private readonly from: number;
  private readonly depth: number;
  private bufferedNodes = 0;

  constructor(plan: TreePlan, { from, depth }: { readonly from: number; readonly depth: number }) {
    this.plan = plan;
    this.from = from;
    this.depth = depth;
  }

  /** Adds a key. If the key starts a new top-level branch, returns the previous top-level branch, which is now complete. */
  add(sized: KeyCounts): Node | undefined {
    const [before] = this.path;
    const part = keyPartAt(sized.key, this.from, this.plan.separator);
    const isSame = before?.name === part.name && before.kind === part.kind;
    const top = isSame ? before : new Node(part);
    // In name order, each branch is emitted when complete, so the buffer limit applies per branch. Other orders buffer the whole level.
    if (!isSame && this.plan.order === "name") this.bufferedNodes = 0;
    this.path = this.buildPath(sized.key, top);
    this.last = sized.key;
    for (const node of this.path) node.add(sized);
    return isSame ? undefined : before;
  }

  private buildPath(key: KeyText, top: Node): readonly Node[] {
    const path = [top];
    for (let node = top; path.length < this.depth && node.kind === "prefix" && top.below !== undefined; ) {
      const part = keyPartAt(key, node.name.length, this.plan.separator);
      let child = node.below?.at(-1);
      if (child?.name !== part.name || child.kind !== part.kind) {
        child = new Node(part);
        node.below?.push(child);
        if (++this.bufferedNodes > bufferedNodesMax) top.below = undefined;
      }
      path.push(child);
      node = child;
    }
    return top.below === undefined ? [top] : path;
  }
}

export class Tree {
  /**
   * Progress of the scan. `read` is the number of keys read. `done` also includes the keys that were skipped. A key that is read twice
   * counts twice.
   */
  readonly state = { read: 0, done: 0, total: 0, revision: 0n };
  /** The sum of the top level, once it has been read. Its `keys` leaves out the keys that were skipped. */
  readonly sum: Counts = noCounts();
  private readonly client: KeyReader;
  private readonly plan: TreePlan;
  private readonly options: ReadOptions;

  /** `options` apply to every request. The default revision is the latest. */
  constructor(client: KeyReader, plan: TreePlan, options: ReadOptions) {
    this.client = client;
    this.plan = plan;
    this.options = options;
  }

  /** Yields each branch before its children. Propagates RPC errors. */
  async *branches(): AsyncGenerator<Branch | OmittedBranches> {
    const { prefix, separator, depth } = this.plan;
    const all = this.clipped(prefix, prefix);
    const { revision = 0n } = this.plan.usage ?? this.options;
    const { header, count } = await this.client.list(all, { ...this.options, revision, limit: 1, keysOnly: true });
    this.state.total = count;
    this.state.revision = BigInt(revision || header.revision);
    const parent = prefix.lastIndexOf(separator);
    const from = parent === -1 ? 0 : parent + separator.length;
    yield* this.level({ prefix, from, keys: count }, depth);
  }

  private async *level(scope: LevelScope, depth: number): AsyncGenerator<Branch | OmittedBranches> {
    if (this.plan.order === "name") {
      for await (const node of this.read(scope, depth)) yield* this.emitBranch(node, depth);
      return;
    }
    const { nodes, rest } = await this.ordered(scope, depth);
    for (const node of nodes) yield* this.emitBranch(node, depth);
    if (rest.branches > 0) yield rest;
  }

  private async *emitBranch(node: Node, depth: number): AsyncGenerator<Branch | OmittedBranches> {
    yield node;
    if (node.kind === "key" || depth === 1) return;
    const { name, keys, below } = node;
    if (below === undefined) yield* this.level({ prefix: name, from: name.length, keys }, depth - 1);
    else for (const child of below.toSorted(orders[this.plan.order])) yield* this.emitBranch(child, depth - 1);
  }

  /** Returns the first branches of a level in the requested order, and the totals of the remaining branches. */
  private async ordered(scope: LevelScope, depth: number): Promise<{ nodes: readonly Node[]; rest: OmittedBranches }> {
    const rest = { kind: "rest" as const, branches: 0, below: scope.prefix, ...noCounts() };
    const nodes: Node[] = [];
    const cut = (): void => {
      nodes.sort(orders[this.plan.order]);
      for (const node of nodes.splice(orderedMax)) {
        rest.branches++;
        addCounts(rest, node);
      }
    };
    for await (const node of this.read(scope, depth)) if (nodes.push(node) >= 2 * orderedMax) cut();
    cut();
    return { nodes, rest };
  }

  /** Yields the branches of a level in key order, each as soon as it is complete. */
  private async *read({ prefix, from, keys }: LevelScope, depth: number): AsyncGenerator<Node> {
    const aggregator = new LevelAggregator(this.plan, { from, depth });
    let left = keys;
    for (let start: KeyText | undefined = prefix; start !== undefined; ) {
      const pages = this.pages(start, prefix);
      start = undefined;
      for await (const kvs of pages) {
        for (const kv of kvs) {
          if (depth === this.plan.depth) addCounts(this.sum, kv);
          const finished = aggregator.add(kv);
          if (finished !== undefined) yield finished;
        }
        const skipped = await this.skip(aggregator, left - kvs.length);
        left -= kvs.length + skipped;
        this.state.read += kvs.length;
        this.state.done += kvs.length + skipped;
        if (skipped === 0) continue;
        if (left > 0) start = prefixInterval(aggregator.path.at(-1)?.name ?? "").end;
        break;
      }
    }
    const [last] = aggregator.path;
    if (last !== undefined) yield last;
  }

  /** Scans the keys with the prefix, starting at `start`. */
  private async *pages(start: KeyText, prefix: KeyText): AsyncGenerator<readonly KeyCounts[]> {
    if (this.plan.usage !== undefined) return yield* this.plan.usage.pages(prefixInterval(prefix));
    const options = { ...this.options, revision: this.state.revision, keysOnly: !this.plan.withSizes };
    for await (const { kvs } of this.client.as(borrowed).scan(this.clipped(start, prefix), options).pages())
      yield kvs.map(liveCounts);
  }

  /**
   * Decides whether to skip the rest of the current innermost branch, by counting its remaining keys. Returns the number of keys to skip,
   * or 0 if reading them is cheaper.
   */
  private async skip({ path, last }: LevelAggregator, left: number): Promise<number> {
    const branch = path.at(-1);
    const isLarge = branch?.kind === "prefix" && branch.keys >= readBeforeCounting;
    if (this.plan.withSizes || !isLarge || branch.isCounted) return 0;
    branch.isCounted = true;
    const options = { ...this.options, revision: this.state.revision };
    const count = await this.client.count(this.clipped(keyAfter(last), branch.name), options);
    if (count * countsPerRead <= left - count) return 0;
    for (const node of path) node.keys += count;
    return count;
  }

  /** Returns the range of keys with the prefix, starting at `start` and limited to `within`. */
  private clipped(start: KeyText, prefix: KeyText): KeyRange {
    const { within } = this.plan;
    const range = { start, end: prefixInterval(prefix).end };
    return intervalToKeyRange(within === undefined ? range : intersectIntervals(range, within));
  }
}

const orders: Readonly<Record<Order, (one: Branch, other: Branch) => number>> = {
  name: byName,
  count: (one, other) => other.keys - one.keys || byName(one, other),
  size: (one, other) => other.bytes - one.bytes || byName(one, other),
  history: (one, other) => other.historyBytes - one.historyBytes || byName(one, other),
  changes: (one, other) => other.changes - one.changes || byName(one, other),
};

function byName(one: Branch, other: Branch): number {
  return one.name < other.name ? -1 : one.name > other.name ? 1 : 0;
}
