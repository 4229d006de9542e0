/** Finds import cycles. */
import type { Import, Source } from "./source.js";

/** Cycles among `sources` that consist of imports of the given kinds, each as `a -> b -> a`. */
export function findCycles(sources: readonly Source[], kinds: readonly Import["kind"][]): string[] {
  const imports = new Map(sources.map((source) => [source.path, source.imports]));
  const done = new Set<string>();
  const cycles = new Set<string>();
  const visit = (path: string, stack: readonly string[]): void => {
    if (stack.includes(path)) return void cycles.add([...stack.slice(stack.indexOf(path)), path].join(" -> "));
    if (done.has(path)) return;
    for (const { target, kind } of imports.get(path) ?? []) {
      if (target === undefined || !kinds.includes(kind)) continue;
      // A `.js` specifier refers to either a `.ts` or a `.tsx` file.
      visit(imports.has(target) ? target : `${target}x`, [...stack, path]);
    }
    done.add(path);
  };
  for (const path of imports.keys()) visit(path, []);
  return [...cycles];
}
