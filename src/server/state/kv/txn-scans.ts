/**
 * Limits the data that a write transaction scans and rewrites. Its operations can cover the same range thousands of times, and
 * no member applies another entry in the meantime. The member that receives the request checks the limit before it proposes. A check during
 * apply would change the outcome of the entries that earlier releases have applied.
 */
import {
  Compare_CompareTarget,
  type RangeRequest,
  RangeRequest_SortTarget,
  type RequestOp,
  type TxnRequest,
} from "../../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../../proto/status.js";
import type { KeyRange } from "../auth/auth-types.js";
import type { StateSource } from "../file/state-tables.js";
import { contains, toKeyInterval } from "./range.js";
import type { Scanner } from "./range-scan.js";
import { revisionId } from "./revision-table.js";

/**
 * A transaction within these numbers is not measured, because its cost is at most a few times that of one command on the same keys. A range
 * compare of values always is: it inflates them, and the quota does not bound their original size.
 */
const unmeasured = { comparesAndDeletes: 4, reads: 4, values: 128, rewrites: 16 } as const;

export interface ScanLimits {
  /** Counted with {@link keyWeights}. */
  readonly keysMax: number;
  readonly valueBytesMax: number;
  readonly rewrittenBytesMax: number;
}

/** Each takes 0.3 to 3 s to apply, measured on Node 20 at 2 GHz. */
export const scanLimits: ScanLimits = {
  keysMax: 600_000,
  valueBytesMax: 512 * 2 ** 20,
  rewrittenBytesMax: 32 * 2 ** 20,
};

/** The relative cost of scanning one key. The keys that a read returns cost more, but the response limit bounds their number. */
export const keyWeights = {
  compare: 1,
  valueCompare: 2.5,
  delete: 1,
  read: 0.25,
  pastRead: 1,
  laterChange: 1,
} as const;

interface WeightedRange {
  readonly range: KeyRange;
  readonly weight: number;
  /** The most keys to count. */
  readonly limit?: number;
  /** If set, the changes to the range from this id on are counted instead of its keys. */
  readonly changesFrom?: bigint;
}

export interface Load {
  readonly range: KeyRange;
  readonly limit?: number;
  /** For a past read, the id of the first change after its revision. */
  readonly bound?: bigint | undefined;
}

/** The first three lists hold only operations on more than one key. */
export class Scans {
  readonly compares: WeightedRange[] = [];
  readonly deletes: KeyRange[] = [];
  readonly reads: WeightedRange[] = [];
  /** The reads that name a revision, and so walk back through the history of each key. */
  readonly pastReads: WeightedRange[] = [];
  /** The compares that load values. */
  readonly values: KeyRange[] = [];
  /** The reads that load key-value pairs. */
  readonly loads: Load[] = [];
  /** The keys of the puts that store the current value again. */
  readonly rewrites: Uint8Array[] = [];

  /** Collects the scans of both branches and of all nested transactions. */
  constructor(request: TxnRequest) {
    this.#addTxn(request);
  }

  #addTxn({ compare, success, failure }: TxnRequest): void {
    for (const range of compare) {
      const loadsValues = range.target === Compare_CompareTarget.VALUE;
      if (loadsValues) this.values.push(range);
      if (range.rangeEnd.length > 0)
        this.compares.push({ range, weight: loadsValues ? keyWeights.valueCompare : keyWeights.compare });
    }
    for (const operation of success) this.#addOperation(operation);
    // Only one branch runs, so a read that both have in common counts once, as in the Lock service.
    for (const [at, operation] of failure.entries())
      if (!isSameRead(operation, success[at])) this.#addOperation(operation);
  }

  #addOperation({ request }: RequestOp): void {
    if (request?.$case === "requestTxn") this.#addTxn(request.value);
    else if (request?.$case === "requestRange") this.#addRead(request.value);
    else if (request?.$case === "requestPut") {
      if (request.value.ignoreValue) this.rewrites.push(request.value.key);
    } else if (request !== undefined && request.value.rangeEnd.length > 0) this.deletes.push(request.value);
  }

  #addRead(range: RangeRequest): void {
    const isPast = range.revision > 0n;
    if (range.rangeEnd.length > 0) this.reads.push({ range, weight: isPast ? keyWeights.pastRead : keyWeights.read });
    const id = isPast ? revisionId(Number(range.revision) + 1, 0) : undefined;
    // A revision in the far future has no 64-bit id. The read itself rejects it.
    const bound = id !== undefined && id < 2n ** 63n ? id : undefined;
    if (bound !== undefined) this.pastReads.push({ range, weight: keyWeights.laterChange, changesFrom: bound });
    const isLimited = range.limit > 0n && !isPast && range.sortTarget !== RangeRequest_SortTarget.VALUE;
    if (!range.countOnly) this.loads.push({ range, bound, limit: isLimited ? Number(range.limit) : Infinity });
  }
}

