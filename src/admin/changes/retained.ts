/**
 * Finds the changes that a compaction has retained: the last put of each key that existed at the compact revision. A watch cannot deliver
 * these changes, so they are read with a scan.
 */
import { keyText } from "../../base/keys/keys.js";
import { borrowed, intervalToKeyRange } from "../keys/ranges.js";
import { type ChangeSource, comparePositions, isInSpan, type Position, type Span } from "./change.js";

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
