/**
 * Builds the one request that repeats a revision. A store counts its writes, so one request with the same changes in the same order gets
 * the same revision number.
 */
import {
  type Compare,
  Compare_CompareResult,
  Compare_CompareTarget,
  type DeepPartial,
  type RequestOp,
  type TxnRequest,
} from "../../../../proto/gen/etcd/rpc.js";
import { keyBytesAfter, keyText, lowerBound } from "../../../base/keys/keys.js";
import { type Event, type Revision, toChange } from "../mirror-events.js";
import { type Change, toRequestOp } from "../mirror-writer.js";
import { firstKey, type MovingCluster } from "./moving-cluster.js";

type Op = DeepPartial<RequestOp>;
type Txn = DeepPartial<TxnRequest>;

const { EQUAL, GREATER, LESS } = Compare_CompareResult;
const pageKeys = 10_000;
const comparesMax = 4;

/** Whether the revision fits in a guarded transaction with one operation for each change. */
export function isPlain({ events }: Revision, opsMax: number): boolean {
  if (events.length > opsMax || opsMax < comparesMax) return false;
  return events.length === 1 || new Set(events.map((event) => keyText(toChange(event).key))).size === events.length;
}

/**
 * Returns transactions for the first revisions, which must be plain. Each applies only directly after the one before, so that all can be in
 * flight although a server may reorder them. One that does not apply makes no revision.
 *
 * Only compares may guard a write. etcd's followers skip the reads of a transaction, so a read that fails would make them diverge.
 */
export function guardedTxns(revisions: readonly Revision[]): readonly Txn[] {
  const txns: Txn[] = [];
  // The latest put shows that its revision has been applied. Any later revision only deletes, so one of its keys existed until then.
  let put: { readonly key: Uint8Array; readonly number: bigint } | undefined;
  let deleted: Uint8Array | undefined;
  for (const { number, events } of revisions) {
    const changes = events.map(toChange);
    const compare = notYetApplied(number, events[0]);
    if (put !== undefined) compare.push(modRevision(put.key, EQUAL, put.number));
    if (deleted !== undefined) compare.push(keyVersion(deleted, EQUAL, 0n));
    txns.push({ compare, success: changes.map(toRequestOp) });
    const last = changes.findLast(({ value }) => value !== undefined);
    deleted = last === undefined ? changes[0]?.key : undefined;
    if (last !== undefined) put = { key: last.key, number };
    // The keys may now be as they were before that put, so the next revision must wait for the response.
    else if (changes.some(({ key }) => put !== undefined && Buffer.compare(key, put.key) === 0)) break;
  }
  return txns;
}

function notYetApplied(number: bigint, first: Event | undefined): DeepPartial<Compare>[] {
  const { key = firstKey, version = 0n } = first?.kv ?? {};
  const before = version === 0n ? keyVersion(key, GREATER, 0n) : keyVersion(key, EQUAL, version - 1n);
  return [modRevision(key, LESS, number), before];
}

function keyVersion(key: Uint8Array, result: Compare_CompareResult, value: bigint): DeepPartial<Compare> {
  return { key, result, target: Compare_CompareTarget.VERSION, targetUnion: { $case: "version", value } };
}

function modRevision(key: Uint8Array, result: Compare_CompareResult, value: bigint): DeepPartial<Compare> {
  return { key, result, target: Compare_CompareTarget.MOD, targetUnion: { $case: "modRevision", value } };
}

/** Returns the lease whose end the revision is, if any. The destination must be at the revision before. */
export async function revokedLease(
  destination: MovingCluster,
  changes: readonly Change[],
): Promise<bigint | undefined> {
  if (changes.some(({ value }) => value !== undefined)) return undefined;
  // Read the value too, because etcd 3.7 omits the lease from a keys-only read.
  const { kvs } = await destination.raw.kv.range({ key: changes[0]?.key ?? firstKey }, destination.call());
  const ID = kvs[0]?.lease ?? 0n;
  if (ID === 0n) return undefined;
  const { keys } = await destination.raw.lease.leaseTimeToLive({ ID, keys: true }, destination.call());
  const attached = keys.map(keyText).toSorted();
  return attached.length === changes.length && changes.every(({ key }, at) => keyText(key) === attached[at])
    ? ID
    : undefined;
}

/**
 * Returns the smallest transaction for any revision: adjacent deletions become a range, and the operations are nested if there are too many.
 * The destination must be at the revision before.
 */
export async function packedTxn(destination: MovingCluster, changes: readonly Change[], opsMax: number): Promise<Txn> {
  const putKeys = changes.flatMap(({ key, value }) => (value === undefined ? [] : [keyText(key)])).toSorted();
  const groups: Op[][] = [[]];
  for (let at = 0, count = 1; at < changes.length; at += count) {
    const change = changes[at] as Change;
    const name = keyText(change.key);
    // No range may cover a key that the revision puts. Such a key can be deleted only by a later nested transaction.
    const nextPut = putKeys[lowerBound(putKeys, name)];
    if (nextPut === name && change.value === undefined) groups.push([]);
    count = await adjacentKeys(destination, changes.slice(at, at + ascendingDeletions(changes, at, nextPut)));
    const range = { key: change.key, rangeEnd: keyBytesAfter(changes[at + count - 1]?.key ?? firstKey) };
    groups.at(-1)?.push(count === 1 ? toRequestOp(change) : { request: { $case: "requestDeleteRange", value: range } });
  }
  const ops = groups.flat();
  if (groups.length === 1 && ops.length <= opsMax) return { success: ops };
  // A nested transaction may have as many operations as its parent leaves unused.
  const size = Math.min(Math.ceil(opsMax / 2), ops.length);
  const parts = groups.flatMap((group) =>
    Array.from({ length: Math.ceil(group.length / size) }, (_, at) => group.slice(at * size, (at + 1) * size)),
  );
  return { success: parts.map((success) => ({ request: { $case: "requestTxn", value: { success } } })) };
}

/** Counts the deletions from `start` on whose keys ascend and are below `end`. */
function ascendingDeletions(changes: readonly Change[], start: number, end: string | undefined): number {
  let [at, last] = [start, ""];
  for (let change = changes[at]; change !== undefined && change.value === undefined; change = changes[++at]) {
    const name = keyText(change.key);
    if (name <= last || (end !== undefined && name >= end)) break;
    last = name;
  }
  return at - start;
}

/** Counts the deletions at the start of `run` between whose keys the destination has no other. The result is at least 1. */
async function adjacentKeys(destination: MovingCluster, run: readonly Change[]): Promise<number> {
  const range = (from: number, count: number) => ({
    key: run[from]?.key ?? firstKey,
    rangeEnd: keyBytesAfter(run[Math.min(from + count, run.length - 1)]?.key ?? firstKey),
  });
  const { kv } = destination.raw;
  if (run.length <= 1) return 1;
  if ((await kv.range({ ...range(0, run.length), countOnly: true }, destination.call())).count === BigInt(run.length))
    return run.length;
  for (let at = 0, size = 128; at < run.length - 1; at += size, size = Math.min(2 * size, pageKeys)) {
    const { kvs } = await kv.range({ ...range(at, size), keysOnly: true, limit: BigInt(size + 1) }, destination.call());
    const gap = run
      .slice(at, at + size + 1)
      .findIndex(({ key }, index) => Buffer.compare(key, kvs[index]?.key ?? new Uint8Array()) !== 0);
    if (gap !== -1) return Math.max(1, at + gap);
  }
  return run.length;
}
