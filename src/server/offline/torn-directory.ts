/**
 * Brings the files of a sole voter back to their newest consistent state. A copy of a running member takes each file at another time, so a
 * WAL may not match its database, and the log, the state and the sentinel may not match each other. Acknowledged writes can be lost, so the
 * caller must raise the revision afterwards.
 */
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { logFile, openLogDatabase, openLogStore, restartLog, sentinelFile } from "../raft-log/log-store.js";
import type { InitialState } from "../raft-log/types.js";
import {
  companionPath,
  createScratchDirectory,
  removeDatabase,
  syncDirectory,
} from "../sqlite/data-directory-files.js";
import { hasWal } from "../sqlite/read-offline.js";
import { StorageFailure } from "../sqlite/storage-errors.js";
import { receiveStateFile, type StateFileSummary } from "../state/file/inspect-state-file.js";
import { membershipAfter } from "../state/file/offline-raft-log-rewrite.js";
import { stateBootstrapFromLog } from "../state/file/open-state.js";
import { ReadLock } from "./directory-lock.js";

/**
 * Returns false, and leaves the sentinel as it is, unless this member is the only voter. Calls `onRepair` before the first change.
 * Throws StorageRefused, or StorageFailure if no consistent state is left.
 */
export function repairSoleVoter(dir: string, onRepair?: (initial: InitialState) => void): boolean {
  const found = findIntactLog(dir);
  if (found === undefined) return false;
  const { initial } = found;
  const { voters } = initial.entries.reduce(membershipAfter, initial.membership);
  if (voters.length !== 1 || voters[0] !== initial.identity.memberId) return false;
  onRepair?.(initial);
  if (!found.usesWal) removeLogWal(dir);
  const log = openLogDatabase({ dir });
  try {
    const state = repairState(join(dir, initial.stateFile), initial);
    const unapplied = initial.firstIndex + initial.entries.length - 1 - (state?.appliedIndex ?? 0);
    // A log that has lost its end may date from before the other voters joined.
    if (unapplied < 0 && state?.membership.voters.length !== 1) return false;
    // Emptied in place, because its creation time may be the evidence of the copy.
    writeFileSync(join(dir, sentinelFile), "", { mode: 0o600 });
    if (state !== undefined && (unapplied < 0 || unapplied > initial.entries.length)) {
      const { appliedIndex, appliedTerm, membership } = state;
      const base = { firstIndex: appliedIndex + 1, previousTerm: appliedTerm, membership };
      restartLog(log, { ...base, stateFile: initial.stateFile }, Math.max(initial.hardState.term, appliedTerm));
    }
    syncDirectory(dir);
    return true;
  } finally {
    log.close();
  }
}

/** Tries the log with its WAL, and then without. Works on copies, because opening a database merges its WAL into it. */
function findIntactLog(dir: string): { readonly initial: InitialState; readonly usesWal: boolean } | undefined {
  using lock = new ReadLock(dir);
  for (const usesWal of [true, false]) {
    const scratch = createScratchDirectory(dir);
    try {
      lock.copyLog(scratch);
      if (!usesWal) removeLogWal(scratch);
      const initial = readLog(scratch);
      if (initial !== undefined) return { initial, usesWal };
    } catch (error) {
      if (!(error instanceof StorageFailure) || error.reason !== "corrupt") throw error;
    } finally {
      rmSync(scratch, { recursive: true });
    }
  }
  return undefined;
}

function removeLogWal(dir: string): void {
  rmSync(companionPath(join(dir, logFile), "-wal"), { force: true });
}

function readLog(dir: string): InitialState | undefined {
  const options = { dir, unsafeNoFsync: true };
  const database = openLogDatabase(options);
  try {
    if (!database.quickCheck()) return undefined;
    const log = openLogStore(options, database);
    log.close();
    return log.initial;
  } finally {
    database.abandon();
  }
}

/** Tries the state with its WAL, and then without. Returns undefined if the state was deleted, to be rebuilt from the log. */
function repairState(path: string, initial: InitialState): StateFileSummary | undefined {
  let check = receiveStateFile(path);
  if (check.kind === "refused" && hasWal(path)) {
    const [wal, setAside] = [`${path}-wal`, `${path}.torn-wal`];
    renameSync(wal, setAside);
    check = receiveStateFile(path);
    if (check.kind === "refused") renameSync(setAside, wal);
    else rmSync(setAside);
  }
  if (check.kind === "intact") return check.facts;
  if (stateBootstrapFromLog(initial) !== undefined) {
    removeDatabase(path);
    return undefined;
  }
  throw new StorageFailure(
    "corrupt",
    `${path} has no consistent state left (${check.why}): use another copy, ` +
      "or restore with 'litectl backup restore' or 'litectl snapshot restore'",
  );
}
