/** Finds the key prefixes that hold the most live data, in stored bytes, for the log of a member whose store is full. */
import { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { pause } from "../../base/async/cancellation.js";
import { goQuote } from "../../base/go/go-formats.js";
import { keyBytes, keyBytesAfter, keyText, topLevelPrefix } from "../../base/keys/keys.js";
import type { Clock } from "../../runtime/clock.js";
import { decodeKey } from "../state/kv/key-value-codec.js";
import type { StateReader } from "../state/types.js";

export interface LargestPrefixes {
  /** Largest first. Each prefix is a quoted string in Go's syntax. */
  readonly prefixes: readonly { readonly prefix: string; readonly bytes: number }[];
  /** False if the time limit ended the scan. */
  readonly isComplete: boolean;
}

const prefixCount = 3;
const prefixBytesMax = 128;
/** Maximum number of prefixes to count at once. Beyond it, the smaller half is dropped. */
const countedMax = 4096;
/** A chunk takes about a millisecond, and is followed by a pause. */
const chunk = { keys: 512n, bytes: 1024 * 1024, pauseMs: 2 } as const;
const scanMsMax = 300_000;
const firstKey = Uint8Array.of(0);

/** Scans the keys in chunks, each at the latest revision. Rejects with a WireError when `signal` aborts. */
export async function findLargestPrefixes(
  state: Pick<StateReader, "rangeChunk">,
  clock: Clock,
  signal: AbortSignal,
): Promise<LargestPrefixes> {
  const endMs = clock.monotonicMs() + scanMsMax;
  let sums = new Map<string, number>();
  let key: Uint8Array | undefined = firstKey;
  while (key !== undefined && clock.monotonicMs() < endMs) {
    await pause(clock, chunk.pauseMs, signal);
    const request = RangeRequest.fromPartial({ key, rangeEnd: firstKey, limit: chunk.keys });
    const { pairs, more } = state.rangeChunk(request, undefined, chunk.bytes);
    for (const pair of pairs) {
      const prefix = topLevelPrefix(keyText(decodeKey(pair).subarray(0, prefixBytesMax)));
      sums.set(prefix, (sums.get(prefix) ?? 0) + pair.length);
    }
    if (sums.size > countedMax) sums = new Map(largest(sums, countedMax / 2));
    const last = pairs.at(-1);
    key = more && last !== undefined ? keyBytesAfter(decodeKey(last)) : undefined;
  }
  const prefixes = largest(sums, prefixCount).map(([prefix, bytes]) => ({ prefix: goQuote(keyBytes(prefix)), bytes }));
  return { prefixes, isComplete: key === undefined };
}

function largest(sums: ReadonlyMap<string, number>, count: number): [prefix: string, bytes: number][] {
  return [...sums].toSorted(([, a], [, b]) => b - a).slice(0, count);
}
