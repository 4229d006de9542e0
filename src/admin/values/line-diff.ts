/** A line diff of two texts in the unified format of `diff -u`. No I/O. */
import { type StructuredPatchHunk, structuredPatch } from "diff";

type Lines = readonly string[];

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
  return findHunks(splitLines(before), splitLines(after), contextLines).flatMap((hunk) => [
    `@@ -${span(hunk.oldStart, hunk.oldLines)} +${span(hunk.newStart, hunk.newLines)} @@`,
    ...excerpts(hunk.lines),
  ]);
}

/** Formats `first,count` for a hunk header, omitting a count of 1. */
function span(first: number, count: number): string {
  return count === 1 ? `${first}` : `${count === 0 ? first - 1 : first},${count}`;
}

/** Maximum edit distance to search, since time grows quadratically with it. If more edits are needed, the diff is a single hunk. */
const maxEditLength = 400;

/** Returns the changes with `context` unchanged lines around them. Line numbers start at 1, and each line starts with its marker. */
export function findHunks(before: Lines, after: Lines, context: number): readonly StructuredPatchHunk[] {
  // Compare only the lines between the common prefix and suffix. In a text with repeated lines, the library would otherwise report one
  // edited line as an insertion and a distant deletion.
  const start = commonLength(before, after);
  const end = commonLength(before.slice(start).toReversed(), after.slice(start).toReversed());
  const hunks = compare(before.slice(start, before.length - end), after.slice(start, after.length - end), context);
  return hunks.map(({ oldStart, oldLines, newStart, newLines, lines }, at) => {
    const leading = at === 0 ? before.slice(Math.max(0, start - context), start) : [];
    const trailing = at === hunks.length - 1 ? before.slice(before.length - end).slice(0, context) : [];
    const [shift, unchanged] = [start - leading.length, leading.length + trailing.length];
    return {
      oldStart: oldStart + shift,
      oldLines: oldLines + unchanged,
      newStart: newStart + shift,
      newLines: newLines + unchanged,
      lines: [...marked(" ", leading), ...lines, ...marked(" ", trailing)],
    };
  });
}

function compare(before: Lines, after: Lines, context: number): readonly StructuredPatchHunk[] {
  const join = (lines: Lines): string => lines.map((line) => `${line}\n`).join("");
  const patch = structuredPatch("", "", join(before), join(after), "", "", { context, maxEditLength });
  if (patch !== undefined) return patch.hunks;
  const lines = [...marked("-", before), ...marked("+", after)];
  return [{ oldStart: 1, oldLines: before.length, newStart: 1, newLines: after.length, lines }];
}

function marked(mark: string, lines: Lines): Lines {
  return lines.map((line) => mark + line);
}

/** Shortens each long line to an excerpt around the first difference between its old and new versions. */
function excerpts(lines: Lines): Lines {
  const partners = pairReplacedLines(lines);
  return lines.map((line, at) => {
    const text = line.slice(1);
    if (text.length <= shownMax) return line;
    const from = Math.max(0, commonLength(text, partners.get(at)?.slice(1) ?? "") - leadIn);
    const to = from + shownMax;
    // The cut may have split a surrogate pair.
    const part = text.slice(from, to).replace(/^[\udc00-\udfff]|[\ud800-\udbff]$/g, "");
    return `${line[0]}${from > 0 ? "…" : ""}${part}${to < text.length ? "…" : ""}`;
  });
}

/**
 * Maps the index of each removed line to its replacement, and the index of each replacement to the removed line. A block of changes is
 * skipped unless it removes as many lines as it adds.
 */
function pairReplacedLines(lines: Lines): ReadonlyMap<number, string | undefined> {
  const partners = new Map<number, string | undefined>();
  const marks = lines.map((line) => line[0]).join("");
  for (const { 1: removed = "", 2: added = "", index } of marks.matchAll(/(-+)(\+*)/g)) {
    const count = removed.length === added.length ? removed.length : 0;
    for (let at = index; at < index + count; at++) partners.set(at, lines[at + count]).set(at + count, lines[at]);
  }
  return partners;
}

function commonLength(one: ArrayLike<string>, other: ArrayLike<string>): number {
  let length = 0;
  while (length < one.length && one[length] === other[length]) length++;
  return length;
}
