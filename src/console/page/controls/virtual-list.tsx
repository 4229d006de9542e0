/** A virtualized list, which renders only the visible rows. Adding or removing rows above the viewport does not shift the visible ones. */
import type { JSX, RefObject } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";

/** Extra rows rendered beyond each edge, so that scrolling shows no gap. */
const overscanRows = 12;
/** Debounce delay for `onSeen`, so that rows that scroll past quickly are not reported. */
const debounceMs = 40;

interface ListProps<T> {
  readonly items: readonly T[];
  /** Whether two items represent the same thing, even if one of them has older data. */
  readonly isSame: (one: T, other: T) => boolean;
  /** Height of each row and of the header. */
  readonly heightPx: number;
  /** Index of the selected row, which is scrolled into view. -1 for none. */
  readonly chosen: number;
  readonly role: "tree" | "listbox" | "grid";
  readonly label: string;
  /** Sticky header row of a grid. */
  readonly head?: JSX.Element;
  /** When this value changes, the list scrolls to the top. */
  readonly order?: string;
  readonly line: (item: T, at: number, id: string) => JSX.Element;
  /** Called with the new row index for the Up, Down, Page Up, Page Down, Home and End keys. */
  readonly onStep: (at: number) => void;
  /** Called for all other keys. */
  readonly onKeyDown?: (event: KeyboardEvent) => void;
  readonly onSeen?: (items: readonly T[]) => void;
}

export function List<T>(props: ListProps<T>): JSX.Element {
  const { items, heightPx, chosen, role, label, head, line, onSeen } = props;
  const box = useRef<HTMLDivElement>(null);
  const id = useId();
  const { viewport, updateViewport } = useViewport(box);
  const pointer = useScrollAnchoring(box, props, updateViewport);
  const first = Math.max(0, Math.floor(viewport.top / heightPx) - overscanRows);
  const last = Math.min(items.length, Math.ceil((viewport.top + viewport.height) / heightPx) + overscanRows);
  const shown = items.slice(first, last);
  useEffect(() => {
    const timer = setTimeout(() => onSeen?.(shown), first === 0 ? 0 : debounceMs);
    return () => clearTimeout(timer);
  }, [items, first, last]);
  const roles = {
    role,
    ...(chosen >= first && chosen < last ? { "aria-activedescendant": `${id}-${chosen}` } : {}),
    ...(role === "grid" ? { "aria-rowcount": items.length + 1, "aria-multiselectable": true } : {}),
  };
  return (
    <div
      class="list"
      ref={box}
      {...roles}
      {...pointer}
      aria-label={label}
      tabIndex={0}
      style={{ "--line": `${heightPx}px` }}
      onScroll={updateViewport}
      onKeyDown={(event) => handleKeyDown(event, props, viewport)}
    >
      {head}
      <div class="whole" style={{ height: `${items.length * heightPx}px` }}>
        <div role="presentation" style={{ transform: `translateY(${first * heightPx}px)` }}>
          {shown.map((item, at) => line(item, first + at, `${id}-${first + at}`))}
        </div>
      </div>
    </div>
  );
}

function handleKeyDown<T>(
  event: KeyboardEvent,
  { items, heightPx, chosen, onStep, onKeyDown }: ListProps<T>,
  viewport: Viewport,
): void {
  if (event.target !== event.currentTarget) return;
  const page = Math.floor(viewport.height / heightPx) - 1;
  const next = {
    ArrowDown: chosen + 1,
    ArrowUp: chosen - 1,
    PageDown: chosen + page,
    PageUp: chosen - page,
    Home: 0,
    End: items.length - 1,
  }[event.key];
  if (next === undefined) return onKeyDown?.(event);
  event.preventDefault();
  if (items.length > 0) onStep(Math.min(Math.max(next, 0), items.length - 1));
}

type Box = RefObject<HTMLDivElement | null>;

/** The visible area, in pixels. */
interface Viewport {
  readonly top: number;
  readonly height: number;
}

