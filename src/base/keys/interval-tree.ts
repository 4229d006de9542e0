/** An interval tree over keys. */
import { contains, type Interval, type KeyText } from "./keys.js";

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
