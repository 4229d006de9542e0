/**
 * Iterates over the keys of a range or a lease, and holds only one page of them in memory. Every member runs the compares, deletes and lease
 * revocations of the log, so their memory must not grow with the data. The caller may delete the keys that it has received.
 */
import type { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import { keyBytesAfter, keyText } from "../../../base/keys/keys.js";
import type { StateSource } from "../file/state-tables.js";
import type { KeyRef } from "../index/key-table.js";
import type { Interval, RecentKey } from "../index/view.js";
import { decodePair, noBytes } from "./key-value-codec.js";
import { contains } from "./range.js";
import { nextChunkKeys } from "./range-chunks.js";

/** A page starts small, because a key can be as large as a request. */
const pageKeys = { first: 16, max: 256 } as const;
const pageBytes = 2 ** 20;

interface Page<Row> {
  readonly rows: readonly Row[];
  /** The key after which the next page starts. Undefined for the last page. */
  readonly lastKey: Uint8Array | undefined;
}

/** Returns the live keys of an interval in byte order. */
export function liveKeys({ tables: { keys, scanner } }: StateSource, interval: Interval): Iterable<RecentKey> {
  if (interval.kind === "one") {
    const row = keys.get(interval.key);
    if (row === undefined || row.dead) return [];
    const { id, createRevision, version, lease } = row;
    return [{ key: interval.key, id, createRevision, version, lease, dead: false }];
  }
  return inPages(interval.from, (from, keysMax) => {
    const rows = scanner.latestRows({ ...interval, from }, keysMax);
    return { rows, lastKey: rows[keysMax - 1]?.key };
  });
}

/** Like {@link liveKeys}, but with the values. */
export function livePairs({ tables: { scanner } }: StateSource, interval: Interval): Iterable<KeyValue> {
  if (interval.kind === "one") {
    const change = scanner.latestOne(interval.key);
    return change === undefined ? [] : [decodePair(change.kv)];
  }
  return inPages(interval.from, (from, rowsMax) => {
    const scan = { interval: { ...interval, from }, filter: undefined, rowsMax, bytesMax: pageBytes };
    const rows = scanner.latest({ ...scan, order: "keyAscending" }).map(({ kv }) => decodePair(kv));
    return { rows, lastKey: rows.at(-1)?.key };
  });
}

/** Like {@link liveKeys}, but also returns the deleted keys whose tombstone still exists. */
export function keysWithHistory({ tables }: StateSource, interval: Interval): Iterable<KeyRef> {
  const { keys, storedKeys, recent } = tables;
  if (interval.kind === "one") return [keys.get(interval.key)].flatMap((row) => (row ? { ...row, ...interval } : []));
  return inPages(interval.from, (from, keysMax) => {
    const stored = storedKeys.from(from, keysMax).filter(({ key }) => contains(interval, key));
    const newer = recent.all({ ...interval, from }, keysMax).map(({ row }) => row);
    const merged =
      newer.length === 0 ? stored : [...new Map([...stored, ...newer].map((row) => [keyText(row.key), row])).values()];
    const rows = merged.toSorted((one, other) => Buffer.compare(one.key, other.key)).slice(0, keysMax);
    return { rows, lastKey: rows[keysMax - 1]?.key };
  });
}

/** Returns the keys that are attached to a lease, in byte order. */
export function attachedKeys({ tables: { keys } }: StateSource, lease: bigint): Iterable<KeyRef> {
  return inPages(noBytes, (from, keysMax) => keys.pageOfLease(lease, from, keysMax));
}

function* inPages<Row extends Pick<KeyRef, "key">>(
  first: Uint8Array,
  read: (from: Uint8Array, keysMax: number) => Page<Row>,
): Generator<Row> {
  for (let from = first, keysMax: number = pageKeys.first; ; ) {
    const { rows, lastKey } = read(from, keysMax);
    yield* rows;
    if (lastKey === undefined) return;
    from = keyBytesAfter(lastKey);
    const bytes = rows.reduce((sum, { key }) => sum + key.length, 0);
    keysMax = Math.min(nextChunkKeys(bytes, keysMax, pageBytes), pageKeys.max);
  }
}
