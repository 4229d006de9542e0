/** Work on the data of a member that does not run: leaving it to an older litecd, and defragmentation. */
import { setTimeout as pause } from "node:timers/promises";
import {
  compareVersions,
  memberVersion,
  serverVersion,
  storageVersionIn,
  versionForClients,
  versionFromClient,
} from "../../base/versions.js";
import { openLogDatabase, openLogStore } from "../raft-log/log-store.js";
import type { LogStore } from "../raft-log/types.js";
import { StorageRefused } from "../sqlite/failure.js";
import { removeStrayStateFiles } from "../sqlite/files.js";
import { leaveFileTo } from "../sqlite/older-files.js";
import { readStateFacts } from "../state/inspect.js";
import { forgetNewerCommands } from "../state/rewrite-log.js";
import { stateSchema } from "../state/schema.js";
import { defragState, openState, stateBootstrapOf } from "../state/state.js";
import { memberDirectory, OfflineRefused } from "./files.js";
import { currentStateFile } from "./lock.js";
import { readState } from "./read.js";

/**
 * Gives the files of a member's own directory the form that members of this version (x.y or x.y.z) read. Does nothing if that is
 * ours, or a later one. A member does so at each clean stop; after a kill it has to be started and stopped once more, or
 * `litectl utl migrate` does it. Whatever interrupts it, this litecd can open the files. Throws StorageRefused and StorageFailure.
 */
export function leaveTo(release: string, dir: string): void {
  if (compareVersions(release, memberVersion) >= 0) return;
  leaveLocked(release, dir, () => undefined);
}

/** Holds the directory's lock from `check`, which gets the path of the state file and may throw, to the last change. */
function leaveLocked(release: string, dir: string, check: (stateFile: string) => void): void {
  const database = openLogDatabase({ dir });
  let log: LogStore | undefined;
  try {
    const state = currentStateFile(database, dir);
    check(state);
    log = openLogStore({ dir }, database);
    forgetNewerCommands(log, readStateFacts(state)?.appliedIndex ?? 0);
    leaveFileTo(release, state, stateSchema);
    database.leaveTo(release);
  } finally {
    (log ?? database).close();
  }
}

/** The members' version of the first releases: files can go back to it, and to all that came after it. */
const firstRelease = "3.7.0";

/**
 * The same for a data directory, as `utl migrate` asks for it: `release` is x.y, as clients hear it. Returns the storage version that
 * the directory has then, x.y.z. Throws OfflineRefused if it holds no data of litecd, if no litecd of that version exists, or if the
 * cluster has gone on to a newer one, which members of that version would not join.
 */
export function migrateDirectory(dataDir: string, release: string): string {
  const dir = memberDirectory(dataDir);
  const target = versionFromClient(release);
  const exists =
    target !== undefined && compareVersions(firstRelease, target) <= 0 && compareVersions(target, memberVersion) <= 0;
  if (!exists) {
    const known = `the storage versions ${versionForClients(firstRelease)} to ${serverVersion}`;
    throw new OfflineRefused("unsupported", `litecd's SQLite store has ${known}, and cannot be migrated to ${release}`);
  }
  if (compareVersions(target, memberVersion) < 0)
    leaveLocked(target, dir, (state) => assertNotAhead(state, target, release));
  return storageVersionIn(target);
}

function assertNotAhead(stateFile: string, target: string, release: string): void {
  const agreed = readState(stateFile, (reader) => reader.clusterVersion());
  if (agreed === undefined || compareVersions(agreed, target) <= 0) return;
  const problem = `the cluster's version is ${versionForClients(agreed)}, and no member of ${release} can take part in it`;
  throw new OfflineRefused("unsupported", `${problem}: enable a downgrade first (litectl downgrade enable)`);
}

const retryMs = 100;

/**
 * Defragments: writes the state into a new file without free pages and lets the log point at it, as a member that runs does. Waits
 * `waitMs` for a member that has the directory open. Rejects with OfflineRefused, StorageRefused (`inUse`), StorageFailure
 * or ExportFailed; nothing has changed then, or the directory needs the care that its message asks for.
 */
export async function defragDirectory(dataDir: string, { waitMs }: { readonly waitMs: number }): Promise<void> {
  const dir = memberDirectory(dataDir);
  const log = await whenFree(() => openLogStore({ dir }), waitMs);
  try {
    const { stateFile, identity } = log.initial;
    removeStrayStateFiles(dir, stateFile);
    const bootstrap = stateBootstrapOf(log.initial);
    const state = openState({ dir, file: stateFile, clusterId: identity.clusterId, bootstrap });
    try {
      defragState(state, log, dir);
    } finally {
      state.close();
    }
  } finally {
    log.close();
  }
}

async function whenFree(open: () => LogStore, waitMs: number): Promise<LogStore> {
  const endMs = performance.now() + waitMs;
  for (;;) {
    try {
      return open();
    } catch (error) {
      const isBusy = error instanceof StorageRefused && error.reason === "inUse";
      if (!isBusy || performance.now() >= endMs) throw error;
    }
    await pause(Math.min(retryMs, Math.max(1, endMs - performance.now())));
  }
}
