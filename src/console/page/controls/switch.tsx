/** A segmented control that switches between a few display modes. */
import type { JSX } from "preact";

interface SwitchProps<T extends string> {
  readonly label: string;
  readonly modes: readonly T[];
  readonly mode: T;
  readonly onMode: (mode: T) => void;
}

export function Switch<T extends string>({ label, modes, mode, onMode }: SwitchProps<T>): JSX.Element {
  return (
    <span class="ways" role="group" aria-label={label}>
      {modes.map((one) => (
        <button type="button" key={one} aria-pressed={one === mode} onClick={() => onMode(one)}>
          {one}
        </button>
      ))}
    </span>
  );
}
