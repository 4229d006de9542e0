/** A three-way line merge of two edits of one text. No I/O. */
import { type Replaced, replacedLines } from "./line-diff.js";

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

/** Merges the changes that `ours` and `theirs` made to `base`. */
export function mergeTexts(base: string, ours: string, theirs: string, names: Sides): Merged {
  const marks = [`<<<<<<< ${names.ours}`, `>>>>>>> ${names.theirs}`] as const;
  const lines = base.split("\n");
  const changes = [
    ...replacedLines(base, ours).map((change) => ({ ...change, side: "ours" as const })),
    ...replacedLines(base, theirs).map((change) => ({ ...change, side: "theirs" as const })),
  ].toSorted((one, other) => one.from - other.from || one.to - other.to);
  const result: string[] = [];
  let [at, conflicts] = [0, 0];
  for (let next = changes.shift(); next !== undefined; next = changes.shift()) {
    const group = [next];
    let { to } = next;
    for (let other = changes[0]; other !== undefined && touches(other, { ...next, to }); other = changes[0]) {
      group.push(other);
      to = Math.max(to, other.to);
      changes.shift();
    }
    result.push(...lines.slice(at, next.from));
    at = to;
    const of = (side: "ours" | "theirs"): readonly string[] => {
      return replaced(
        lines,
        { from: next.from, to },
        group.filter((change) => change.side === side),
      );
    };
    const [mine, others] = [of("ours"), of("theirs")];
    const isOneSided = group.every(({ side }) => side === next.side);
    const isSame = mine.length === others.length && mine.every((line, number) => line === others[number]);
    if (isOneSided || isSame) result.push(...(next.side === "ours" ? mine : others));
    else {
      conflicts++;
      result.push(marks[0], ...mine, "=======", ...others, marks[1]);
    }
  }
  return { text: [...result, ...lines.slice(at)].join("\n"), conflicts, marks };
}

type Span = Pick<Replaced, "from" | "to">;

/** Whether two changes overlap or insert at the same position. `before` must not start after `next`. */
function touches(next: Span, before: Span): boolean {
  return next.from < before.to || (next.from === before.from && next.to === next.from && before.to === before.from);
}

/** Returns a range of lines with the given changes applied. */
function replaced(lines: readonly string[], { from, to }: Span, changes: readonly Replaced[]): readonly string[] {
  const parts: string[] = [];
  let at = from;
  for (const change of changes) {
    parts.push(...lines.slice(at, change.from), ...change.lines);
    at = change.to;
  }
  return [...parts, ...lines.slice(at, to)];
}
