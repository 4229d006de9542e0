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
