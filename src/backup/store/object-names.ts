/** Checks the names that callers pass to a store, so that no name can refer to something outside the store's URL. */
import { StoreError } from "./types.js";

export function assertObjectName(name: string): void {
  if (/(^|\/)\.{0,2}(\/|$)|[\\\0]/.test(name)) {
    throw new StoreError("refused", `invalid object name ${JSON.stringify(name)}`);
  }
}

export function assertFolderName(folder: string): void {
  if (folder === "") return;
  if (!folder.endsWith("/")) throw new StoreError("refused", `invalid folder name ${JSON.stringify(folder)}`);
  assertObjectName(folder.slice(0, -1));
}

/** Converts a listing's `after` to a name within the folder. Returns undefined if every name in the folder sorts before it. */
export function afterWithin(folder: string, after: string | undefined): string | undefined {
  if (after === undefined) return "";
  if (after.startsWith(folder)) return after.slice(folder.length);
  return after < folder ? "" : undefined;
}
