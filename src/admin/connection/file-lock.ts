/**
 * A cross-process write lock on a file. The process that creates `<file>.lock` holds the lock, and releases it by removing `<file>.lock`.
 *
 * `proper-lockfile` is not used, for two reasons. A holder that was paused until its lock became stale does not notice the loss in time,
 * and then removes the new holder's lock. Also, its lock is a directory, while released versions of litectl create a file: those versions
 * fail with EISDIR on the directory, and the library fails with ENOTDIR on their stale file.
 */
import { randomUUID } from "node:crypto";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { isSystemError } from "../../base/go/system-errors.js";
import { onFatalSignal } from "../../base/signals.js";
import { OperationError } from "../operation-error.js";

const retryMs = 20;

interface LockTimeouts {
  /**
   * A lock that has had the same holder for this long is stale: its holder is assumed to have been killed. A lock is normally held for
   * milliseconds.
   */
  readonly staleMs: number;
  readonly totalMs: number;
}

const defaultTimeouts: LockTimeouts = { staleMs: 5_000, totalMs: 15_000 };

/**
 * Runs `work` while holding the lock. `work` should call `assertLockHeld` just before it applies its change. `assertLockHeld` throws if
 * another process considered the lock stale and removed it.
 *
 * Throws OperationError if waiting for the lock times out. System errors are propagated.
 */
export async function withFileLock<T>(
  path: string,
  work: (assertLockHeld: () => void) => Promise<T>,
  timeouts: LockTimeouts = defaultTimeouts,
): Promise<T> {
  const lock = `${path}.lock`;
  const holderId = randomUUID();
  const startedMs = performance.now();
  let seen = { holder: readHolder(lock), sinceMs: startedMs };
  while (!tryAcquire(lock, holderId)) {
    const nowMs = performance.now();
    const holder = readHolder(lock);
    if (holder !== seen.holder) seen = { holder, sinceMs: nowMs };
    else if (holder !== undefined && nowMs - seen.sinceMs >= timeouts.staleMs) {
      await removeStaleLock(lock, holder, timeouts);
      continue;
    }
    if (nowMs - startedMs >= timeouts.totalMs) {
      throw new OperationError(
        "connection",
        `${path}: timed out waiting for other processes to release the lock; try again`,
      );
    }
    await delay(retryMs);
  }
  const release = (): void => {
    if (readHolder(lock) === holderId) rmSync(lock, { force: true });
  };
  const unregister = onFatalSignal(release);
  try {
    return await work(() => {
      if (readHolder(lock) === holderId) return;
      throw new OperationError(
        "connection",
        `${path}: the update took too long and another process took the lock; try again`,
      );
    });
  } finally {
    unregister();
    release();
  }
}

/**
 * Removes a stale lock while holding a second lock. Without the second lock, two processes could both decide to remove the stale lock. The
 * slower process would then delete a lock that had just been acquired.
 */
function removeStaleLock(lock: string, holder: string, timeouts: LockTimeouts): Promise<void> {
  return withFileLock(
    lock,
    async () => {
      if (readHolder(lock) === holder) rmSync(lock, { force: true });
    },
    timeouts,
  );
}

function tryAcquire(lock: string, holder: string): boolean {
  try {
    writeFileSync(lock, holder, { flag: "wx", mode: 0o600 });
    return true;
  } catch (error) {
    if (isSystemError(error) && error.code === "EEXIST") return false;
    throw error;
  }
}

function readHolder(lock: string): string | undefined {
  try {
    return readFileSync(lock, "utf8");
  } catch (error) {
    if (isSystemError(error) && error.code === "ENOENT") return undefined;
    throw error;
  }
}
