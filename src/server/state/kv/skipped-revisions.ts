/**
 * Skipped revisions. After a restore or recovery, the revision jumps past all that the old cluster can have used. The skipped revisions
 * count as compacted, and the history before them stays readable. A client from before the loss therefore resumes exactly, and one that has
 * seen a lost write gets a compaction error.
 */

import type { SkipRevisions } from "../../../../proto/gen/internal/command.js";
import { mayHaveReached, raisedRevision, raiseMax } from "../../../base/revisions/revision-bump.js";
import type { PlannedSkip, Skip } from "../../../base/revisions/skips.js";
import type { MetaTable } from "../file/small-tables.js";
import type { CommandBody } from "../types.js";
import { positionOf, revisionId, revisionOf } from "./revision-table.js";

/** The maximum revision. A row id has 63 bits, and 20 of them hold a change's position within its revision, which leaves 43 bits. */
export const revisionMax = 2 ** 43 - 1;

/** Thrown if a raised revision would exceed the maximum revision. */
export class RevisionLimit extends Error {
  override readonly name = "RevisionLimit";
}

/** Throws RevisionLimit. */
export function assertRaiseFits(revision: number, by: bigint = BigInt(raiseMax)): void {
  if (BigInt(revision) + by <= BigInt(revisionMax)) return;
  throw new RevisionLimit(`cannot raise revision ${revision} by ${by}: the maximum revision is ${revisionMax}`);
}

/** Throws RevisionLimit. */
export function skipCommand({ shared, known }: PlannedSkip, nowMs: number): CommandBody {
  assertRaiseFits(known);
  return { $case: "skipRevisions", value: { shared: BigInt(shared), next: BigInt(raisedRevision(known, nowMs)) } };
}

/** Returns all skips, oldest first. Compaction removes none, because the key index may still lag behind a compacted one. */
export function readSkips(meta: MetaTable): readonly Skip[] {
  return JSON.parse(meta.text("skips") ?? "[]") as Skip[];
}

export function readPlannedSkip(meta: MetaTable): PlannedSkip | undefined {
  const text = meta.text("planned_skip");
  return text === undefined ? undefined : (JSON.parse(text) as PlannedSkip);
}

/** Makes a cluster that starts from this state skip far beyond `known`. Throws RevisionLimit. */
export function planSkip(meta: MetaTable, known: number): void {
  const revision = meta.number("revision") ?? 1;
  const earlier = readPlannedSkip(meta) ?? { shared: revision, known: revision };
  const reached = mayHaveReached(readSkips(meta), revision);
  const planned: PlannedSkip = { ...earlier, known: Math.max(earlier.known, known, reached) };
  assertRaiseFits(planned.known);
  meta.putText("planned_skip", JSON.stringify(planned));
}

/** Stores the skip of a command, and returns all skips. */
export function addSkip(meta: MetaTable, last: number, { shared, next }: SkipRevisions): readonly Skip[] {
  const skips = [...readSkips(meta), { shared: Number(shared), last, next: Number(next) }];
  meta.putText("skips", JSON.stringify(skips));
  meta.removeText("planned_skip");
  return skips;
}

/** Returns the latest revision up to `revision` that has changes. */
export function lastWritten(meta: MetaTable, revision: number): number {
  return readSkips(meta).reduceRight(
    (found, { last, next }) => (last < found && found <= next ? last : found),
    revision,
  );
}

/**
 * Whether change `id` can directly follow change `preceding`. This is true if `id` is the next change of the same revision, or the first
 * change of the next revision that has any.
 */
export function follows(meta: MetaTable, id: bigint, preceding: bigint): boolean {
  if (id === preceding + 1n || id === revisionId(revisionOf(preceding) + 1, 0)) return true;
  return id > preceding && positionOf(id) === 0 && lastWritten(meta, revisionOf(id) - 1) <= revisionOf(preceding);
}
