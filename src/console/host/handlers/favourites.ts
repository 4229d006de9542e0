/**
 * The user's favourite keys and prefixes, per cluster. They are stored in a file, because browser storage is separate for each port and the
 * console's port can change between runs.
 */

import { privateFilePath, readPrivateFile, updatePrivateFile } from "../../../admin/connection/private-files.js";
import type { KeyPart } from "../../../base/keys/key-parts.js";
import type { ApiRequest, PartList } from "../../messages.js";
import type { RequestContext } from "../request-context.js";

type FavouritesByCluster = Readonly<Record<string, readonly KeyPart[]>>;

/** Adds or removes a favourite if requested, and returns the list. Throws if the file cannot be read or written. */
export async function handleFavourites(
  { scope }: RequestContext,
  { add, remove }: ApiRequest<"favourites">,
): Promise<PartList> {
  const path = privateFilePath("state", "favourites.json");
  const changed = add ?? remove;
  if (path === undefined && changed === undefined) return { parts: [] };
  if (path === undefined) throw new RangeError("cannot store favourites: set HOME or XDG_STATE_HOME");
  const clusterKey = scope.cluster.name ?? scope.cluster.endpoints.toSorted().join(",");
  const forCluster = (stored: FavouritesByCluster): readonly KeyPart[] =>
    Object.hasOwn(stored, clusterKey) ? (stored[clusterKey] ?? []) : [];
  if (changed !== undefined) {
    const { kind, name } = changed;
    if (!isPart(changed)) throw new RangeError("a favourite must be a key or a prefix");
    await updatePrivateFile(path, (text) => {
      const stored = parseFavourites(text, path);
      const others = forCluster(stored).filter((part) => part.kind !== kind || part.name !== name);
      return `${JSON.stringify({ ...stored, [clusterKey]: add === undefined ? others : [...others, { kind, name }] }, undefined, 2)}\n`;
    });
  }
  return { parts: forCluster(parseFavourites(readPrivateFile(path), path)) };
}

function isPart({ kind, name }: KeyPart): boolean {
  return (kind === "key" || kind === "prefix") && typeof name === "string";
}

function parseFavourites(text: string | undefined, path: string): FavouritesByCluster {
  try {
    const stored = JSON.parse(text ?? "{}") as FavouritesByCluster;
    if (Object.values(stored).every((parts) => parts.every(isPart))) return stored;
  } catch {
    // Fall through: invalid JSON is reported in the same way as JSON with the wrong structure.
  }
  throw new RangeError(`${path} is corrupt: delete the file`);
}
