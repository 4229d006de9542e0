/**
 * Finds the changes that a compaction has retained: the last put of each key that existed at the compact revision. A watch cannot deliver
 * these changes, so they are read with a scan.
 */
import { keyBytes, keyText } from "../../base/keys.js";
import { mapConcurrently } from "../../base/map-concurrently.js";
import { bytes } from "../../client/index.js";
import { borrowed, intervalToKeyRange } from "../keys/ranges.js";
import { type ChangeSource, comparePositions, isInSpan, type KeyChange, type Position, type Span } from "./change.js";

interface Selection {
  readonly compactRevision: bigint;
  readonly span: Span;
  /** Which changes to return if the span has more than `countMax`. */
  readonly end: "oldest" | "newest";
  readonly countMax: number;
}

/** Returns the positions of retained changes, oldest first. Scans all keys without their values, and holds at most `2 * countMax`. */
export async function findRetained(
  { client, intervals, options }: ChangeSource,
  { compactRevision: revision, span, end, countMax }: Selection,
): Promise<readonly Position[]> {
  const select = (positions: readonly Position[]): Position[] => {
    const sorted = positions.toSorted(comparePositions);
    return end === "oldest" ? sorted.slice(0, countMax) : sorted.slice(Math.max(0, sorted.length - countMax));
  };
  let found: Position[] = [];
  for (const interval of intervals) {
    const scan = client.as(borrowed).scan(intervalToKeyRange(interval), { ...options, revision, keysOnly: true });
    for await (const { kvs } of scan.pages()) {
      for (const kv of kvs) {
        const position = { revision: kv.modRevision, key: keyText(kv.keyBytes) };
        if (isInSpan(span, position)) found.push(position);
        if (found.length > 2 * countMax) found = select(found);
      }
    }
  }
  return select(found);
}

/** Number of values that are held in memory at once. */
const valuesPerBatch = 64;

/** Yields the retained changes at the positions, in batches. Throws CompactedError after a further compaction. */
export async function* loadRetained(
  { client, options }: ChangeSource,
  compactRevision: bigint,
  positions: readonly Position[],
): AsyncGenerator<readonly KeyChange[]> {
  const load = async ({ revision, key }: Position): Promise<readonly KeyChange[]> => {
    const after = await client.as(bytes).get(keyBytes(key), { ...options, revision: compactRevision });
    if (after === undefined) return [];
    return [{ kind: after.version === 1 ? "created" : "changed", revision, key, after, before: undefined }];
  };
  for (let at = 0; at < positions.length; at += valuesPerBatch) {
    yield (await mapConcurrently(positions.slice(at, at + valuesPerBatch), load)).flat();
  }
}
