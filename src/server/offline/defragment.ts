/** Defragments a stopped member's state file. */

import { setTimeout as pause } from "node:timers/promises";
import { openLogStore } from "../raft-log/log-store.js";
import type { LogStore } from "../raft-log/types.js";
import { removeStrayStateFiles } from "../sqlite/data-directory-files.js";
import { StorageRefused } from "../sqlite/storage-errors.js";
import { defragState, openState, stateBootstrapFromLog } from "../state/file/open-state.js";
import { downgradeMemberFiles } from "./downgrade.js";
import { memberDirectory } from "./snapshot-files.js";

const retryMs = 100;

/**
 * Defragments a stopped member's state in the same way as a running member does. The state is copied to a new file without free pages, and
 * raft.db then records the new file as the current state file. If another process has locked the directory, waits up to `waitMs`.
 *
 * Rejects with OfflineRefused, StorageRefused (`inUse`), StorageFailure or ExportFailed. After a rejection, either nothing has changed or
 * the error message says how to repair the directory.
 */
export async function defragDirectory(dataDir: string, { waitMs }: { readonly waitMs: number }): Promise<void> {
  const dir = memberDirectory(dataDir);
  const log = await openWhenUnlocked(() => openLogStore({ dir }), waitMs);
  let clusterVersion: string | undefined;
  try {
    const { stateFile, identity } = log.initial;
    removeStrayStateFiles(dir, stateFile);
    const bootstrap = stateBootstrapFromLog(log.initial);
    const state = openState({ dir, file: stateFile, clusterId: identity.clusterId, bootstrap });
    try {
      clusterVersion = state.reader.clusterVersion();
      defragState(state, log, dir);
    } finally {
      state.close();
    }
  } finally {
    log.close();
  }
  // Opening the files has upgraded them, but the member may run the older release.
  if (clusterVersion !== undefined) downgradeMemberFiles(clusterVersion, dir);
}

async function openWhenUnlocked(open: () => LogStore, waitMs: number): Promise<LogStore> {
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
