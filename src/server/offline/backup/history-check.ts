/** Checks that replayed entries belong to one history. A rolled-back or cloned member can have written another into the same timeline. */
import { type Timeline, withDamage } from "../../../backup/format/catalog.js";
import { type Conflict, contradiction, followChain } from "../../../backup/format/chains.js";
import { BackupRefused, DamagedObject, DivergedHistory } from "../../../backup/format/errors.js";
import type { Segment, Snapshot } from "../../../backup/format/names.js";
import { StoreError } from "../../../backup/store/types.js";
import type { Replay } from "./replay.js";
import type { SegmentReader } from "./segment-reader.js";

/**
 * Replays on to the next recorded hash, which makes the replay's file unusable. The hash is a rolling one, so a match confirms every earlier
 * point. `planned` are the segments that led to the position. Resolves to the reason if no hash can be read. Rejects with DivergedHistory.
 */
export async function checkAhead(
  replay: Replay,
  timeline: Timeline,
  planned: { readonly snapshot: Snapshot; readonly segments: readonly Segment[] },
): Promise<string | undefined> {
  const from = replay.position.index + (replay.isConfirmed ? 1 : 0);
  const unreadable = new Map<string, string>();
  const passed = new Map<Snapshot, Replay["position"]>();
  let failure: Error | undefined;
  for (let own = planned.segments.filter(({ last }) => last > replay.position.index); ; own = []) {
    const { last: index = replay.position.index, term = replay.position.term } = own.at(-1) ?? {};
    const { segments } = followChain(withDamage(timeline, unreadable), { ...planned.snapshot, index, term });
    const ahead = [...own, ...segments];
    const checkpoint = ahead.find(({ revision }) => revision !== 0);
    const end = (checkpoint ?? ahead.at(-1))?.last ?? index;
    try {
      for (const snapshot of timeline.snapshots.filter((other) => from <= other.index && other.index <= end)) {
        await replay.run(ahead, { index: snapshot.index, revision: Infinity });
        if (replay.position.index === snapshot.index) passed.set(snapshot, replay.position);
      }
      if (checkpoint === undefined) break;
      await replay.run(ahead, { index: end, revision: Infinity });
      return undefined;
    } catch (error) {
      failure = asReadFailure(error);
      if (!(error instanceof DamagedObject)) break;
      unreadable.set(error.object, error.message);
    }
  }
  // A snapshot records a hash too. It comes second, because it must be downloaded whole.
  for (const [snapshot, position] of passed) {
    try {
      await replay.compareWithSnapshot(snapshot, position);
      return undefined;
    } catch (error) {
      const next = asReadFailure(error);
      if (!(failure instanceof DivergedHistory)) failure = next;
    }
  }
  if (failure instanceof DivergedHistory) throw failure;
  return failure?.message ?? "the chain ends before the next one";
}

/** Rethrows an error that is not caused by the backup or its store. */
function asReadFailure(error: unknown): Error {
  if (error instanceof DamagedObject || error instanceof BackupRefused || error instanceof StoreError) return error;
  throw error;
}

/** Yields each segment that overlaps an earlier one, with the earlier one that reaches furthest. */
export function* overlaps(segments: readonly Segment[]): Generator<readonly [Segment, Segment]> {
  let furthest: Segment | undefined;
  for (const segment of segments) {
    if (furthest !== undefined && segment.first <= furthest.last) yield [furthest, segment];
    if (segment.last > (furthest?.last ?? 0)) furthest = segment;
  }
}

/** Finds overlapping segments whose entries differ, although their terms may be equal. Skips the segments that cannot be read. */
export async function findFork(segments: readonly Segment[], reader: SegmentReader): Promise<Conflict | undefined> {
  for (const [one, other] of overlaps(segments)) {
    const contents = await Promise.all([reader.peek(one), reader.peek(other)]).catch(asReadFailure);
    if (contents instanceof Error) continue;
    const differing = contents[1].entries.find(
      ({ index, data }) => Buffer.compare(data, contents[0].entries[index - one.first]?.data ?? data) !== 0,
    );
    if (differing !== undefined) return { index: differing.index - 1, message: contradiction(one, other) };
  }
  return undefined;
}
