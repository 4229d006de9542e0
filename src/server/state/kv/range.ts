/** Executes Range requests with all their options, at the latest or a past revision, and interprets `key` and `range_end`. */
import type { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import { type RangeRequest, RangeRequest_SortOrder, RangeRequest_SortTarget } from "../../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../../proto/status.js";
import { type Skip, unskipped } from "../../../base/revisions/skips.js";
import { StorageFailure } from "../../sqlite/storage-errors.js";
import type { KeyRange } from "../auth/auth-types.js";
import type { StateSource } from "../file/state-tables.js";
import type { RangeChunk, RangeResult } from "../types.js";
import {
  comparePairKeys,
  decodeKey,
  decodeStored,
  encodeWithValue,
  inflated,
  noBytes,
  plainPairBytes,
  type StoredKeyValue,
} from "./key-value-codec.js";
import type { Interval, KeyOnly } from "./range-scan.js";
import { ResponseBudget } from "./response-budget.js";
import { revisionId, type StoredRevision } from "./revision-table.js";
import type { Filter, Scan, ScanOrder } from "./scan-sql.js";
import { sortByValue, type ValueSort } from "./value-order.js";

/** The range of revisions that can be read: from `compactRevision` (-1 if the store was never compacted) to the latest `revision`. */
export interface ReadableRevisions {
  readonly revision: number;
  readonly compactRevision: number;
  /** The skipped revisions in that range cannot be read. */
  readonly skips?: readonly Skip[] | undefined;
}

/** Any request limit at or above this value means "no limit". This keeps `limit + 1` a safe integer. */
const limitMax = 2 ** 31;
const int64Max = 2n ** 63n - 1n;

const unlimited = new ResponseBudget(Number.POSITIVE_INFINITY);

/** Throws WireError FutureRev or Compacted. The result is incomplete if it exceeds the budget. */
export function range(
  store: StateSource,
  readable: ReadableRevisions,
  request: RangeRequest,
  budget: ResponseBudget = unlimited,
): RangeResult {
  const result = storedRange(store, readable, request, budget);
  return { ...result, kvs: result.kvs.map(inflated) };
}

/** Like {@link range}, but leaves the values compressed. Inflated, the values of a small store can fill the memory. */
export function storedRange(
  store: StateSource,
  readable: ReadableRevisions,
  request: RangeRequest,
  budget: ResponseBudget = unlimited,
): RangeResult {
  assertReadable(request.revision, readable);
  if (isNewest(request, readable) && isPlainGet(request)) return getOne(store, readable, request, budget);
  const source = selectSource(store, readable, request, budget);
  if (request.countOnly) return { kvs: [], count: source.count(), more: false, revision: readable.revision };
  const { kvs, more, filtered } = readUpToLimit(source, request);
  // Count separately if the result was truncated or filtered, because the count includes every key in the range.
  const count = more || filtered ? source.count() : kvs.length;
  return { kvs, count, more, revision: readable.revision };
}

/**
 * Reads one chunk of a large range, so that the event loop can run between chunks. Reading a million keys at once would block the event
 * loop for seconds, which could trigger a leader election. The key-value pairs are returned as they are stored, and the remaining keys are not
 * counted.
 */
export function rangeChunk(
  store: StateSource,
  readable: ReadableRevisions,
  request: RangeRequest,
  bytesMax: number = chunkBytesMax,
): RangeChunk {
  assertReadable(request.revision, readable);
  const limit = effectiveLimit(request);
  return { ...selectSource(store, readable, request, unlimited).chunk(limit, bytesMax), revision: readable.revision };
}

/**
 * Default size limit of a chunk. Limiting the number of keys is not enough: that number is based on the previous chunk, and the next values
 * may be much larger.
 */
const chunkBytesMax = 4 * 2 ** 20;

function chunkScan(interval: Interval, limit: number, bytesMax: number): Scan {
  const rowsMax = limit === limitMax ? -1 : limit + 1;
  return { interval, order: "keyAscending", filter: undefined, rowsMax, bytesMax };
}

type Chunk = Omit<RangeChunk, "revision">;

/** Trims the result of a {@link chunkScan} to the limits. The scan returns one extra key-value pair to show that more pairs follow. */
function trimChunk(found: readonly Uint8Array[], limit: number, bytesMax: number): Chunk {
  const length = Math.min(found.length, limit);
  let taken = 0;
  for (let bytes = 0; taken < length && bytes < bytesMax; taken += 1) bytes += plainPairBytes(found[taken] ?? noBytes);
  const more = taken < found.length;
  return { pairs: more ? found.slice(0, taken) : found, more };
}

function isNewest({ revision }: RangeRequest, readable: ReadableRevisions): boolean {
  return revision <= 0n || revision === BigInt(readable.revision);
}

function selectSource(
  store: StateSource,
  readable: ReadableRevisions,
  request: RangeRequest,
  budget: ResponseBudget,
): PairSource {
  return (isNewest(request, readable) ? latestSource : pastSource)(store, request, budget);
}

interface LimitedPairs {
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  readonly filtered: boolean;
}

/** Returns the key-value pairs up to the request's limit, and whether there are more. */
function readUpToLimit(source: PairSource, request: RangeRequest): LimitedPairs {
  const limit = effectiveLimit(request);
  const { kvs, filtered } = select(source, request, limit);
  const more = kvs.length > limit;
  return { kvs: more ? kvs.slice(0, limit) : kvs, more, filtered };
}

/** Throws WireError FutureRev or Compacted if `requested` cannot be read. 0 or less means the latest revision. */
export function assertReadable(requested: bigint, { revision, compactRevision, skips }: ReadableRevisions): void {
  if (requested <= 0n) return;
  if (requested > BigInt(revision)) throw new WireError(status.FutureRev);
  const isSkipped = unskipped(skips, Number(requested)) !== Number(requested);
  if (isSkipped || requested < BigInt(compactRevision)) throw new WireError(status.Compacted);
}

function isPlainGet(request: RangeRequest): boolean {
  const { rangeEnd, keysOnly, countOnly } = request;
  return rangeEnd.length === 0 && !keysOnly && !countOnly && toFilter(request) === undefined;
}

function getOne(
  store: StateSource,
  { revision }: ReadableRevisions,
  { key }: RangeRequest,
  budget: ResponseBudget,
): RangeResult {
  const found = store.tables.scanner.latestOne(key);
  if (found === undefined) return { kvs: [], count: 0, more: false, revision };
  return { kvs: budget.charge([decodeStored(found.kv)]), count: 1, more: false, revision };
}

/**
 * Verifies that the key-value pairs are sorted and inside the interval. This detects an index entry that points to another key's change,
 * which checksums would miss because that change is intact. Throws StorageFailure `corrupt`.
 */
function assertInOrder(pairs: readonly StoredRevision[], interval: Interval): void {
  let previous: Uint8Array | undefined;
  for (const { kv } of pairs) {
    if (previous === undefined ? !contains(interval, decodeKey(kv)) : comparePairKeys(previous, kv) >= 0)
      throwOutOfOrder();
    previous = kv;
  }
  if (previous !== undefined && !contains(interval, decodeKey(previous))) throwOutOfOrder();
}

function throwOutOfOrder(): never {
  throw new StorageFailure(
    "corrupt",
    "the state file is corrupt: a key points to another key's data; replace this member",
  );
}

/** The key-value pairs of one interval at one revision. */
interface PairSource {
  /** Returns up to `rowsMax` pairs in the given order, with their values as stored. -1 means no limit. */
  fetch(order: ScanOrder, rowsMax: number): readonly KeyValue[];
  /** Whether `fetch` can sort by fields other than the key. */
  readonly sorts: boolean;
  /** Whether `fetch` applies the revision filters. */
  readonly filters: boolean;
  readonly valueSort: Omit<ValueSort, "sign">;
  /** Returns at most `limit` encoded pairs in key order. Ends with the pair that reaches `bytesMax`. */
  chunk(limit: number, bytesMax: number): Chunk;
  count(): number;
}

/** A budget limits the original size of the pairs, so the sort may then retain them all. */
function valueSort({ onProgress }: StateSource, budget: ResponseBudget): PairSource["valueSort"] {
  return { onProgress, retainedBytesMax: budget === unlimited ? undefined : Infinity };
}

function latestSource(store: StateSource, request: RangeRequest, budget: ResponseBudget): PairSource {
  const { scanner } = store.tables;
  const interval = toKeyInterval(request);
  const filter = toFilter(request);
  const values = !request.keysOnly || request.sortTarget === RangeRequest_SortTarget.VALUE;
  const latest = (scan: Scan): readonly StoredRevision[] => {
    const found = scanner.latest(scan);
    if (scan.order === "keyAscending") assertInOrder(found, interval);
    return found;
  };
  return {
    sorts: true,
    filters: true,
    valueSort: valueSort(store, budget),
    fetch: (order, rowsMax) => {
      const scan = budget.bound({ interval, order, filter, rowsMax });
      return budget.charge(values ? latest(scan).map(decode) : scanner.latestKeys(scan).map(fromKeyOnly));
    },
    chunk: (limit, bytesMax) => {
      const scan = chunkScan(interval, limit, bytesMax);
      if (!values) return trimChunk(scanner.latestKeys(scan).map(encodeKeyOnly), limit, bytesMax);
      if (interval.kind !== "one") return trimChunk(latest(scan).map(storedForm), limit, bytesMax);
      const found = scanner.latestOne(interval.key);
      return { pairs: found === undefined ? [] : [found.kv], more: false };
    },
    count: () => scanner.countLatest(interval),
  };
}

function pastSource(store: StateSource, request: RangeRequest, budget: ResponseBudget): PairSource {
  const { scanner } = store.tables;
  const interval: Interval = toKeyInterval(request);
  const bound = revisionId(Number(request.revision) + 1, 0);
  const values = !request.keysOnly || request.sortTarget === RangeRequest_SortTarget.VALUE;
  return {
    sorts: false,
    filters: false,
    valueSort: valueSort(store, budget),
    fetch: (order, rowsMax) => {
      const scan = budget.bound({ interval, order, filter: undefined, rowsMax });
      // Values count even if they are dropped, because the scan has counted them.
      const kvs = budget.charge(scanner.past(scan, bound).map(decode));
      return values ? kvs : kvs.map(fromKeyOnly);
    },
    chunk: (limit, bytesMax) => {
      const found = scanner.past(chunkScan(interval, limit, bytesMax), bound);
      const { pairs, more } = trimChunk(found.map(storedForm), limit, bytesMax);
      return { pairs: values ? pairs : pairs.map(decodeStored).map(encodeKeyOnly), more };
    },
    count: () => scanner.countPast(interval, bound),
  };
}

function select(
  source: PairSource,
  request: RangeRequest,
  limit: number,
): { kvs: readonly KeyValue[]; filtered: boolean } {
  const filter = toFilter(request);
  const plan = planQuery(request, source, limit);
  let kvs = source.fetch(plan.order, plan.rowsMax);
  if (plan.filter !== undefined) kvs = applyFilter(kvs, plan.filter);
  if (plan.reorder !== undefined) kvs = plan.reorder(kvs);
  const dropsValue = request.keysOnly && request.sortTarget === RangeRequest_SortTarget.VALUE;
  if (dropsValue) kvs = kvs.map(fromKeyOnly);
  return { kvs, filtered: filter !== undefined };
}

/** The query plan: the order and limit passed to the source, and the filtering and sorting done in memory afterwards. */
interface Plan {
  readonly order: ScanOrder;
  readonly rowsMax: number;
  readonly filter: Filter | undefined;
  readonly reorder: ((kvs: readonly KeyValue[]) => readonly KeyValue[]) | undefined;
}

function planQuery(request: RangeRequest, source: PairSource, limit: number): Plan {
  const { sortOrder, sortTarget } = request;
  const filter = source.filters ? undefined : toFilter(request);
  const fetchLimit = limit === limitMax ? -1 : limit + 1;
  const descending = sortOrder === RangeRequest_SortOrder.DESCEND;
  if (sortTarget === RangeRequest_SortTarget.KEY) {
    const rowsMax = filter === undefined ? fetchLimit : -1;
    return { order: descending ? "keyDescending" : "keyAscending", rowsMax, filter, reorder: undefined };
  }
  // If the request has a sort target but sort order NONE, etcd applies the limit before sorting. litecd does the same, because clients can
  // observe the difference.
  const limitsBeforeSort = sortOrder === RangeRequest_SortOrder.NONE && toFilter(request) === undefined;
  const column = sortColumn(sortTarget);
  if (source.sorts && column !== undefined && !limitsBeforeSort) {
    return {
      order: `${column}${descending ? "Descending" : "Ascending"}`,
      rowsMax: fetchLimit,
      filter,
      reorder: undefined,
    };
  }
  const reorder: Plan["reorder"] = (kvs) => sorted(kvs, sortTarget, { ...source.valueSort, sign: descending ? -1 : 1 });
  return { order: "keyAscending", rowsMax: limitsBeforeSort ? fetchLimit : -1, filter, reorder };
}

/**
 * Returns the column of the key index to sort by. Returns undefined for KEY, because rows are already in key order. Also returns undefined
 * for VALUE, because the index holds no values.
 */
function sortColumn(target: RangeRequest_SortTarget): "create" | "mod" | "version" | undefined {
  switch (target) {
    case RangeRequest_SortTarget.CREATE:
      return "create";
    case RangeRequest_SortTarget.MOD:
      return "mod";
    case RangeRequest_SortTarget.VERSION:
      return "version";
    case RangeRequest_SortTarget.KEY:
    case RangeRequest_SortTarget.VALUE:
      return undefined;
  }
}

/** Ties stay in key order, because the sort is stable and its input is in key order. */
function sorted(kvs: readonly KeyValue[], target: RangeRequest_SortTarget, sort: ValueSort): readonly KeyValue[] {
  const { sign } = sort;
  switch (target) {
    case RangeRequest_SortTarget.CREATE:
      return kvs.toSorted((a, b) => sign * Number(a.createRevision - b.createRevision));
    case RangeRequest_SortTarget.MOD:
      return kvs.toSorted((a, b) => sign * Number(a.modRevision - b.modRevision));
    case RangeRequest_SortTarget.VERSION:
      return kvs.toSorted((a, b) => sign * Number(a.version - b.version));
    case RangeRequest_SortTarget.VALUE:
      return sortByValue(kvs, sort);
    case RangeRequest_SortTarget.KEY:
      return kvs.toSorted((a, b) => sign * Buffer.compare(a.key, b.key));
  }
}

/**
 * Returns the request's revision filter, or undefined if it has none. A bound of 0 is ignored, and a negative maximum excludes every key.
 */
function toFilter(request: RangeRequest): Filter | undefined {
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  if ((minModRevision | maxModRevision | minCreateRevision | maxCreateRevision) === 0n) return undefined;
  return {
    modMin: minModRevision,
    modMax: maxModRevision === 0n ? int64Max : maxModRevision,
    createMin: minCreateRevision,
    createMax: maxCreateRevision === 0n ? int64Max : maxCreateRevision,
  };
}

function applyFilter(kvs: readonly KeyValue[], { modMin, modMax, createMin, createMax }: Filter): readonly KeyValue[] {
  return kvs.filter(
    ({ modRevision, createRevision }) =>
      modRevision >= modMin && modRevision <= modMax && createRevision >= createMin && createRevision <= createMax,
  );
}

function effectiveLimit({ limit }: RangeRequest): number {
  return limit <= 0n || limit > BigInt(limitMax) ? limitMax : Number(limit);
}

function storedForm({ kv }: StoredRevision): Uint8Array {
  return kv;
}

function decode({ kv }: StoredRevision): StoredKeyValue {
  return decodeStored(kv);
}

function encodeKeyOnly(kv: KeyOnly): Uint8Array {
  return Buffer.from(encodeWithValue(kv, { value: noBytes }));
}

/** Builds a KeyValue for a keys-only read. The lease is included, as in etcd up to 3.6. etcd 3.7 omits the lease by mistake. */
function fromKeyOnly({ key, createRevision, modRevision, version, lease }: KeyOnly): KeyValue {
  return { key, createRevision, modRevision, version, value: noBytes, lease };
}

/**
 * Converts a request's `key` and `rangeEnd` to an interval. An empty `rangeEnd` selects one key, and a single 0 byte selects all keys
 * starting at `key`. Any other `rangeEnd` is an exclusive end.
 */
export function toKeyInterval({ key, rangeEnd }: KeyRange): Interval {
  if (rangeEnd.length === 0) return { kind: "one", key };
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return { kind: "from", from: key };
  return { kind: "between", from: key, to: rangeEnd };
}

export function contains(interval: Interval, key: Uint8Array): boolean {
  switch (interval.kind) {
    case "one":
      return Buffer.compare(interval.key, key) === 0;
    case "between":
      return Buffer.compare(interval.from, key) <= 0 && Buffer.compare(key, interval.to) < 0;
    case "from":
      return Buffer.compare(interval.from, key) <= 0;
  }
}