function useViewport(box: Box): { readonly viewport: Viewport; readonly updateViewport: () => void } {
  const [viewport, setViewport] = useState({ top: 0, height: 800 });
  const updateViewport = (): void => {
    const { scrollTop: top = 0, clientHeight: height = 800 } = box.current ?? {};
    setViewport((before) => (before.top === top && before.height === height ? before : { top, height }));
  };
  useLayoutEffect(() => {
    const observer = new ResizeObserver(updateViewport);
    if (box.current !== null) observer.observe(box.current);
    return () => observer.disconnect();
  }, []);
  return { viewport, updateViewport };
}

/**
 * Adjusts the scroll position so that the visible rows stay in place when other rows are added or removed. Also scrolls a newly selected
 * row into view.
 */
function useScrollAnchoring<T>(
  box: Box,
  now: ListProps<T>,
  updateViewport: () => void,
): Record<"onPointerMove" | "onPointerLeave", (event: PointerEvent) => void> {
  const before = useRef({ ...now, chosen: -1 });
  const pointerY = useRef<number>(undefined);
  /** Adds space below the last row. Without that space, a short list could not be scrolled to keep a row in place. */
  const setMinHeight = (px: number): void =>
    box.current?.querySelector<HTMLElement>(".whole")?.style.setProperty("min-height", `${px}px`);
  useLayoutEffect(() => {
    const { current: element } = box;
    // A hidden element cannot be scrolled. Its scroll position is updated when it becomes visible again.
    if (element === null || element.clientHeight === 0) return;
    const headPx = now.head === undefined ? 0 : now.heightPx;
    const viewport = { top: element.scrollTop, height: element.clientHeight - headPx };
    const pointer = pointerY.current === undefined || pointerY.current < headPx ? undefined : pointerY.current - headPx;
    const top = nextTop({ before: before.current, now }, viewport, pointer);
    before.current = now;
    if (top === viewport.top) return;
    setMinHeight(pointer === undefined ? 0 : top + viewport.height);
    element.scrollTop = top;
    updateViewport();
  });
  return {
    onPointerMove: ({ pointerType, clientY }) => {
      if (pointerType === "mouse") pointerY.current = clientY - (box.current?.getBoundingClientRect().top ?? 0);
    },
    onPointerLeave: () => {
      pointerY.current = undefined;
      setMinHeight(0);
    },
  };
}

function nextTop<T>(
  { before, now }: Record<"before" | "now", ListProps<T>>,
  viewport: Viewport,
  pointerY: number | undefined,
): number {
  const { items, heightPx, chosen, isSame } = now;
  const isVisible = (at: number): boolean =>
    at * heightPx >= viewport.top && (at + 1) * heightPx <= viewport.top + viewport.height;
  const [was, is] = [before.items[before.chosen], items[chosen]];
  if (before.order !== now.order) return 0;
  if (is !== undefined && (was === undefined || !isSame(was, is)))
    return isVisible(chosen) ? viewport.top : scrollTopForRow(chosen * heightPx, heightPx, viewport);
  if (before.items === items) return viewport.top;
  const pointed = pointerY === undefined ? Infinity : Math.floor((viewport.top + pointerY) / heightPx);
  const isPointed = pointed < before.items.length;
  const keepsChosen = was !== undefined && isVisible(before.chosen);
  // A list that is scrolled to the top stays at the top, so that new rows are visible. This does not apply if the mouse is over a row, or
  // if the selected row would be pushed out of view.
  if (!isPointed && viewport.top === 0 && (!keepsChosen || isVisible(chosen))) return 0;
  const anchor = isPointed ? pointed : keepsChosen ? before.chosen : Math.floor(viewport.top / heightPx);
  const old = before.items[anchor];
  const found = old === undefined ? -1 : items.findIndex((item) => isSame(item, old));
  return found === -1 ? viewport.top : Math.max(0, viewport.top + (found - anchor) * heightPx);
}

/**
 * Returns the scroll position that brings a row into view. A nearby row ends up at the nearest edge of the viewport. A distant row ends up
 * a third of the way down the viewport.
 */
function scrollTopForRow(linePx: number, heightPx: number, { top, height }: Viewport): number {
  if (linePx < top - height || linePx > top + 2 * height) return Math.max(0, Math.round(linePx - height / 3));
  return linePx < top ? linePx : linePx + heightPx - height;
}
