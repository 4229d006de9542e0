/** Recognizes the state of a member that did not shut down. Its last writes may be only in its Raft log. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { stateFilePattern } from "../sqlite/data-directory-files.js";
import { hasWal } from "../sqlite/read-offline.js";

/** `path` is a file or a data directory. A clean shutdown leaves no WAL, and a snapshot has none. */
export function wasKilled(path: string): boolean {
  const dir = join(path, "member");
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return hasWal(path);
  if (statSync(dir, { throwIfNoEntry: false })?.isDirectory() !== true) return false;
  return readdirSync(dir).some((name) => stateFilePattern.test(name) && hasWal(join(dir, name)));
}
