/** The key tree component, with keyboard navigation. */
import type { JSX } from "preact";
import { useLayoutEffect, useMemo } from "preact/hooks";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import { ErrorMessage } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { Name } from "../controls/names.js";
import { List } from "../controls/virtual-list.js";
import { counted, number, size } from "../format.js";
import { branchesMax, type KeyTree, type Row } from "../key-tree.js";
import { type Gap, isSameEntry } from "../key-tree-level.js";
import type { Route } from "../route.js";

/** The current selection, and the two callbacks that change it. */
export interface NavigationProps {
  readonly route: Route;
  /** Selects a key or prefix, and stays in the list. */
  readonly onBrowse: (part: KeyPart, how?: "push" | "replace") => void;
  /** Selects a key or prefix, and opens its detail pane. */
  readonly onEnter: (part: KeyPart, by: "keyboard" | "pointer") => void;
}

interface TreeProps extends NavigationProps {
  readonly tree: KeyTree;
  readonly isHidden: boolean;
}

/** Renders the key tree. While the tree is hidden, it applies change events but does not expand or scroll to the selection. */
export function TreePanel(props: TreeProps): JSX.Element {
  const { tree, route, isHidden, onBrowse, onEnter } = props;
  const rows = useMemo(() => tree.rows(), [tree, tree.versions.rows]);
  const chosen = useMemo(
    () => (isHidden ? -1 : rows.findIndex(({ entry }) => isSameEntry(entry, route))),
    [rows, route, isHidden],
  );
  useLayoutEffect(() => {
    if (!isHidden) tree.reveal(route);
  }, [tree, route, isHidden]);
  const step = (at: number): void => {
    const row = branchNear(rows, at, at > chosen ? "down" : "up");
    if (row !== undefined) onBrowse(row.entry, "replace");
  };
  return (
    <>
      <AllKeysButton {...props} />
      <List
        items={rows}
        isSame={(one, other) => isSameEntry(one.entry, other.entry)}
        heightPx={28}
        chosen={chosen}
        role="tree"
        label="Key tree"
        line={(row, at, id) => <TreeLine key={at} {...props} id={id} row={row} isChosen={at === chosen} />}
        onStep={step}
        onKeyDown={(event) => handleKeyDown(event, { ...props, rows, chosen })}
      />
      {route.kind === "prefix" && route.name !== "" && (
        <button type="button" class="narrow" onClick={() => onEnter(route, "keyboard")}>
          List <Name text={route.name} /> <Icon name="right" />
        </button>
      )}
      <ErrorMessage text={tree.problem} />
    </>
  );
}

function AllKeysButton({ tree, route, onEnter }: TreeProps): JSX.Element {
  const level = tree.getLevel("");
  const enter = ({ detail }: MouseEvent): void =>
    onEnter({ kind: "prefix", name: "" }, detail === 0 ? "keyboard" : "pointer");
  return (
    <button type="button" class="all" aria-current={route.name === ""} onClick={enter}>
      <span>All keys</span>
      <span class="count">{level?.isRead === true ? counted(level.keys, "key") : ""}</span>
    </button>
  );
}

/** Returns the nearest selectable row, skipping the placeholders of unloaded branches. */
function branchNear(rows: readonly Row[], at: number, direction: "up" | "down"): BranchRow | undefined {
  const [above, below] = [rows.slice(0, at + 1).findLast(isBranch), rows.slice(at).find(isBranch)];
  return direction === "down" ? (below ?? above) : (above ?? below);
}

type BranchRow = Row & { readonly entry: KeyPart };

function isBranch(row: Row): row is BranchRow {
  return row.entry.kind !== "gap";
}

export function gapText({ isFinal }: Gap): string {
  return isFinal ? `More than ${number(branchesMax)} entries: use search to find the rest` : "Reading …";
}

interface LineProps extends TreeProps {
  readonly id: string;
  readonly row: Row;
  readonly isChosen: boolean;
}

function TreeLine({ id, row, isChosen, tree, onBrowse, onEnter }: LineProps): JSX.Element {
  const { entry, depth, above, position: posInSet, siblingCount, isOpen } = row;
  const common = { id, class: "line", role: "treeitem", "aria-level": depth + 1, style: { "--depth": depth } } as const;
  if (entry.kind === "gap")
    return (
      <div {...common} aria-disabled>
        <i class="name">{gapText(entry)}</i>
      </div>
    );
  const isPrefix = entry.kind === "prefix";
  const bytes = tree.getBytes(above, entry);
  const choose = (): void => {
    if (!isPrefix) return onEnter(entry, "pointer");
    tree.toggle(entry.name, isChosen ? !isOpen : true);
    onBrowse(entry);
  };
  const toggleExpanded = (event: MouseEvent): void => {
    if (!isPrefix) return;
    event.stopPropagation();
    tree.toggle(entry.name);
  };
  return (
    <div
      {...common}
      aria-posinset={posInSet}
      aria-setsize={siblingCount}
      aria-selected={isChosen}
      {...(isPrefix ? { "aria-expanded": isOpen } : {})}
      onClick={choose}
    >
      <span class="twist" onClick={toggleExpanded}>
        {isPrefix && <Icon name={isOpen ? "down" : "right"} />}
      </span>
      <Name text={entry.name.slice(above.length)} />
      {isPrefix && entry.keys > 0 && <Count keys={entry.keys} />}
      <span class="size">{bytes === undefined ? "" : size(bytes)}</span>
    </div>
  );
}

function Count({ keys }: { readonly keys: number }): JSX.Element {
  return (
    <span class="count">
      {number(keys)}
      <span class="unseen">{keys === 1 ? " key" : " keys"}</span>
    </span>
  );
}

interface KeyDownContext extends TreeProps {
  readonly rows: readonly Row[];
  readonly chosen: number;
}

/** Handles keyboard input specific to the tree: Right expands, Left collapses or moves to the parent, and Enter opens the selection. */
function handleKeyDown(event: KeyboardEvent, { tree, rows, chosen, onBrowse, onEnter }: KeyDownContext): void {
  const row = rows[chosen];
  if (row === undefined || !isBranch(row) || !["ArrowRight", "ArrowLeft", "Enter"].includes(event.key)) return;
  event.preventDefault();
  const { entry, depth, above, isOpen } = row;
  const next = rows[chosen + 1];
  if (event.key === "Enter") onEnter(entry, "keyboard");
  else if (entry.kind === "prefix" && isOpen === (event.key === "ArrowLeft")) tree.toggle(entry.name);
  else if (event.key === "ArrowLeft" && depth > 0) onBrowse({ kind: "prefix", name: above }, "replace");
  else if (event.key === "ArrowRight" && next !== undefined && next.depth > depth && isBranch(next))
    onBrowse(next.entry, "replace");
}
