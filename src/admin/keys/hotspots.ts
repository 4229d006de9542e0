/** Finds the prefixes and keys that explain a store's size and its changes, in one pass and in bounded memory. */
import { type KeyPart, keyPartAt } from "../../base/keys/key-parts.js";
import { addCounts, type Counts, noCounts, type Usage } from "./usage.js";

export interface Hotspot extends KeyPart, Counts {}

export interface Hotspots extends Pick<Usage, "measure"> {
  readonly total: Counts;
  /** The largest first, with their history. */
  readonly largest: readonly Hotspot[];
  readonly busiest: readonly Hotspot[];
}

interface Node extends Hotspot {
  /** The children that had a significant share of the total when they were complete. Later keys can only lower that share. */
  readonly below: Node[];
}

type Figure = "historyBytes" | "changes";

const shareMin = 0.05;
const depthMax = 8;
const reportedMax = 3;

export async function findHotspots({ measure, pages }: Usage): Promise<Hotspots> {
  const total = noCounts();
  const root: Node = { kind: "prefix", name: "", ...noCounts(), below: [] };
  /** The prefixes of the latest key, and that key. */
  const open = [root];
  const innermost = (): Node => open.at(-1) ?? root;
  const isSignificant = (node: Node, figure: Figure): boolean => node[figure] > shareMin * total[figure];
  const close = (): void => {
    const node = open.pop() ?? root;
    addCounts(innermost(), node);
    if (isSignificant(node, "historyBytes") || isSignificant(node, "changes")) innermost().below.push(node);
  };
  for await (const page of pages({ start: "", end: undefined })) {
    for (const counts of page) {
      while (innermost().kind === "key" || !counts.key.startsWith(innermost().name)) close();
      while (innermost().kind === "prefix" && open.length <= depthMax)
        open.push({ ...keyPartAt(counts.key, innermost().name.length, "/"), ...noCounts(), below: [] });
      addCounts(innermost(), counts);
      addCounts(total, counts);
    }
  }
  while (open.length > 1) close();

  /** Descends to one child that has most of a prefix, or to several if the prefix has most of the store and they have most of the prefix. */
  const explain = (node: Node, figure: Figure): readonly Node[] => {
    const below = node.below.filter((child) => isSignificant(child, figure));
    const shares = below.map((child) => child[figure] / node[figure]);
    const covered =
      node[figure] > total[figure] / 2 ? shares.reduce((sum, share) => sum + share, 0) : Math.max(...shares);
    return node === root || covered >= 2 / 3 ? below.flatMap((child) => explain(child, figure)) : [node];
  };
  const top = (figure: Figure): readonly Hotspot[] =>
    explain(root, figure)
      .toSorted((one, other) => other[figure] - one[figure])
      .slice(0, reportedMax);
  return { measure, total, largest: top("historyBytes"), busiest: top("changes") };
}
