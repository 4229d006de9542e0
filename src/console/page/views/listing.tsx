/** A sortable table of the direct children of a prefix, with sizes, value previews, last changes, TTLs and multiple selection. */
import type { JSX } from "preact";
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import type { Branch, Preview } from "../../messages.js";
import { ErrorMessage } from "../controls/dialog.js";
import { GzipBadge } from "../controls/gzip-badge.js";
import { Icon } from "../controls/icon.js";
import { LastChange } from "../controls/last-change.js";
import { Name } from "../controls/names.js";
import { notify } from "../controls/notices.js";
import { List } from "../controls/virtual-list.js";
import { counted, duration, number, printable, size } from "../format.js";
import type { KeyTree } from "../key-tree.js";
import { type Entry, isSameEntry } from "../key-tree-level.js";
import { usePreviews, useTtls } from "../previews.js";
import { navigate, partRoute, routeHash } from "../route.js";
import { MaskedText } from "../secrets.js";
import { gapText } from "./tree.js";

/** Maximum number of selected rows. To act on more keys, the user can use the menu of the whole prefix. */
const selectedMax = 1_000;

/** The selected direct children of one prefix, keyed by name. */
export type Selection = ReadonlyMap<string, KeyPart>;

interface ListingProps {
  readonly prefix: string;
  readonly tree: KeyTree;
  readonly selection: Selection;
  readonly onSelect: (selection: Selection) => void;
}

type Order = "Name" | "Size";

function useEntries({ prefix, tree }: ListingProps, order: Order): readonly Entry[] {
  useLayoutEffect(() => tree.list(prefix, order === "Size"), [tree, prefix, order]);
  const { rows, sizes } = tree.versions;
  return useMemo(() => {
    const entries = tree.getLevel(prefix)?.entries() ?? [];
    if (order === "Name") return entries;
    const sized = entries.map((entry) => ({ entry, bytes: tree.getBytes(prefix, entry) ?? -1 }));
    return sized.toSorted((one, other) => other.bytes - one.bytes).map(({ entry }) => entry);
  }, [tree, prefix, order, rows, order === "Size" && sizes]);
}

/** Returns a copy of the selection with `entries` added or removed. */
function updateSelection(selection: Selection, entries: readonly Entry[], isOn: boolean): Selection {
  const next = new Map(selection);
  for (const { kind, name } of entries) {
    if (!isOn) next.delete(name);
    else if (next.size === selectedMax && !next.has(name)) {
      notify({
        text: `You can select at most ${number(selectedMax)} items. Use the prefix's menu to act on all of its keys.`,
      });
      break;
    } else if (kind !== "gap") next.set(name, { kind, name });
  }
  return next;
}

/** Tracks the row that has the keyboard cursor. Space selects that row, Enter opens it, and Escape clears the selection. */
function useCursor(entries: readonly Entry[], { selection, onSelect }: ListingProps) {
  const [cursor, setCursor] = useState<Entry>();
  const chosen = useMemo(
    () => (cursor ? entries.findIndex((entry) => isSameEntry(entry, cursor)) : -1),
    [entries, cursor],
  );
  const step = (at: number): void => setCursor(entries[at]);
  /** Toggles a row. With Shift, gives the same state to all rows from the cursor to that row. */
  const toggle = (at: number, { shiftKey }: MouseEvent | KeyboardEvent): void => {
    const from = shiftKey && chosen !== -1 ? chosen : at;
    const span = entries.slice(Math.min(from, at), Math.max(from, at) + 1);
    onSelect(updateSelection(selection, span, !selection.has(entries[at]?.name ?? "")));
    step(at);
  };
  const act = (event: KeyboardEvent): void => {
    const entry = entries[chosen];
    if (event.key === "Escape") onSelect(new Map());
    if (entry === undefined || entry.kind === "gap" || (event.key !== " " && event.key !== "Enter")) return;
    event.preventDefault();
    if (event.key === " ") toggle(chosen, event);
    else navigate(partRoute(entry));
  };
  return { chosen, step, toggle, act };
}

