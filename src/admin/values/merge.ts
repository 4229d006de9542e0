/**
 * A three-way line merge of two edits of one text. No I/O.
 *
 * `node-diff3` is not used because it reports a conflict when the two sides change adjacent lines. In a configuration value, adjacent lines
 * are usually independent settings.
 */
import { findHunks } from "./line-diff.js";

/** The labels of the two sides in conflict markers. */
interface Sides {
  readonly ours: string;
  readonly theirs: string;
}

export interface Merged {
  readonly text: string;
  /** Number of conflicts. For each conflict, `text` contains both versions between conflict markers. */
  readonly conflicts: number;
  /** The opening and closing conflict markers. */
  readonly marks: readonly string[];
}

/** One side's replacement of the base lines `from` (0-based) up to `to` (exclusive). */
interface Change {
  readonly side: keyof Sides;
  readonly from: number;
  readonly to: number;
  readonly lines: readonly string[];
}

/** Changes that overlap, and the range of base lines that they cover. */
interface Region {
  readonly from: number;
  to: number;
  readonly changes: Change[];
}

/** Merges the changes that `ours` and `theirs` made to `base`. */
export function mergeTexts(base: string, ours: string, theirs: string, names: Sides): Merged {
  const marks = [`<<<<<<< ${names.ours}`, `>>>>>>> ${names.theirs}`] as const;
  const lines = base.split("\n");
  const parts: (readonly string[])[] = [];
  let [at, conflicts] = [0, 0];
  for (const region of findRegions([...findChanges(lines, ours, "ours"), ...findChanges(lines, theirs, "theirs")])) {
    const [mine, others] = [applySide(lines, region, "ours"), applySide(lines, region, "theirs")];
    const sides = new Set(region.changes.map(({ side }) => side));
    const isSame = mine.length === others.length && mine.every((line, number) => line === others[number]);
    parts.push(lines.slice(at, region.from));
    at = region.to;
    if (sides.size === 1 || isSame) parts.push(sides.has("ours") ? mine : others);
    else {
      conflicts++;
      parts.push([marks[0], ...mine, "=======", ...others, marks[1]]);
    }
  }
  return { text: [...parts, lines.slice(at)].flat().join("\n"), conflicts, marks };
}

function findChanges(base: readonly string[], edited: string, side: keyof Sides): readonly Change[] {
  return findHunks(base, edited.split("\n"), 0).map(({ oldStart, oldLines, lines }) => {
    const added = lines.filter((line) => line.startsWith("+")).map((line) => line.slice(1));
    return { side, from: oldStart - 1, to: oldStart - 1 + oldLines, lines: added };
  });
}

/** Groups the changes that overlap or insert at the same position. */
function findRegions(changes: readonly Change[]): readonly Region[] {
  const regions: Region[] = [];
  for (const change of changes.toSorted((one, other) => one.from - other.from || one.to - other.to)) {
    const last = regions.at(-1);
    if (last !== undefined && (change.from < last.to || change.to === last.from)) {
      last.to = Math.max(last.to, change.to);
      last.changes.push(change);
    } else regions.push({ from: change.from, to: change.to, changes: [change] });
  }
  return regions;
}

/** Returns the lines of a region with one side's changes applied. */
function applySide(base: readonly string[], { from, to, changes }: Region, side: keyof Sides): readonly string[] {
  const parts: (readonly string[])[] = [];
  let at = from;
  for (const change of changes.filter((one) => one.side === side)) {
    parts.push(base.slice(at, change.from), change.lines);
    at = change.to;
  }
  return [...parts, base.slice(at, to)].flat();
}
