/** A button with a dropdown menu. */
import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Icon } from "./icon.js";

export interface Item {
  readonly label: string;
  readonly act: () => void;
  readonly isDangerous?: boolean;
  /** Set for items that act as radio buttons. */
  readonly isChecked?: boolean;
}

interface MenuProps {
  readonly label: string;
  readonly variant: "sign" | "switch" | "words";
  readonly items: readonly Item[];
  readonly children: ComponentChildren;
}

export function Menu({ label, variant, items, children }: MenuProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const opener = useRef<HTMLButtonElement>(null);
  const close = (): void => {
    opener.current?.focus();
    setOpen(false);
  };
  const leave = ({ currentTarget, relatedTarget }: FocusEvent): void => {
    if (!(currentTarget as Element).contains(relatedTarget as Node | null)) setOpen(false);
  };
  return (
    // Keep the focus in place on mouse down. Some browsers do not focus a clicked button, and losing the focus would close the menu before
    // the click completes.
    <div class={`menu ${variant}`} onFocusOut={leave} onMouseDown={(event) => isOpen && event.preventDefault()}>
      <button
        type="button"
        ref={opener}
        aria-label={label}
        aria-haspopup="menu"
        aria-expanded={isOpen}
        onClick={() => (isOpen ? close() : setOpen(true))}
      >
        {children}
      </button>
      {isOpen && <Items label={label} items={items} onClose={close} />}
    </div>
  );
}

function Items({
  label,
  items,
  onClose,
}: Pick<MenuProps, "label" | "items"> & { readonly onClose: () => void }): JSX.Element {
  const list = useRef<HTMLDivElement>(null);
  const buttons = (): HTMLElement[] => [...(list.current?.querySelectorAll("button") ?? [])];
  useLayoutEffect(() => buttons()[0]?.focus(), []);
  const handleKeyDown = (event: KeyboardEvent): void => {
    const at = buttons().indexOf(event.target as HTMLElement);
    const next = { ArrowDown: (at + 1) % items.length, ArrowUp: at - 1, Home: 0, End: -1 }[event.key];
    if (next === undefined && event.key !== "Escape") return;
    event.preventDefault();
    if (next === undefined) onClose();
    else buttons().at(next)?.focus();
  };
  return (
    <div role="menu" aria-label={label} ref={list} onKeyDown={handleKeyDown}>
      {items.map(({ label: words, act, isDangerous, isChecked }) => (
        <button
          type="button"
          key={words}
          tabIndex={-1}
          class={isDangerous === true ? "danger" : ""}
          {...(isChecked === undefined ? { role: "menuitem" } : { role: "menuitemradio", "aria-checked": isChecked })}
          onClick={() => {
            onClose();
            act();
          }}
        >
          {words}
          {isChecked === true && <Icon name="check" />}
        </button>
      ))}
    </div>
  );
}