function isSameRead({ request }: RequestOp, other: RequestOp | undefined): boolean {
  if (request?.$case !== "requestRange" || other?.request?.$case !== "requestRange") return false;
  const [a, b] = [request.value, other.request.value];
  return (Object.keys(a) as (keyof RangeRequest)[]).every((field) =>
    field === "key" || field === "rangeEnd" ? Buffer.compare(a[field], b[field]) === 0 : a[field] === b[field],
  );
}

/** Returns the weighted size of a range. Stops counting once the result exceeds `weightMax`. */
export function weigh(
  scanner: Scanner,
  { range, weight, changesFrom, limit = Infinity }: WeightedRange,
  weightMax: number,
): number {
  const interval = toKeyInterval(range);
  const countMax = Math.min(limit, Math.floor(weightMax / weight) + 1);
  if (changesFrom === undefined) return weight * scanner.countUpTo(interval, countMax);
  return weight * scanner.countChangesUpTo(interval, changesFrom, countMax);
}

/** Whether a transaction needs {@link assertScansFit}. Reads no data. */
export function hasManyScans(request: TxnRequest): boolean {
  const { compares, deletes, reads, pastReads, values, rewrites } = new Scans(request);
  return (
    compares.length + deletes.length > unmeasured.comparesAndDeletes ||
    Math.max(reads.length, pastReads.length) > unmeasured.reads ||
    values.length > unmeasured.values ||
    values.some(({ rangeEnd }) => rangeEnd.length > 0) ||
    rewrites.length > unmeasured.rewrites
  );
}

/** Returns the deletes that overlap an earlier one in key order. The others together cost no more than one delete of all their keys. */
function repeatedDeletes(deletes: readonly KeyRange[]): WeightedRange[] {
  const repeated: WeightedRange[] = [];
  let last: KeyRange | undefined;
  for (const range of deletes.toSorted((a, b) => Buffer.compare(a.key, b.key))) {
    if (last !== undefined && contains(toKeyInterval(last), range.key))
      repeated.push({ range, weight: keyWeights.delete });
    else last = range;
  }
  return repeated;
}

/** Throws WireError TxnScansTooMuch. Deleted keys count until they are compacted, because a scan has to skip them. */
export function assertScansFit(
  { tables: { scanner } }: StateSource,
  request: TxnRequest,
  limits: ScanLimits = scanLimits,
): void {
  const { compares, deletes, reads, pastReads, values, rewrites } = new Scans(request);
  assertWithin(limits.keysMax, [...compares, ...repeatedDeletes(deletes), ...reads, ...pastReads], (scan, left) =>
    weigh(scanner, scan, left),
  );
  assertWithin(limits.valueBytesMax, values, (range) => scanner.bytes(toKeyInterval(range), undefined));
  assertWithin(limits.rewrittenBytesMax, rewrites, (key) => scanner.bytes({ kind: "one", key }, undefined));
}

function assertWithin<Item>(limit: number, items: readonly Item[], cost: (item: Item, left: number) => number): void {
  let left = limit;
  for (const item of items) {
    left -= cost(item, left);
    if (left < 0) throw new WireError(status.TxnScansTooMuch);
  }
}
