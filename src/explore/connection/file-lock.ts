/** A cross-process write lock on a file. The process that creates `<file>.lock` holds the lock, and releases it by removing that file. */
import { randomUUID } from "node:crypto";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { beforeDying } from "../../base/signals.js";
import { isSystemError } from "../../base/system-errors.js";
import { ExitCode, Failure } from "../failure.js";

const retryMs = 20;

interface Patience {
  /** The lock is normally held for milliseconds. If its holder does not change for this long, the holder is assumed to have been killed. */
  readonly abandonedMs: number;
  readonly allMs: number;
}

const usual: Patience = { abandonedMs: 5_000, allMs: 15_000 };

/**
 * Runs `work` while holding the lock. `work` should call `assertLockHeld` just before committing its change; it throws if another process
 * has since broken the lock as stale. Throws Failure (2) on timeout, and propagates system errors.
 */
export async function inTurn<T>(
  path: string,
  work: (mustHoldTurn: () => void) => Promise<T>,
  patience: Patience = usual,
): Promise<T> {
  const lock = `${path}.lock`;
  const own = randomUUID();
  const startedMs = performance.now();
  let seen = { holder: holderOf(lock), sinceMs: startedMs };
  while (!isMade(lock, own)) {
    const nowMs = performance.now();
    const holder = holderOf(lock);
    if (holder !== seen.holder) seen = { holder, sinceMs: nowMs };
    else if (holder !== undefined && nowMs - seen.sinceMs >= patience.abandonedMs) {
      await remove(lock, holder, patience);
      continue;
    }
    if (nowMs - startedMs >= patience.allMs) {
      throw new Failure(
        ExitCode.BadConnection,
        `${path}: timed out waiting for other processes to release the lock; try again`,
      );
    }
    await delay(retryMs);
  }
  const forget = beforeDying(() => rmSync(lock, { force: true }));
  try {
    return await work(() => {
      if (holderOf(lock) === own) return;
      throw new Failure(
        ExitCode.BadConnection,
        `${path}: the update took too long and another process took the lock; try again`,
      );
    });
  } finally {
    forget();
    if (holderOf(lock) === own) rmSync(lock, { force: true });
  }
}

/** Removes a stale lock. This runs under a second lock, because two concurrent removers could delete the next holder's lock. */
function remove(lock: string, holder: string, patience: Patience): Promise<void> {
  return inTurn(
    lock,
    async () => {
      if (holderOf(lock) === holder) rmSync(lock, { force: true });
    },
    patience,
  );
}

function isMade(lock: string, holder: string): boolean {
  try {
    writeFileSync(lock, holder, { flag: "wx", mode: 0o600 });
    return true;
  } catch (error) {
    if (isSystemError(error) && error.code === "EEXIST") return false;
    throw error;
  }
}

function holderOf(lock: string): string | undefined {
  try {
    return readFileSync(lock, "utf8");
  } catch (error) {
    if (isSystemError(error) && error.code === "ENOENT") return undefined;
    throw error;
  }
}
