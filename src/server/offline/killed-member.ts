/** Recognizes the state of a member that did not shut down. Its last writes may be only in its Raft log. */
import { statSync } from "node:fs";
import { dirname, join } from "node:path";
import { sentinelFile } from "../raft-log/log-store.js";
import { readSentinel } from "../raft-log/sentinel.js";
import { followLink } from "../sqlite/data-directory-files.js";
import { hasWal, readOffline } from "../sqlite/read-offline.js";
import { StorageFailure } from "../sqlite/storage-errors.js";
import { readStateSummary } from "../state/file/inspect-state-file.js";
import { stateSchema } from "../state/schema.js";
import { lockContainingDirectory, ReadLock } from "./directory-lock.js";
import { containsMember } from "./snapshot-files.js";

/** `path` is a readable state file, snapshot or data directory. Throws StorageRefused (`inUse`) and StorageFailure. */
export function mayLackWrites(path: string): boolean {
  if (statSync(path).isDirectory()) {
    const dir = join(path, "member");
    if (!containsMember(dir)) return false;
    using lock = new ReadLock(dir);
    return isBehindLog(lock.stateFile());
  }
  using lock = lockContainingDirectory(path);
  // Outside a data directory there is no log to compare with.
  return lock === undefined ? hasWal(path) : isBehindLog(followLink(path));
}

/** The WAL alone does not tell: it may just have been truncated, and the offline tools checkpoint it without applying the log. */
function isBehindLog(stateFile: string): boolean {
  if (hasWal(stateFile)) return true;
  const appliedIndex = readOffline({ path: stateFile, schema: stateSchema }, readStateSummary)?.appliedIndex ?? 0;
  return lastLogIndex(dirname(stateFile)) > appliedIndex;
}

/** Returns Infinity if the sentinel is damaged, so that the state can still be salvaged. */
function lastLogIndex(dir: string): number {
  try {
    return readSentinel(join(dir, sentinelFile))?.index ?? 0;
  } catch (error) {
    if (error instanceof StorageFailure) return Number.POSITIVE_INFINITY;
    throw error;
  }
}
