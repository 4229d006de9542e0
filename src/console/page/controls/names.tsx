/** Renders key names: as text with invisible characters escaped, as links, and as a breadcrumb heading. */
import type { JSX } from "preact";
import { type KeyPart, keyPartAt } from "../../../base/keys/key-parts.js";
import { nameText } from "../format.js";
import { useAbout } from "../hooks.js";
import { keyRoute, partRoute, routeHash } from "../route.js";

export function useNameText(): (name: string) => string {
  const { separator } = useAbout();
  return (name) => nameText(name, separator);
}

/** Placeholder for a key whose name equals its parent prefix, such as the key `a/` listed under `a/`. */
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
    <a class="key" href={routeHash(keyRoute(name))}>
      {useNameText()(name)}
    </a>
  );
}

/** Returns the ancestor prefixes of a key or prefix, from the top down, followed by the key or prefix itself. */
export function pathTo({ kind, name }: KeyPart, separator: string): readonly KeyPart[] {
  if (name === "") return [];
  const path: KeyPart[] = [];
  for (let above = ""; ; ) {
    const part = keyPartAt(name, above.length, separator);
    path.push(part);
    if (part.kind === "key" || (kind === "prefix" && part.name === name)) break;
    above = part.name;
  }
  return path;
}

export function Breadcrumbs({ part }: { readonly part: KeyPart }): JSX.Element {
  const path = pathTo(part, useAbout().separator);
  const shown = useNameText();
  if (path.length === 0) return <h1>All keys</h1>;
  const segmentAt = (at: number): string => path[at]?.name.slice(path[at - 1]?.name.length ?? 0) ?? "";
  const own = segmentAt(path.length - 1);
  return (
    <h1 class="trail">
      {path.slice(0, -1).map((level, at) => (
        <a key={level.name} href={routeHash(partRoute(level))}>
          {shown(segmentAt(at))}
        </a>
      ))}
      {own === "" ? <i>{emptyName}</i> : <b>{shown(own)}</b>}
    </h1>
  );
}
