/** Downgrades the schemas of a stopped member's files, so that an older litecd can open them. */
import {
  compareVersions,
  memberVersion,
  serverVersion,
  storageVersionFor,
  versionForClients,
  versionFromClient,
} from "../../base/versions.js";
import { openLogDatabase, openLogStore } from "../raft-log/log-store.js";
import type { LogStore } from "../raft-log/types.js";
import { downgradeFile } from "../sqlite/migrate-file.js";
import { readStateSummary } from "../state/file/inspect-state-file.js";
import { dropNewerCommands } from "../state/file/offline-raft-log-rewrite.js";
import { finishStateFile } from "../state/file/state-file-connection.js";
import { stateSchema } from "../state/schema.js";
import { currentStateFile } from "./directory-lock.js";
import { memberDirectory, OfflineRefused } from "./snapshot-files.js";
import { readState } from "./snapshot-status.js";

/**
 * Downgrades the files in a member directory to the format that `release` (x.y or x.y.z) reads. Does nothing if `release` is the current
 * version or later. If the downgrade is interrupted, the current version can still open the files. Throws StorageRefused or StorageFailure.
 *
 * A member calls this function on every clean shutdown. A member that was killed has skipped the downgrade. The operator must then start
 * and stop that member again, or run `litectl utl migrate`.
 */
export function downgradeMemberFiles(release: string, dir: string): void {
  if (compareVersions(release, memberVersion) < 0) downgradeUnderLock(release, dir);
}

/**
 * Locks the directory, calls `check` with the state file's path, and then downgrades the files. `check` may throw to prevent the downgrade.
 * The lock is held throughout.
 */
function downgradeUnderLock(release: string, dir: string, check?: (stateFile: string) => void): void {
  const database = openLogDatabase({ dir });
  let log: LogStore | undefined;
  try {
    const state = currentStateFile(database, dir);
    check?.(state);
    log = openLogStore({ dir }, database);
    const isOlder = compareVersions(release, memberVersion) < 0;
    if (isOlder) dropNewerCommands(log, readStateSummary(state)?.appliedIndex ?? 0);
    finishStateFile(state, (store) => store.mergeInSteps());
    downgradeFile(release, state, stateSchema);
    database.downgradeTo(release);
  } finally {
    (log ?? database).close();
  }
}

/** The previous `memberVersion`, which is the oldest that a cluster can be downgraded to. */
const oldestTarget = "3.9.0";

/**
 * Downgrades a data directory for `litectl utl migrate`, and returns the resulting storage version as x.y.z. `release` is the target
 * version in the x.y form that clients see.
 *
 * Throws OfflineRefused if the directory has no litecd data or if `release` is not a litecd version. Also throws if the cluster version is
 * newer than `release`, because a member of that release could not join the cluster.
 */
export function migrateDirectory(dataDir: string, release: string): string {
  const dir = memberDirectory(dataDir);
  const target = versionFromClient(release);
  const exists =
    target !== undefined && compareVersions(oldestTarget, target) <= 0 && compareVersions(target, memberVersion) <= 0;
  if (!exists) {
    const known = `storage versions ${versionForClients(oldestTarget)} to ${serverVersion}`;
    throw new OfflineRefused("unsupported", `cannot migrate to ${release}: litecd's SQLite store supports ${known}`);
  }
  downgradeUnderLock(target, dir, (state) => assertClusterNotNewer(state, target, release));
  return storageVersionFor(target);
}

function assertClusterNotNewer(stateFile: string, target: string, release: string): void {
  // A restored cluster has no version until it starts, and skipped revisions will give it this one.
  const clusterVersion = readState(
    stateFile,
    (reader) =>
      reader.clusterVersion() ??
      (reader.plannedSkip() !== undefined || reader.skips().length > 0 ? memberVersion : undefined),
  );
  if (clusterVersion === undefined || compareVersions(clusterVersion, target) <= 0) return;
  const problem = `the cluster version is ${versionForClients(clusterVersion)}, so a member running ${release} cannot join`;
  throw new OfflineRefused(
    "unsupported",
    `${problem}: enable a downgrade first (litectl downgrade enable), and let the cluster run until its version has dropped`,
  );
}
