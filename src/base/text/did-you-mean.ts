/** "Did you mean" suggestions for mistyped words. */

/** Returns the names that are within two edits of `typed` or start with it, as etcdctl does to suggest commands. */
export function suggestions(typed: string, known: readonly string[]): readonly string[] {
  const lower = typed.toLowerCase();
  return known
    .filter((name) => editDistance(lower, name.toLowerCase()) <= 2 || name.toLowerCase().startsWith(lower))
    .toSorted();
}

/** Sorts names by their edit distance from `typed`. */
export function closestFirst(typed: string, names: readonly string[]): readonly string[] {
  const distance = (name: string): number => editDistance(typed.toLowerCase(), name.toLowerCase());
  return names.toSorted((left, right) => distance(left) - distance(right));
}

/**
 * Returns the known word closest to `typed`, if the difference is small enough to be a typo. Otherwise returns the known word that starts
 * with `typed`, if there is exactly one. Otherwise returns undefined.
 */
export function closestMatch(typed: string, known: readonly string[]): string | undefined {
  const lower = typed.toLowerCase();
  const candidates = known.map((word) => ({ word, edits: editDistance(lower, word.toLowerCase()) }));
  // If more than half of a short word differs, it is a different word and not a typo.
  const typos = candidates.filter(({ word, edits }) => edits <= 2 && edits <= Math.max(lower.length, word.length) / 2);
  const [best] = typos.toSorted((left, right) => left.edits - right.edits);
  if (best !== undefined) return best.word;
  const prefixMatches = known.filter((word) => lower !== "" && word.toLowerCase().startsWith(lower));
  return prefixMatches.length === 1 ? prefixMatches[0] : undefined;
}

/**
 * Returns the number of insertions, deletions and substitutions between two words. Swapping adjacent letters counts as `swapCost` edits.
 * With the default, the result is the Levenshtein distance, which etcdctl uses.
 */
export function editDistance(from: string, to: string, swapCost = 2): number {
  const letters = Array.from(from);
  let rowBefore: number[] = [];
  let row = Array.from({ length: to.length + 1 }, (_, index) => index);
  for (const [i, letter] of letters.entries()) {
    const next = [i + 1];
    for (let j = 0; j < to.length; j++) {
      const replaced = (row[j] ?? 0) + (letter === to[j] ? 0 : 1);
      const swapped = letter === to[j - 1] && letters[i - 1] === to[j] ? (rowBefore[j - 1] ?? 0) + swapCost : replaced;
      next.push(Math.min(replaced, swapped, (row[j + 1] ?? 0) + 1, (next[j] ?? 0) + 1));
    }
    [rowBefore, row] = [row, next];
  }
  return row.at(-1) ?? 0;
}
