/**
 * Tracks unsynced directory entries. Creating, renaming or deleting a file is durable only once its directory is synced. Until then, a
 * power loss may restore the old entry.
 */
import { dirname } from "node:path";
import type { VirtualFile } from "./virtual-fs.js";

/** The durable entry of each path whose in-memory entry has changed since the last sync. */
const pending = new Map<string, VirtualFile | undefined>();

/** Records that the entry for `path` is about to change. `present` is the file that it refers to now. */
export function nameChanges(path: string, present: VirtualFile | undefined): void {
  if (!pending.has(path)) pending.set(path, present);
}

/** Marks all entries of the directory as durable. */
export function namesSynced(dir: string): void {
  for (const path of pending.keys()) if (dirname(path) === dir) pending.delete(path);
}

/** Returns the unsynced paths in the directory, each with the file that a power loss would restore. */
export function namesPending(dir: string): readonly (readonly [path: string, onDisk: VirtualFile | undefined])[] {
  return [...pending].filter(([path]) => dirname(path) === dir);
}

export function forgetNames(): void {
  pending.clear();
}
