/** Renders key names: as text with invisible characters escaped, as links, and as a breadcrumb heading. */
import type { JSX } from "preact";
import { type Part, partOf } from "../../../base/key-parts.js";
import { useAbout } from "../hooks.js";
import { addressOf, keyPlace, partPlace } from "../place.js";
import { nameText } from "../words.js";

export function useNameText(): (name: string) => string {
  const { separator } = useAbout();
  return (name) => nameText(name, separator);
}

/** Placeholder for a key whose name equals the prefix of its level. */
export const emptyName = "(empty name)";

export function Name({ text }: { readonly text: string }): JSX.Element {
  const shown = useNameText()(text);
  return text === "" ? (
    <i class="name">{emptyName}</i>
  ) : (
    <span class="name" title={shown}>
      {shown}
    </span>
  );
}

export function KeyLink({ name }: { readonly name: string }): JSX.Element {
  return (
    <a class="key" href={addressOf(keyPlace(name))}>
      {useNameText()(name)}
    </a>
  );
}

/** Returns the ancestor prefixes of a key or prefix, from the top down, followed by the key or prefix itself. */
export function wayTo({ kind, name }: Part, separator: string): readonly Part[] {
  if (name === "") return [];
  const way: Part[] = [];
  for (let above = ""; ; ) {
    const part = partOf(name, above.length, separator);
    way.push(part);
    if (part.kind === "key" || (kind === "prefix" && part.name === name)) break;
    above = part.name;
  }
  return way;
}

export function Trail({ part }: { readonly part: Part }): JSX.Element {
  const way = wayTo(part, useAbout().separator);
  const shown = useNameText();
  if (way.length === 0) return <h1>All keys</h1>;
  const ownOf = (at: number): string => way[at]?.name.slice(way[at - 1]?.name.length ?? 0) ?? "";
  const own = ownOf(way.length - 1);
  return (
    <h1 class="trail">
      {way.slice(0, -1).map((level, at) => (
        <a key={level.name} href={addressOf(partPlace(level))}>
          {shown(ownOf(at))}
        </a>
      ))}
      {own === "" ? <i>{emptyName}</i> : <b>{shown(own)}</b>}
    </h1>
  );
}
