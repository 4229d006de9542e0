/**
 * Compares the keys of two clusters, or of one cluster at two revisions. The two sides are called `here` (the source) and `there` (the
 * destination).
 */
import type { KeyRange, KeyValue, ReadOptions } from "../../client/index.js";
import { borrowed, type KeyReader } from "./ranges.js";

/** One of the two stores that are compared. */
export interface Side {
  readonly client: KeyReader;
  /** The keys that are compared. */
  readonly range: KeyRange;
  /** Options for every request. If they specify no revision, the latest revision is read. */
  readonly options: ReadOptions;
}

interface ComparisonRules {
  /** Maps a source key to the corresponding destination key. By default, keys are not renamed. */
  readonly rename?: (key: Uint8Array) => Uint8Array;
  /** Whether a different lease counts as a change. */
  readonly withLeases?: boolean;
  /** Whether a different revision or version counts as a change. */
  readonly withRevisions?: boolean;
  /** Skips source keys that were last modified before this revision. If undefined, all keys are compared. */
  readonly since?: bigint | undefined;
}

/**
 * How a key differs:
 *
 * - "missing": the key exists only in the source.
 * - "surplus": the key exists only in the destination.
 * - "changed": the key exists on both sides but differs.
 */
export type Difference = "missing" | "surplus" | "changed";

export interface ComparisonState {
  /** Number of keys that are equal on both sides. */
  same: number;
  missing: number;
  surplus: number;
  changed: number;
}

/** A key that differs. `key` is its name at the destination (`there`). */
export interface KeyDifference {
  readonly difference: Difference;
  readonly key: Uint8Array;
  /** The key-value pair on each side, or undefined if absent. Values are valid only until the next batch is requested. */
  readonly here: Pair | undefined;
  readonly there: Pair | undefined;
}

type Pair = KeyValue<Uint8Array>;

/** Compares two stores by scanning both in key order, each at a fixed revision. Holds one page of each scan in memory. */
export class Comparison {
  readonly state: ComparisonState = { same: 0, missing: 0, surplus: 0, changed: 0 };
  /** The last key compared. Initially empty. */
  position: Uint8Array = new Uint8Array();
  private readonly sides: { readonly here: Side; readonly there: Side };
  private readonly rules: ComparisonRules;

  constructor(here: Side, there: Side, rules: ComparisonRules = {}) {
    this.sides = { here, there };
    this.rules = rules;
  }

  /** Number of keys compared so far. */
  get done(): number {
    const { same, missing, surplus, changed } = this.state;
    return same + missing + surplus + changed;
  }

  /** Yields the differences in key order, in batches that may be empty. Propagates RPC errors. */
  async *run(): AsyncGenerator<readonly KeyDifference[]> {
    const { rename = (key: Uint8Array): Uint8Array => key } = this.rules;
    const here = new Cursor(scanPages(this.sides.here), rename);
    const there = new Cursor(scanPages(this.sides.there), (key) => key);
    await Promise.all([here.next(), there.next()]);
    let found: KeyDifference[] = [];
    while (here.pair !== undefined || there.pair !== undefined) {
      const order = compareCursors(here, there);
      const difference = this.classify(order, here.pair, there.pair);
      if (difference === "same") this.state.same++;
      else if (difference !== "left out") {
        this.state[difference]++;
        const key = Uint8Array.from(order > 0 ? there.key : here.key);
        found.push({
          difference,
          key,
          here: order > 0 ? undefined : here.pair,
          there: order < 0 ? undefined : there.pair,
        });
      }
      if ((order <= 0 && here.isLastOfPage) || (order >= 0 && there.isLastOfPage)) {
        this.position = Uint8Array.from(order > 0 ? there.key : here.key);
        yield found;
        found = [];
      }
      // `step` is synchronous, so the loop awaits only at the end of a page.
      if (order <= 0 && !here.step()) await here.next();
      if (order >= 0 && !there.step()) await there.next();
    }
  }

  private classify(order: number, here: Pair | undefined, there: Pair | undefined) {
    const { since = 0n } = this.rules;
    if (order > 0) return "surplus";
    if (here !== undefined && here.modRevision < since) return "left out";
    return order < 0 ? "missing" : comparePairs(here, there, this.rules);
  }
}

function scanPages(side: Side): AsyncIterator<{ readonly kvs: readonly Pair[] }> {
  return side.client.as(borrowed).scan(side.range, side.options).pages()[Symbol.asyncIterator]();
}

/** A position in a scan. */
class Cursor {
  pair: Pair | undefined;
  key: Uint8Array = new Uint8Array();
  private readonly pages: AsyncIterator<{ readonly kvs: readonly Pair[] }>;
  private readonly mapKey: (key: Uint8Array) => Uint8Array;
  private page: readonly Pair[] = [];
  private index = -1;

  constructor(pages: AsyncIterator<{ readonly kvs: readonly Pair[] }>, mapKey: (key: Uint8Array) => Uint8Array) {
    this.pages = pages;
    this.mapKey = mapKey;
  }

  get isLastOfPage(): boolean {
    return this.index >= this.page.length - 1;
  }

  /** Advances to the next key-value pair in the page. Returns false at the end of the page. */
  step(): boolean {
    if (this.isLastOfPage) return false;
    this.index++;
    this.pair = this.page[this.index];
    if (this.pair !== undefined) this.key = this.mapKey(this.pair.keyBytes);
    return true;
  }

  /** Advances to the first key-value pair of the next non-empty page. At the end of the scan, `pair` is undefined. */
  async next(): Promise<void> {
    do {
      const { done, value } = await this.pages.next();
      this.pair = undefined;
      if (done === true) return;
      [this.page, this.index] = [value.kvs, -1];
    } while (!this.step());
  }
}

/** Returns a negative number if `here.key` sorts first, a positive number if `there.key` sorts first, and 0 if the keys are equal. */
function compareCursors(here: Cursor, there: Cursor): number {
  if (there.pair === undefined) return -1;
  return here.pair === undefined ? 1 : Buffer.compare(here.key, there.key);
}

function comparePairs(here: Pair | undefined, there: Pair | undefined, rules: ComparisonRules): "same" | "changed" {
  if (here === undefined || there === undefined) return "changed";
  const isSame =
    Buffer.compare(here.value, there.value) === 0 &&
    (!rules.withLeases || here.lease === there.lease) &&
    (!rules.withRevisions ||
      (["createRevision", "modRevision", "version"] as const).every((name) => here[name] === there[name]));
  return isSame ? "same" : "changed";
}
