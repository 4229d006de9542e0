/** Two changes of one text together, by lines. Pure. */
import { type Replaced, replacedLines } from "./difference.js";

/** Names of the two sides, for where they contradict each other. */
interface Sides {
  readonly ours: string;
  readonly theirs: string;
}

export interface Merged {
  readonly text: string;
  /** How often both have changed the same lines: the text has both versions there, between marks. */
  readonly conflicts: number;
  /** The lines that stand before and behind two versions. */
  readonly marks: readonly string[];
}

/** What `ours` and `theirs` have made of `base`. */
export function merged(base: string, ours: string, theirs: string, names: Sides): Merged {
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

/** Whether two changes are about the same lines, or both put something at the same place. The first one begins before, or there. */
function touches(next: Span, before: Span): boolean {
  return next.from < before.to || (next.from === before.from && next.to === next.from && before.to === before.from);
}

/** A part of the lines with some of its changes made. */
function replaced(lines: readonly string[], { from, to }: Span, changes: readonly Replaced[]): readonly string[] {
  const parts: string[] = [];
  let at = from;
  for (const change of changes) {
    parts.push(...lines.slice(at, change.from), ...change.lines);
    at = change.to;
  }
  return [...parts, ...lines.slice(at, to)];
}
