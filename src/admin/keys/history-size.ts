/**
 * Estimates the space that keys use, including their MVCC history. No server reports this figure, so it is derived from each key's version
 * and value size.
 */
import { performance } from "node:perf_hooks";
import { byteText } from "../../base/go/go-formats.js";
import { topLevelPrefix } from "../../base/keys/keys.js";
import { CompactedError, type EtcdClient, type KeyRange, type KeyValue, type ReadOptions } from "../../client/index.js";
import { borrowed, type KeyReader } from "./ranges.js";

/**
 * Estimates the size of a key with all its retained versions. Assumes that every old value had the size of the current value. Counts at
 * most one version per revision since `compactRevision`, because earlier versions have been compacted.
 */
export function estimateHistoryBytes(
  {
    keyBytes,
    value,
    version,
    modRevision,
  }: Pick<KeyValue<Uint8Array>, "keyBytes" | "value" | "version" | "modRevision">,
  compactRevision: bigint,
): number {
  const versions = Math.min(version, Math.max(1, 1 + Number(modRevision - compactRevision)));
  return versions * (keyBytes.length + value.length);
}

/** Returns the store's compact revision, or 0n if it was never compacted. `range` must be readable by the user. */
export async function fetchCompactRevision(reader: KeyReader, range: KeyRange, options: ReadOptions): Promise<bigint> {
  try {
    await reader.list(range, { ...options, revision: 1, limit: 1, keysOnly: true });
    return 0n;
  } catch (error) {
    if (error instanceof CompactedError) return error.compactRevision;
    throw error;
  }
}

/** A key prefix and the estimated size of its keys. For a key without a slash, `prefix` is the whole key. */
export interface PrefixSize {
  readonly prefix: string;
  readonly bytes: number;
}

/** Time limit of the scan. A user is waiting, and a partial scan is good enough. */
const readingMsMax = 10_000;

/** Returns the prefixes that use the most space, largest first. Reads all values, up to the time limit. */
export async function largestPrefixes(
  client: EtcdClient,
  count: number,
  options: ReadOptions,
): Promise<readonly PrefixSize[]> {
  const compactRevision = await fetchCompactRevision(client, { all: true }, options);
  const endMs = performance.now() + readingMsMax;
  const sums = new Map<string, number>();
  for await (const { kvs } of client.as(borrowed).scan({ all: true }, options).pages()) {
    for (const kv of kvs) {
      const part = topLevelPrefix(byteText(kv.keyBytes));
      sums.set(part, (sums.get(part) ?? 0) + estimateHistoryBytes(kv, compactRevision));
    }
    if (performance.now() > endMs) break;
  }
  return [...sums]
    .toSorted(([, one], [, other]) => other - one)
    .slice(0, count)
    .map(([prefix, bytes]) => ({ prefix, bytes }));
}
