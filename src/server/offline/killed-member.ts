/** Recognizes and completes the state of a member that did not shut down. Its last writes may be only in its Raft log. */
import { existsSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { OwnHistory } from "../../backup/backup-end.js";
import type { MemberPosition } from "../../base/revisions/log-end.js";
import { memberOrigin, readOriginRecord } from "../peer/origin.js";
import { openLogStore, sentinelFile } from "../raft-log/log-store.js";
import { readSentinel } from "../raft-log/sentinel.js";
import type { InitialState } from "../raft-log/types.js";
import { createScratchDirectory, followLink, withDescriptor } from "../sqlite/data-directory-files.js";
import { isInWalMode } from "../sqlite/journal-mode.js";
import { copyInto, hasWal, readOffline } from "../sqlite/read-offline.js";
import { StorageFailure } from "../sqlite/storage-errors.js";
import { readStateSummary } from "../state/file/inspect-state-file.js";
import { withStateReader } from "../state/file/open-reader.js";
import { openState } from "../state/file/open-state.js";
import { stateSchema } from "../state/schema.js";
import type { StateReader } from "../state/types.js";
import { lockContainingDirectory, ReadLock } from "./directory-lock.js";
import { containsMember, hasDigest, memberDirectory, OfflineRefused } from "./snapshot-files.js";

/** `path` is a readable state file, snapshot or data directory. Throws StorageRefused (`inUse`) and StorageFailure. */
export function mayLackWrites(path: string): boolean {
  if (statSync(path).isDirectory()) {
    const dir = join(path, "member");
    if (!containsMember(dir)) return false;
    using lock = new ReadLock(dir);
    return isBehindLog(lock.stateFile());
  }
  using lock = lockContainingDirectory(path);
  if (lock !== undefined) return isBehindLog(followLink(path));
  // Outside its data directory, a state file has no log to compare with. A snapshot has a digest, or is not in WAL mode.
  const stats = statSync(path);
  return stats.isFile() && !hasDigest(stats.size) && withDescriptor(path, "r", isInWalMode);
}

/** Returns where the log of a stopped member ends. Throws like {@link withWholeLog}. */
export function directoryPosition(dataDir: string): { position: MemberPosition; history: OwnHistory } {
  return withWholeLog(dataDir, (reader, initial) => {
    const { term, index, revision, timeMs } = reader.committedState();
    const cluster = {
      clusterId: initial.identity.clusterId.toString(16),
      origin: memberOrigin(readOriginRecord(memberDirectory(dataDir)), initial),
      isManaged: existsSync(join(dataDir, "pki", "member.json")),
    };
    const position = { term, index, revision, revisionMax: revision, ...cluster };
    return { position, history: { timeline: reader.backupTimeline()?.id, timeMs } };
  });
}

const batchEntries = 200;

/**
 * Reads the state of a stopped member as `--force-new-cluster` would keep it: with all entries of its log, committed or not. They are applied
 * to a temporary copy. Throws OfflineRefused, StorageRefused, StorageFailure or a system error.
 */
export function withWholeLog<T>(dataDir: string, work: (reader: StateReader, initial: InitialState) => T): T {
  const dir = memberDirectory(dataDir);
  using lock = new ReadLock(dir);
  const path = lock.stateFile();
  const scratch = createScratchDirectory();
  using _ = { [Symbol.dispose]: () => rmSync(scratch, { recursive: true }) };
  lock.copyLog(scratch);
  const sentinel = join(dir, sentinelFile);
  if (existsSync(sentinel)) writeFileSync(join(scratch, sentinelFile), readFileSync(sentinel));
  const log = openLogStore({ dir: scratch, unsafeNoFsync: true });
  const { initial } = log;
  log.close();
  const { entries, firstIndex, identity } = initial;
  if (!isBehindLog(path, firstIndex + entries.length - 1))
    return readOffline({ path, schema: stateSchema }, (file) => withStateReader(file, (state) => work(state, initial)));
  withDescriptor(path, "r", (descriptor) => copyInto(scratch, path, descriptor));
  const state = openState({ ...identity, dir: scratch, file: basename(path), responder: "none", unsafeNoFsync: true });
  try {
    const next = state.reader.appliedIndex() + 1 - firstIndex;
    if (next < 0) throw new OfflineRefused("damaged", `${path} is older than the start of its Raft log`);
    for (let at = next; at < entries.length; at += batchEntries) state.apply(entries.slice(at, at + batchEntries));
    return work(state.reader, initial);
  } finally {
    state.abandon();
  }
}

/** The WAL alone does not tell: it may just have been truncated, and the offline tools checkpoint it without applying the log. */
function isBehindLog(stateFile: string, lastIndex = lastLogIndex(dirname(stateFile))): boolean {
  if (hasWal(stateFile)) return true;
  const appliedIndex = readOffline({ path: stateFile, schema: stateSchema }, readStateSummary)?.appliedIndex ?? 0;
  return lastIndex > appliedIndex;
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
