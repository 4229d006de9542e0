/** Estimates the cost of a write, for the flow control of expensive commands. The cost 1 fills a window; see replica/proposals.ts. */
import type { TxnRequest } from "../../../../proto/gen/etcd/rpc.js";
import type { StateSource } from "../file/state-tables.js";
import { noBytes } from "./key-value-codec.js";
import { toKeyInterval } from "./range.js";
import { keyWeights, type Load, Scans, scanLimits, weigh } from "./txn-scans.js";

/** The share of {@link scanLimits} that has the cost 1. */
const windowShare = 1 / 6;

/** The cost from which a write uses each window. A write that is not expensive is quick enough to measure on the main thread. */
export const costMin = { moderate: 0.001, expensive: 0.03 } as const;

/** The cost of looking up a range, in keys. Bounds the number of ranges that an estimate visits. */
const seekWeight = 10;

/** The cost of a past read's walk through the recent changes, which are in memory and are not counted. */
const recentHistoryWeight = 200;

/** This many values are cheap to load, because each is bounded by the request size limit. */
const cheapValuesMax = 4;

/** Whether a transaction needs {@link estimateCost}. True if `hasManyScans` is. Reads no data. */
export function mayBeExpensive(request: TxnRequest, hasBacklog: boolean): boolean {
  const scans = new Scans(request);
  const { compares, deletes, reads, pastReads, rewrites } = scans;
  return [compares, deletes, reads, pastReads, rewrites, measuredLoads(scans, hasBacklog)].some(
    ({ length }) => length > 0,
  );
}

/** Estimates the work of applying a transaction on the member that builds its response. Stops measuring at `costMax`. */
export function estimateCost(store: StateSource, request: TxnRequest, costMax: number, hasBacklog: boolean): number {
  const scans = new Scans(request);
  const { compares, deletes, reads, pastReads, rewrites } = scans;
  const loads = measuredLoads(scans, hasBacklog);
  const returned = loads.length === 0 ? [] : scans.loads.filter(({ range }) => range.rangeEnd.length > 0);
  const perKey = 1 / (windowShare * scanLimits.keysMax);
  let cost = pastReads.length * recentHistoryWeight * perKey;
  for (const scan of [
    ...returned.map((load) => ({ ...load, weight: keyWeights.valueCompare })),
    ...compares,
    ...deletes.map((range) => ({ range, weight: keyWeights.delete })),
    ...reads,
    ...pastReads,
  ]) {
    if (cost >= costMax) return costMax;
    cost += (seekWeight + weigh(store.tables.scanner, scan, (costMax - cost) / perKey)) * perKey;
  }
  for (const load of [
    ...loads.map((one) => ({ ...one, bytesMax: scanLimits.valueBytesMax })),
    ...rewrites.map((key) => ({ range: { key, rangeEnd: noBytes }, bytesMax: scanLimits.rewrittenBytesMax })),
  ]) {
    if (cost >= costMax) return costMax;
    cost += seekWeight * perKey + loadedBytes(store, load) / (windowShare * load.bytesMax);
  }
  return Math.min(cost, costMax);
}

/** The first keys of a range stand in for those that a sorted or filtered read returns. */
function loadedBytes({ tables }: StateSource, { range, bound, limit = Infinity }: Load): number {
  const interval = toKeyInterval(range);
  if (limit > scanLimits.keysMax) return tables.scanner.bytes(interval, bound);
  return tables.revisions.pairBytes(tables.scanner.latestRows(interval, limit).map(({ id }) => id));
}

/** Returns the loads to measure. Most transactions load a few values, which matters only while the member has a backlog. */
function measuredLoads({ loads, values }: Scans, hasBacklog: boolean): readonly Load[] {
  const all: Load[] = [...loads, ...values.map((range) => ({ range }))];
  const count = all.reduce((sum, { range, limit = Infinity }) => sum + (range.rangeEnd.length > 0 ? limit : 1), 0);
  return hasBacklog || count > cheapValuesMax ? all : [];
}
