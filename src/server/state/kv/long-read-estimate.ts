/**
 * Estimates whether a read is "long", meaning that it would block the event loop for too long. Any other read is "short". The estimate
 * itself visits only a bounded number of rows.
 */
import {
  type Compare,
  Compare_CompareTarget,
  type RangeRequest,
  RangeRequest_SortTarget,
  type TxnRequest,
} from "../../../../proto/gen/etcd/rpc.js";
import type { StateSource } from "../file/state-tables.js";
import type { WholeRead } from "../types.js";
import { type ReadableRevisions, toKeyInterval } from "./range.js";
import type { Interval } from "./range-scan.js";
import { revisionId } from "./revision-table.js";

/** Number of keys that SQLite can count, filter or sort in a few milliseconds. */
const scannedKeysMax = 10_000;
/** Number and total size of the key-value pairs that can be decoded and re-encoded in about 10 ms. */
const pairsMax = 1000;
const bytesMax = 4 * 2 ** 20;
/** A result with at most this many key-value pairs is assumed to be small, because each pair is bounded by the request size limit. */
const unmeasuredPairsMax = 4;
/** Maximum number of leases in a short read. Checking the caller's permissions can take several index seeks per lease. */
const leasesMax = 200;
/**
 * A historical read walks back from each key's latest change, which takes a few microseconds per change. The read is long if it walks back
 * through more changes than this.
 */
export const changesBackMax = 5000;
/**
 * A chunk is one page of a large range. A chunk at most this many revisions old is always short to read, because each key has at most that
 * many later changes.
 */
const uncountedRevisionsMax = 2;

/** One range or compare of a request. */
interface Lookup {
  readonly interval: Interval;
  /** Maximum number of key-value pairs that the lookup loads. */
  readonly loadsMax: number;
  /** For a historical read, the id of the first change after the requested revision. */
  readonly bound: bigint | undefined;
  /** Number of revisions after the requested revision. This is the maximum number of newer changes to step over for each key. */
  readonly revisionsBack: number;
}

export function isLongRead(store: StateSource, readable: ReadableRevisions, read: WholeRead): boolean {
  switch (read.kind) {
    case "range":
      return isLong(store, readable, { ranges: [read.request], compares: [] });
    case "chunk":
      return isFarBack(store, readable, read.request);
    case "txn":
      return isLong(store, readable, { ranges: rangeRequests(read.request), compares: read.request.compare });
    case "cost":
    case "usage":
      return true;
    case "leaseKeys": {
      const { keys, bytes } = store.tables.keys.measureLease(read.id, pairsMax + 1);
      return keys > pairsMax || bytes > bytesMax;
    }
    case "leases":
      return store.tables.leases.hasMore(leasesMax);
  }
}

/** Whether a chunk is far enough in the past that reading even a few keys may be slow. */
function isFarBack(
  { tables }: StateSource,
  readable: ReadableRevisions,
  { revision, rangeEnd }: RangeRequest,
): boolean {
  const revisionsBack = revision > 0n ? readable.revision - Number(revision) : 0;
  if (revisionsBack > changesBackMax) return true;
  if (revisionsBack <= uncountedRevisionsMax || rangeEnd.length === 0) return false;
  return tables.revisions.hasMoreFrom(revisionId(Number(revision) + 1, 0), changesBackMax);
}

/** Returns the range requests of both branches. */
function rangeRequests({ success, failure }: TxnRequest): RangeRequest[] {
  return [...success, ...failure].flatMap(({ request }) => (request?.$case === "requestRange" ? [request.value] : []));
}

function isLong(
  { tables: { scanner } }: StateSource,
  readable: ReadableRevisions,
  { ranges, compares }: { readonly ranges: readonly RangeRequest[]; readonly compares: readonly Compare[] },
): boolean {
  const lookups = [...ranges.map((request) => rangeLookup(request, readable)), ...compares.map(compareLookup)];
  let [scanned, skipped, measured, loaded] = [0, 0, 0, 0];
  for (const { interval, loadsMax, revisionsBack } of lookups) {
    const keys = interval.kind === "one" ? 1 : scanner.countUpTo(interval, scannedKeysMax - scanned + 1);
    scanned += keys;
    skipped += keys * revisionsBack;
    if (scanned > scannedKeysMax || skipped > changesBackMax) return true;
    if (loadsMax > 0) measured += keys;
    loaded += Math.min(keys, loadsMax);
  }
  if (loaded <= unmeasuredPairsMax) return false;
  if (measured > pairsMax) return true;
  const sizes = lookups.map(({ interval, loadsMax, bound }) => (loadsMax > 0 ? scanner.bytes(interval, bound) : 0));
  return sizes.reduce((sum, size) => sum + size, 0) > bytesMax;
}

function rangeLookup(request: RangeRequest, readable: ReadableRevisions): Lookup {
  const { countOnly, limit, revision, sortTarget } = request;
  // Do not compute a change id for a future revision: the id could overflow 64 bits. The read itself rejects a future revision.
  const isPast = revision > 0n && revision < BigInt(readable.revision);
  // Some reads load all key-value pairs before applying the limit: any read that sorts by value, and a historical read that sorts or
  // filters. To keep this simple, ignore the limit for every historical read, and for sorts by value.
  const isLimited = limit > 0n && !isPast && sortTarget !== RangeRequest_SortTarget.VALUE;
  const loadsMax = isLimited ? Number(limit) : Number.POSITIVE_INFINITY;
  const bound = isPast ? revisionId(Number(revision) + 1, 0) : undefined;
  const revisionsBack = isPast ? readable.revision - Number(revision) : 0;
  return { interval: toKeyInterval(request), loadsMax: countOnly ? 0 : loadsMax, bound, revisionsBack };
}

function compareLookup(compare: Compare): Lookup {
  const interval = toKeyInterval(compare);
  const loadsPairs = interval.kind !== "one" || compare.target === Compare_CompareTarget.VALUE;
  return { interval, loadsMax: loadsPairs ? Number.POSITIVE_INFINITY : 0, bound: undefined, revisionsBack: 0 };
}

/** Returns the IDs of the stored leases. The IDs listed in `order` come first, in that order, followed by the other IDs. */
export function orderLeases(stored: readonly { readonly id: bigint }[], order: Iterable<bigint>): { ID: bigint }[] {
  const unlisted = new Set(stored.map(({ id }) => id));
  return [...[...order].filter((id) => unlisted.delete(id)), ...unlisted].map((ID) => ({ ID }));
}
