/** A line diff of two texts in the unified format of `diff -u`. No I/O. */

/** A line of a diff: unchanged, removed or added. */
interface Line {
  readonly mark: " " | "-" | "+";
  readonly text: string;
}

/** The colour of each kind of diff line, by its marker. */
export const diffStyles = { " ": undefined, "-": "red", "+": "green", "@": "cyan" } as const;

/** Lines of context around a change. */
const contextLines = 3;
/** Lines with more characters than this are shortened to an excerpt. */
const shownMax = 240;
/** Characters shown before the first difference in a long line. */
const leadIn = 40;

/**
 * Returns the lines of the diff, or an empty list if the texts are equal. Each hunk starts with an `@@ -from,count +from,count @@` header.
 * If only one text ends with a line feed, the diff shows an added or removed empty line.
 */
export function diffLines(before: string, after: string): string[] {
  const areEnded = before.endsWith("\n") && after.endsWith("\n");
  const splitLines = (text: string): string[] => (text === "" ? [] : (areEnded ? text.slice(0, -1) : text).split("\n"));
  const lines = markLines(splitLines(before), splitLines(after));
  const shown: string[] = [];
  const position = { before: 1, after: 1 };
  let at = 0;
  for (const { from, to } of hunks(lines)) {
    advance(position, lines.slice(at, from));
    const group = lines.slice(from, to);
    shown.push(`@@ -${span(position.before, group, "+")} +${span(position.after, group, "-")} @@`, ...excerpts(group));
    advance(position, group);
    at = to;
  }
  return shown;
}

/** A replacement. `from` (0-based) and `to` (exclusive) select lines of the first text. `lines` replaces them in the second text. */
export interface Replaced {
  readonly from: number;
  readonly to: number;
  readonly lines: readonly string[];
}

/** Returns the replacements that turn the first text into the second. */
export function replacedLines(before: string, after: string): readonly Replaced[] {
  const found: Replaced[] = [];
  let [at, open]: [number, { from: number; to: number; lines: string[] } | undefined] = [0, undefined];
  for (const { mark, text } of markLines(before.split("\n"), after.split("\n"))) {
    if (mark === " ") open = undefined;
    else if (open === undefined) found.push((open = { from: at, to: at, lines: [] }));
    if (mark !== "+") at++;
    if (open === undefined) continue;
    if (mark === "+") open.lines.push(text);
    else open.to = at;
  }
  return found;
}

/** Returns the hunks: ranges of changed lines with their context. Changes whose context lines touch or overlap share a hunk. */
function hunks(lines: readonly Line[]): readonly { from: number; to: number }[] {
  const found: { from: number; to: number }[] = [];
  for (const [index, { mark }] of lines.entries()) {
    if (mark === " ") continue;
    const last = found.at(-1);
    const to = Math.min(lines.length, index + 1 + contextLines);
    if (last !== undefined && index - contextLines <= last.to) last.to = to;
    else found.push({ from: Math.max(0, index - contextLines), to });
  }
  return found;
}

function advance(position: { before: number; after: number }, lines: readonly Line[]): void {
  for (const { mark } of lines) {
    if (mark !== "+") position.before++;
    if (mark !== "-") position.after++;
  }
}

/**
 * Formats `first,count` for a hunk header, omitting a count of 1. Lines marked with `others` belong to the other text and are not counted.
 */
function span(first: number, group: readonly Line[], others: "-" | "+"): string {
  const count = group.filter(({ mark }) => mark !== others).length;
  return count === 1 ? `${first}` : `${count === 0 ? first - 1 : first},${count}`;
}

type Lines = readonly string[];

/** Marks each line as unchanged, removed or added. Strips the common prefix and suffix first, which usually leaves little to compare. */
function markLines(before: Lines, after: Lines): readonly Line[] {
  const shorter = Math.min(before.length, after.length);
  let start = 0;
  while (start < shorter && before[start] === after[start]) start++;
  let end = 0;
  while (end < shorter - start && before.at(-1 - end) === after.at(-1 - end)) end++;
  const middle = changes(before.slice(start, before.length - end), after.slice(start, after.length - end));
  return [...marked(" ", before.slice(0, start)), ...middle, ...marked(" ", before.slice(before.length - end))];
}

