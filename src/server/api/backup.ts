/** The Backup service, a litecd extension that reports the status of continuous backup. */
import { BackupState } from "../../../proto/gen/litecd/backup.js";
import { WireError } from "../../../proto/status.js";
import { deadline } from "../../base/async/cancellation.js";
import type { GuardedDependencies } from "./dependencies.js";
import { type BackupHandlers, headerNow } from "./types.js";

export function createBackup({ replica, guard, backupStatus }: GuardedDependencies): BackupHandlers {
  return {
    backupStatus: async ({ check }, context) => {
      // Catch up first, so that the permission check uses the current users and roles.
      await replica.linearizableRead(context);
      await guard.admin(context);
      const state = (await backupStatus?.(check, context)) ?? BackupState.create();
      return { header: headerNow(replica), state };
    },
  };
}

/** Well below the default timeout of a command. */
const backupWaitMsMax = 2000;

/**
 * Call after a revocation, which a restore carries over only if it has reached the backup. The revocation is in effect, so an outage of the
 * store or the leader does not fail the call. Callers that revoke themselves cannot wait, because their connection is about to close.
 */
export async function flushBackup({ replica, clock, logger, backupStatus }: GuardedDependencies): Promise<void> {
  if (replica.state.backupTimeline() === undefined) return;
  const limit = deadline(clock, backupWaitMsMax);
  try {
    await backupStatus?.(true, limit);
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
    logger.warn("cannot confirm that the backup has a revocation", { error });
  } finally {
    limit.cancel();
  }
}