export function Listing(props: ListingProps): JSX.Element {
  const { prefix, tree } = props;
  const [order, setOrder] = useState<Order>("Name");
  const entries = useEntries(props, order);
  const { chosen, step, toggle, act } = useCursor(entries, props);
  const { getPreview, setVisible, problem } = usePreviews();
  const [seen, setSeen] = useState<readonly string[]>([]);
  const ttls = useTtls(seen.map(getPreview));
  const onSeen = (rows: readonly Entry[]): void => {
    const keys = rows.flatMap(({ kind, name }) => (kind === "key" ? [name] : []));
    setVisible(keys);
    setSeen(keys);
  };
  const level = tree.getLevel(prefix);
  if (level?.isRead === true && entries.length === 0)
    return <p class="empty">There are no keys{prefix === "" ? "" : " under this prefix"}.</p>;
  const line = (entry: Entry, at: number, id: string): JSX.Element => (
    <Line
      key={at}
      {...props}
      {...{ id, at, entry, ttls }}
      preview={entry.kind === "key" ? getPreview(entry.name) : undefined}
      isChosen={at === chosen}
      onToggle={toggle}
    />
  );
  const head = (
    <TableHeader {...props} {...{ entries, order }} isMeasuring={level?.measuring !== "done"} onOrder={setOrder} />
  );
  return (
    <div class="card listing">
      <List
        items={entries}
        isSame={isSameEntry}
        heightPx={34}
        role="grid"
        label="Keys and prefixes"
        {...{ chosen, head, order, line }}
        onStep={step}
        onKeyDown={act}
        onSeen={onSeen}
      />
      <ErrorMessage text={problem} />
    </div>
  );
}

interface TableHeaderProps extends ListingProps {
  readonly entries: readonly Entry[];
  readonly order: Order;
  readonly isMeasuring: boolean;
  readonly onOrder: (order: Order) => void;
}

function TableHeader({ entries, order, isMeasuring, selection, onSelect, onOrder }: TableHeaderProps): JSX.Element {
  const column = (name: Order, direction: "ascending" | "descending"): JSX.Element => (
    <span role="columnheader" class={name === "Size" ? "size" : ""} aria-sort={order === name ? direction : "none"}>
      <button type="button" title={`Sort by ${name.toLowerCase()}`} onClick={() => onOrder(name)}>
        {name}
        {order === name && <Icon name="down" />}
      </button>
    </span>
  );
  const isAny = selection.size > 0;
  return (
    <div class="line head" role="row" aria-rowindex={1}>
      <span role="gridcell">
        <input
          type="checkbox"
          aria-label="Select all"
          checked={isAny}
          indeterminate={isAny && selection.size < entries.length}
          onChange={() => onSelect(isAny ? new Map() : updateSelection(selection, entries, true))}
        />
      </span>
      {column("Name", "ascending")}
      {column("Size", "descending")}
      <span role="columnheader">
        {order === "Size" && isMeasuring ? "Value (sizes are being measured …)" : "Value"}
      </span>
      <span role="columnheader" class="extra">
        Last change
      </span>
      <span role="columnheader" class="extra size">
        TTL
      </span>
    </div>
  );
}

interface LineProps extends ListingProps {
  readonly id: string;
  readonly at: number;
  readonly entry: Entry;
  readonly preview: Preview | undefined;
  readonly ttls: Readonly<Record<string, number>>;
  readonly isChosen: boolean;
  readonly onToggle: (at: number, event: MouseEvent) => void;
}

function Line({ id, at, entry, preview, ttls, isChosen, prefix, tree, selection, onToggle }: LineProps): JSX.Element {
  const common = { id, role: "row", "aria-rowindex": at + 2, class: isChosen ? "line cursor" : "line" } as const;
  if (entry.kind === "gap")
    return (
      <div {...common}>
        <span />
        <i role="gridcell" class="name">
          {gapText(entry)}
        </i>
      </div>
    );
  const [name, isSelected] = [entry.name.slice(prefix.length), selection.has(entry.name)];
  const bytes = tree.getBytes(prefix, entry) ?? preview?.bytes;
  const ttl = ttls[preview?.lease ?? ""];
  return (
    <div {...common} aria-selected={isSelected}>
      <span role="gridcell" class="mark" onClick={(event) => onToggle(at, event)}>
        <input type="checkbox" tabIndex={-1} aria-label={`Select ${printable(name)}`} checked={isSelected} />
      </span>
      <span role="gridcell">
        <a href={routeHash(partRoute(entry))} tabIndex={-1}>
          <Icon name={entry.kind} />
          <Name text={name} />
        </a>
      </span>
      <span role="gridcell" class="size">
        {bytes === undefined ? "" : size(bytes)}
      </span>
      <span role="gridcell" class={entry.kind === "key" ? "start" : "count"}>
        <GzipBadge isGzip={preview?.isGzip} />
        {valueCell(entry, preview)}
      </span>
      <span role="gridcell" class="extra">
        <LastChange preview={preview} />
      </span>
      <span role="gridcell" class="extra size" title={preview?.lease && `Lease ${preview.lease}`}>
        {ttl === undefined ? preview?.lease && "leased" : duration(ttl)}
      </span>
    </div>
  );
}

function valueCell({ kind, name, keys }: Branch, preview: Preview | undefined): JSX.Element | string {
  if (kind === "prefix") return keys === 0 ? "" : counted(keys, "key");
  if (preview?.value === "") return <i>empty</i>;
  return (
    <MaskedText name={name} isSecret={preview?.isSecret} isInControl>
      {printable(preview?.value ?? "")}
    </MaskedText>
  );
}
