/** The Backup service, a litecd extension that reports the status of continuous backup. */
import { BackupState } from "../../../proto/gen/litecd/backup.js";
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
