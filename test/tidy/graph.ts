/** Finds import cycles among the files of src/. */
import { posix } from "node:path";
import { type HouseFile, readSource, type Source } from "./source.js";

interface Edge {
  readonly to: string;
  readonly kind: "runtime" | "types" | "late";
}

// `import … from "x"`, `export … from "x"`; then `import("x")` and a worker's `new URL("x", …)`.
const naming = /(?:^|\n)\s*(?:import|export)\s+(type\s+)?([^;"]*?)\s*from\s*"([^"]+)"/g;
const loading = /\b(?:import\s*\(|new\s+URL\s*\()\s*"([^"]+)"/g;

function edgesOf({ path, withoutComments }: Source): Edge[] {
  const resolve = (specifier: string): string =>
    posix.normalize(posix.join(posix.dirname(path), specifier)).replace(/\.js$/, ".ts");
  const named = [...withoutComments.matchAll(naming)].map(([, type, names = "", specifier = ""]): Edge => {
    const all = names
      .replace(/[{}]/g, "")
      .split(",")
      .filter((name) => name.trim() !== "");
    const isType = type !== undefined || (names.startsWith("{") && all.every((name) => /^\s*type\s/.test(name)));
    return { to: resolve(specifier), kind: isType ? "types" : "runtime" };
  });
  return [
    ...named,
    ...[...withoutComments.matchAll(loading)].map(([, to = ""]): Edge => ({ to: resolve(to), kind: "late" })),
  ];
}

/** Circles of imports that the running program follows, each as the files on it. */
export function circles(files: readonly HouseFile[]): string[] {
  const edges = new Map(files.map((file) => [file.path, edgesOf(readSource(file))]));
  const done = new Set<string>();
  const found: string[] = [];
  const visit = (path: string, way: readonly string[]): void => {
    const at = way.indexOf(path);
    if (at >= 0) return void found.push([...way.slice(at), path].join(" -> "));
    if (done.has(path)) return;
    for (const { to, kind } of edges.get(path) ?? []) if (kind === "runtime") visit(to, [...way, path]);
    done.add(path);
  };
  for (const path of edges.keys()) visit(path, []);
  return found;
}

/**
 * Files that import each other in a circle, if types and what is loaded late count, too: none of them can be understood, or moved, without
 * the others. Each group as its files, in their order.
 */
export function knots(files: readonly HouseFile[]): string[][] {
  const known = new Set(files.map(({ path }) => path));
  const found = (path: string): string => (known.has(path) ? path : `${path}x`);
  const edges = new Map(files.map((file) => [file.path, edgesOf(readSource(file)).map(({ to }) => found(to))]));
  const groups: string[][] = [];
  const [order, lowest] = [new Map<string, number>(), new Map<string, number>()];
  const open: string[] = [];
  // Tarjan's algorithm: a file from which no earlier open one can be reached closes its group.
  const visit = (path: string): number => {
    const number = order.size;
    order.set(path, number);
    open.push(path);
    let low = number;
    for (const to of edges.get(path) ?? []) {
      if (!order.has(to)) low = Math.min(low, visit(to));
      else if (open.includes(to)) low = Math.min(low, lowest.get(to) ?? order.get(to) ?? number);
    }
    lowest.set(path, low);
    if (low === number) {
      const group = open.splice(open.indexOf(path));
      if (group.length > 1) groups.push(group.toSorted());
    }
    return low;
  };
  for (const path of edges.keys()) if (!order.has(path)) visit(path);
  return groups.toSorted(([one = ""], [other = ""]) => (one < other ? -1 : 1));
}