function marked(mark: Line["mark"], lines: Lines): readonly Line[] {
  return lines.map((text) => ({ mark, text }));
}

/**
 * Maximum edit distance to search, since time and memory grow quadratically with it. If more edits are needed, the whole region is shown as
 * replaced.
 */
const changesMax = 400;

/**
 * Finds the shortest edit script with Myers' algorithm. For each edit distance, `reached` records the furthest point on each diagonal.
 * `backtrack` rebuilds the edits from those points.
 */
function changes(before: Lines, after: Lines): readonly Line[] {
  const replaced = [...marked("-", before), ...marked("+", after)];
  if (before.length === 0 || after.length === 0) return replaced;
  const reached: Map<number, number>[] = [];
  let furthest = new Map([[1, 0]]);
  for (let count = 0; count <= changesMax; count++) {
    reached.push(furthest);
    const next = new Map<number, number>();
    for (let diagonal = -count; diagonal <= count; diagonal += 2) {
      let x = stepFrom(furthest, diagonal, count).x;
      while (x < before.length && x - diagonal < after.length && before[x] === after[x - diagonal]) x++;
      next.set(diagonal, x);
      if (x >= before.length && x - diagonal >= after.length) return backtrack(reached, before, after);
    }
    furthest = next;
  }
  return replaced;
}

/** Chooses the better move onto a diagonal: an insertion from the diagonal above, or a deletion from the diagonal below. */
function stepFrom(
  furthest: ReadonlyMap<number, number>,
  diagonal: number,
  count: number,
): { x: number; mark: "-" | "+" } {
  const [above = -1, below = -1] = [furthest.get(diagonal + 1), furthest.get(diagonal - 1)];
  const isInsertion = diagonal === -count || (diagonal !== count && below < above);
  return isInsertion ? { x: above, mark: "+" } : { x: below + 1, mark: "-" };
}

function backtrack(reached: readonly ReadonlyMap<number, number>[], before: Lines, after: Lines): readonly Line[] {
  const lines: Line[] = [];
  let [x, y] = [before.length, after.length];
  for (let count = reached.length - 1; count >= 0; count--) {
    const diagonal = x - y;
    const { x: start, mark } = stepFrom(reached[count] ?? new Map(), diagonal, count);
    while (x > start) lines.push({ mark: " ", text: before[--x] ?? "" });
    y = x - diagonal;
    if (count === 0) break;
    if (mark === "+") lines.push({ mark, text: after[--y] ?? "" });
    else lines.push({ mark, text: before[--x] ?? "" });
  }
  return lines.toReversed();
}

/**
 * Formats lines with their markers. A long line is shortened to an excerpt around the first difference between its old and new versions.
 */
function excerpts(lines: readonly Line[]): readonly string[] {
  const partners = pairReplacedLines(lines);
  return lines.map((line) => {
    const { mark, text } = line;
    if (text.length <= shownMax) return mark + text;
    const from = Math.max(0, commonLength(text, partners.get(line)?.text ?? "") - leadIn);
    const to = from + shownMax;
    // The cut may have split a surrogate pair.
    const part = text.slice(from, to).replace(/^[\udc00-\udfff]|[\ud800-\udbff]$/g, "");
    return `${mark}${from > 0 ? "…" : ""}${part}${to < text.length ? "…" : ""}`;
  });
}

/**
 * Maps each removed line to its replacement, and each replacement to the removed line. A block of changes is skipped unless it removes as
 * many lines as it adds.
 */
function pairReplacedLines(lines: readonly Line[]): ReadonlyMap<Line, Line> {
  const partners = new Map<Line, Line>();
  let [removed, added]: [Line[], Line[]] = [[], []];
  for (const line of [...lines, { mark: " ", text: "" } as const]) {
    if (line.mark === "-") removed.push(line);
    else if (line.mark === "+") added.push(line);
    else {
      for (const [at, old] of removed.entries()) {
        const next = added[at];
        if (next === undefined || removed.length !== added.length) break;
        partners.set(old, next);
        partners.set(next, old);
      }
      [removed, added] = [[], []];
    }
  }
  return partners;
}

function commonLength(one: string, other: string): number {
  let length = 0;
  while (length < one.length && one[length] === other[length]) length++;
  return length;
}
