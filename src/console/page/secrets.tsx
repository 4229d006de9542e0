/** Masks values that look like secrets. A click reveals the values of one key, until the user hides them or navigates elsewhere. */
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Icon } from "./controls/icon.js";
import { Channel, useChannel } from "./hooks.js";

const revealed = new Set<string>();
const revealedChanged = new Channel<void>();

export function setRevealed(name: string, isRevealed: boolean): void {
  if (isRevealed) revealed.add(name);
  else revealed.delete(name);
  revealedChanged.emit();
}

addEventListener("popstate", () => {
  revealed.clear();
  revealedChanged.emit();
});

interface MaskProps {
  /** The key that the value belongs to. */
  readonly name: string;
  readonly isSecret: boolean | undefined;
  readonly children: ComponentChildren;
}

export function useIsMasked({ name, isSecret }: Omit<MaskProps, "children">): boolean {
  const [, rerender] = useState({});
  useChannel(revealedChanged, () => isSecret === true && rerender({}));
  return isSecret === true && !revealed.has(name);
}

const dots = "••••••••";
const hint = "This value looks like a secret. Click to show it.";

/**
 * Masks a value within a line. Set `isInControl` inside a button or in a row of a virtual list, which must not contain another tab stop.
 * Keyboard users open that row, and reveal the value there.
 */
export function MaskedText(props: MaskProps & { readonly isInControl?: boolean }): JSX.Element {
  if (!useIsMasked(props)) return <>{props.children}</>;
  const reveal = (event: MouseEvent): void => {
    event.stopPropagation();
    setRevealed(props.name, true);
  };
  return props.isInControl === true ? (
    <span class="mask" role="img" aria-label="hidden value" title={hint} onClick={reveal}>
      {dots}
    </span>
  ) : (
    <button type="button" class="mask" aria-label="Show the hidden value" title={hint} onClick={reveal}>
      {dots}
    </button>
  );
}

/** Masks a whole value or diff. */
export function MaskedBlock(props: MaskProps): JSX.Element {
  if (!useIsMasked(props)) return <>{props.children}</>;
  return (
    <button type="button" class="masked" onClick={() => setRevealed(props.name, true)}>
      <Icon name="eye" /> {hint}
    </button>
  );
}
