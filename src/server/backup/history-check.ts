/**
 * Decides whether stored objects hold this cluster's history. Index and term do not prove that, because a data directory that was rolled
 * back or cloned uses the same terms again. But every term begins with a time mark, and another precedes each later write. An object's name
 * or manifest has those clock readings to the millisecond, so comparing them with the log needs neither a key nor a digest of the data.
 */
import type { Timeline } from "../../backup/format/catalog.js";
import type { Chain } from "../../backup/format/chains.js";
import type { RestorePoint } from "../../backup/format/errors.js";
import type { Segment, SnapshotInfo } from "../../backup/format/names.js";
import type { Manifest } from "../../backup/format/snapshot.js";
import { lastMarkMs, readMarks } from "./log-segments.js";
import type { OpenChain } from "./open-chain.js";
import type { ShipperOptions } from "./types.js";

/**
 * - `own`: the clock readings match. By Raft's log matching, so do all earlier entries.
 * - `unmarked`: the entries have no mark, so they depend on the object before them.
 * - `undated`: a leader did not trust its clock, so another history could have the same marks.
 * - `discarded`: the log no longer has the marks.
 */
type Evidence = "own" | "foreign" | "unmarked" | "undated" | "discarded";

/** Compares the objects that this leader has neither written nor compared yet. `manifest` is that of the chain's snapshot. */
export async function compareHistory(
  options: ShipperOptions,
  chain: OpenChain,
  stored: { readonly listing: Timeline; readonly found: Chain | undefined; readonly manifest: Manifest | undefined },
): Promise<"own" | "foreign" | "unproven"> {
  const { listing, found, manifest } = stored;
  const evidence = new Map<string, Evidence>();
  for (const segment of listing.segments) {
    if (!chain.compared.has(segment.name)) evidence.set(segment.name, await compareSegment(options, segment));
  }
  if (found !== undefined && !chain.compared.has(found.snapshot.name))
    evidence.set(found.snapshot.name, await compareSnapshot(options, found.snapshot, manifest?.markMs));
  const all = new Set(evidence.values());
  if (all.has("foreign")) return "foreign";
  if (found === undefined) return "own";
  // An earlier release may have continued another history after its snapshot.
  if (all.has("undated") || (manifest !== undefined && manifest.writer === undefined)) return "unproven";
  // A copy of the cluster may be running in the same term.
  if (listing.segments.some(({ name, term }) => term === chain.term && evidence.get(name) === "discarded"))
    return "unproven";
  const last = found.segments.findLast(({ name }) => evidence.get(name) !== "unmarked");
  if ((evidence.get((last ?? found.snapshot).name) ?? "own") === "own") return "own";
  const isConfirmed = found.end.index <= (chain.knownSafe()?.index ?? 0);
  return isConfirmed || (last !== undefined && revisionTimeMs(options, last.revision) === last.toMs)
    ? "own"
    : "unproven";
}

async function compareSegment({ replica, clock }: ShipperOptions, segment: Segment): Promise<Evidence> {
  const term = await replica.backup.termAt(segment.last);
  if (term !== segment.term) return term === undefined ? "discarded" : "foreign";
  const marks = await readMarks({ log: replica.backup, clock }, segment);
  if (marks === undefined || (!marks.isWhole && marks.toMs === 0)) return "discarded";
  if (marks.toMs !== segment.toMs || (marks.isWhole && marks.fromMs !== segment.fromMs)) return "foreign";
  if (marks.lastMs === undefined) return "unmarked";
  return marks.lastMs === 0 ? "undated" : "own";
}

async function compareSnapshot(
  { replica, clock }: ShipperOptions,
  snapshot: SnapshotInfo,
  markMs = 0,
): Promise<Evidence> {
  const term = await replica.backup.termAt(snapshot.index);
  if (term !== snapshot.term) return term === undefined ? "discarded" : "foreign";
  const ownMs = await lastMarkMs({ log: replica.backup, clock }, snapshot.index);
  if (ownMs === 0 || markMs === 0) return "discarded";
  return ownMs === markMs ? "own" : "foreign";
}

/** For a point that the log no longer has: whether the revision timestamps show that the cluster had this revision at this time. */
export function passedThrough(options: ShipperOptions, { revision, timeMs, isRevisionMin }: RestorePoint): boolean {
  const fromMs = revision === 1 ? 0 : (revisionTimeMs(options, revision) ?? Infinity);
  return fromMs <= timeMs && (isRevisionMin === true || timeMs <= (revisionTimeMs(options, revision + 1) ?? Infinity));
}

/** Returns undefined if the revision has no reliable time, or was compacted. */
function revisionTimeMs({ replica }: ShipperOptions, revision: number): number | undefined {
  const result = replica.state.timestamp({ key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), revision, position: 0 });
  if (result.kind !== "found" || result.timestamp.isDoubtful) return undefined;
  return result.timestamp.seconds * 1000 + result.timestamp.milliseconds;
}
