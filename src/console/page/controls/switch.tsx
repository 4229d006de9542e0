/** A segmented control that switches between a few display modes. */
import type { JSX } from "preact";

interface SwitchProps<T extends string> {
  readonly label: string;
  readonly ways: readonly T[];
  readonly way: T;
  readonly onWay: (way: T) => void;
}

export function Switch<T extends string>({ label, ways, way, onWay }: SwitchProps<T>): JSX.Element {
  return (
    <span class="ways" role="group" aria-label={label}>
      {ways.map((one) => (
        <button type="button" key={one} aria-pressed={one === way} onClick={() => onWay(one)}>
          {one}
        </button>
      ))}
    </span>
  );
}
