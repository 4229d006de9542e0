/** The user's favourite keys and prefixes, per cluster. They are stored in a file, because browser storage is separate for each port. */
import type { Part } from "../../../base/key-parts.js";
import { changeOwn, ownFile, readOwn } from "../../../explore/connection/private-files.js";
import type { Asked, Chosen } from "../../messages.js";
import type { Asking } from "../question.js";

type Kept = Readonly<Record<string, readonly Part[]>>;

/** Adds or removes a favourite if requested, and returns the list. Throws if the file cannot be read or written. */
export async function favouritesOf({ scope }: Asking, { add, remove }: Asked<"favourites">): Promise<Chosen> {
  const path = ownFile("state", "favourites.json");
  const changed = add ?? remove;
  if (path === undefined && changed === undefined) return { parts: [] };
  if (path === undefined) throw new RangeError("no directory to store favourites in: set HOME or XDG_STATE_HOME");
  const place = scope.cluster.name ?? scope.cluster.endpoints.toSorted().join(",");
  const ofPlace = (kept: Kept): readonly Part[] => (Object.hasOwn(kept, place) ? (kept[place] ?? []) : []);
  if (changed !== undefined) {
    const { kind, name } = changed;
    if (!isPart(changed)) throw new RangeError("a favourite must be a key or a prefix");
    await changeOwn(path, (text) => {
      const kept = keptIn(text, path);
      const others = ofPlace(kept).filter((part) => part.kind !== kind || part.name !== name);
      return `${JSON.stringify({ ...kept, [place]: add === undefined ? others : [...others, { kind, name }] }, undefined, 2)}\n`;
    });
  }
  return { parts: ofPlace(keptIn(readOwn(path), path)) };
}

function isPart({ kind, name }: Part): boolean {
  return (kind === "key" || kind === "prefix") && typeof name === "string";
}

function keptIn(text: string | undefined, path: string): Kept {
  try {
    const kept = JSON.parse(text ?? "{}") as Kept;
    if (Object.values(kept).every((parts) => parts.every(isPart))) return kept;
  } catch {
    // Invalid JSON causes the same error as JSON with the wrong structure.
  }
  throw new RangeError(`${path} is corrupt: delete the file`);
}
