/** A list of any length: only the lines are there that can be seen. */
import type { JSX, RefObject } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

export const lineHeight = 28;
/** Lines beyond both edges, so that scrolling shows no gap. */
const spare = 12;

interface ListProps {
  readonly count: number;
  /** The line that is kept in sight; -1 for none. */
  readonly chosen: number;
  readonly role: "tree" | "listbox";
  readonly label: string;
  readonly line: (at: number, id: string) => JSX.Element;
  /** Up and down, a page of them, and both ends lead to another line. */
  readonly onStep: (at: number) => void;
  /** All other keys. */
  readonly onKeyDown?: (event: KeyboardEvent) => void;
}

export function List({ count, chosen, role, label, line, onStep, onKeyDown }: ListProps): JSX.Element {
  const box = useRef<HTMLDivElement>(null);
  const { seen, look } = useSeen(box);
  useLayoutEffect(() => {
    const { current } = box;
    if (current === null || chosen === -1) return;
    const top = chosen * lineHeight;
    if (top < current.scrollTop) current.scrollTop = top;
    const below = top + lineHeight - current.clientHeight;
    if (below > current.scrollTop) current.scrollTop = below;
  }, [chosen]);
  const steer = (event: KeyboardEvent): void => {
    const next = target(event.key, { chosen, count, page: Math.floor(seen.height / lineHeight) - 1 });
    if (next === undefined) return onKeyDown?.(event);
    event.preventDefault();
    if (count > 0) onStep(Math.min(Math.max(next, 0), count - 1));
  };
  const first = Math.max(0, Math.floor(seen.top / lineHeight) - spare);
  const last = Math.min(count, Math.ceil((seen.top + seen.height) / lineHeight) + spare);
  const lines = Array.from({ length: Math.max(0, last - first) }, (_, index) => first + index);
  const isShown = chosen >= first && chosen < last;
  return (
    <div
      class="list"
      ref={box}
      role={role}
      aria-label={label}
      tabIndex={0}
      {...(isShown ? { "aria-activedescendant": `${role}-${chosen}` } : {})}
      onScroll={look}
      onKeyDown={steer}
    >
      <div class="whole" style={{ height: `${count * lineHeight}px` }}>
        <div role="presentation" style={{ transform: `translateY(${first * lineHeight}px)` }}>
          {lines.map((at) => line(at, `${role}-${at}`))}
        </div>
      </div>
    </div>
  );
}

interface Seen {
  /** What is in sight, in pixels. */
  readonly seen: { readonly top: number; readonly height: number };
  readonly look: () => void;
}

function useSeen(box: RefObject<HTMLDivElement | null>): Seen {
  const [seen, setSeen] = useState({ top: 0, height: 800 });
  const look = (): void => {
    const { scrollTop: top = 0, clientHeight: height = 800 } = box.current ?? {};
    setSeen((before) => (before.top === top && before.height === height ? before : { top, height }));
  };
  useLayoutEffect(() => {
    const observer = new ResizeObserver(look);
    if (box.current !== null) observer.observe(box.current);
    return () => observer.disconnect();
  }, []);
  return { seen, look };
}

/** Where a key leads, perhaps beyond an end; undefined for one that is not for lists. */
function target(key: string, { chosen, count, page }: Record<"chosen" | "count" | "page", number>): number | undefined {
  switch (key) {
    case "ArrowDown":
      return chosen + 1;
    case "ArrowUp":
      return chosen - 1;
    case "PageDown":
      return chosen + page;
    case "PageUp":
      return chosen - page;
    case "Home":
      return 0;
    case "End":
      return count - 1;
  }
  return undefined;
}
