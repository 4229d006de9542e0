/**
 * Opens the Raft log and the state database in a member's data directory. A server runs both on worker threads. Tests that run the
 * TypeScript sources directly open both on the main thread ("inline").
 */

import { statfsSync, statSync } from "node:fs";
import { join } from "node:path";
import { freeBytesIn } from "../../base/files/free-space.js";
import type { Clock } from "../../runtime/clock.js";
import type { DurableMode } from "../../runtime/os-integration.js";
import { openLogStore } from "../raft-log/log-store.js";
import type { Bootstrap, InitialState, LogStore } from "../raft-log/types.js";
import { markForRemoval } from "../replica/snapshots/snapshot-files.js";
import { removeStrayStateFiles } from "../sqlite/data-directory-files.js";
import { StorageFailure } from "../sqlite/storage-errors.js";
import { openState, type StateOptions, stateBootstrapFromLog } from "../state/file/open-state.js";
import { deferralFreeBytesMin } from "../state/file/state-file-connection.js";
import type { State } from "../state/types.js";
import { inlineLog, inlineState, SerialWork } from "../workers/inline-runners.js";
import type { WorkObserver } from "../workers/runner-interfaces.js";
import { type Durable, openThreads, SpawnedThreads } from "../workers/threaded-runners.js";

export interface DurableOptions {
  /** The `member` directory inside the data directory. */
  readonly dir: string;
  /** The initial data of a new member; undefined if the member already has data. */
  readonly bootstrap: Bootstrap | undefined;
  readonly unsafeNoFsync: boolean;
  /** Size limit of the response to a transaction or delete. Default: no limit. */
  readonly responseBytesMax?: number | undefined;
  readonly clock: Clock;
  readonly observer: WorkObserver | undefined;
  readonly onFatal: (error: unknown) => void;
}

/** Opens a data directory. Each opener can be used only once. */
export interface DurableOpener {
  /**
   * Opens the Raft log and the state database. The caller must close the result with {@link closeDurable}. On failure, leaves nothing open
   * and rejects with StorageRefused or StorageFailure.
   */
  open(options: DurableOptions): Promise<Durable>;
  /** Releases the opener's worker threads. Call this if {@link open} will not be called. */
  abandon(): Promise<void>;
}

/** Prepares an opener. Worker threads start right away, so that they load their code while the caller decides what to open. */
export function prepareDurable(mode: DurableMode): DurableOpener {
  switch (mode) {
    case "inline":
      return { open: async (options) => openInline(options), abandon: async () => undefined };
    case "threads": {
      const threads = new SpawnedThreads();
      return {
        open: (options) =>
          openThreads(threads, { ...options, log: options, state: (initial) => stateOptions(options, initial) }),
        abandon: () => new Promise((resolve) => threads.close(resolve)),
      };
    }
  }
}

/** Closes the log and then the state, so that the state is never ahead of the log. */
export async function closeDurable({ log, state }: Durable): Promise<void> {
  await new Promise<void>((resolve) => log.close(resolve));
  await new Promise<void>((resolve) => state.close(resolve));
}

/**
 * Throws StorageFailure `corrupt` if the files contradict each other. This happens if one of them was restored on its own, or if the disk
 * lost synced writes.
 */
export function assertFilesAgree({
  initial,
  state: { reader },
}: {
  readonly initial: InitialState;
  readonly state: Pick<Durable["state"], "reader">;
}): void {
  const { firstIndex, entries, stateFile } = initial;
  const [appliedIndex, lastIndex] = [reader.appliedIndex(), firstIndex + entries.length - 1];
  const fail = (problem: string): never => {
    const message = `${stateFile} has applied entry ${appliedIndex}, but ${problem}; replace this member`;
    throw new StorageFailure("corrupt", message);
  };
  if (appliedIndex < firstIndex - 1) fail(`the Raft log starts at entry ${firstIndex}`);
  if (appliedIndex > lastIndex) fail(`the Raft log ends at entry ${lastIndex}`);
  // A database that is older than its WAL lacks the pages that were written in between.
  if (appliedIndex > 0 && reader.members().length === 0) fail("it lists no members");
}

function openInline(options: DurableOptions): Durable {
  const { log, state } = openStores(options);
  const shared = { ...options, dataDir: options.dir, order: new SerialWork() };
  return { initial: log.initial, log: inlineLog(log, shared), state: inlineState(state, { ...shared, log }) };
}

export interface Stores {
  readonly log: LogStore;
  readonly state: State;
}

/** Opens the log and the state on this thread. The caller must close both. Throws StorageRefused or StorageFailure. */
export function openStores(options: DurableOptions): Stores {
  const log = openLogStore(options);
  try {
    return { log, state: openState({ ...stateOptions(options, log.initial), onFailure: options.onFatal }) };
  } catch (error) {
    log.close();
    throw error;
  }
}

/**
 * Returns the options for opening the state. A missing or empty state file is rebuilt from the log, if the log still has its first entry.
 */
function stateOptions(options: DurableOptions, initial: InitialState): Omit<StateOptions, "onFailure"> {
  const { dir, unsafeNoFsync, responseBytesMax: bytesMax = Number.POSITIVE_INFINITY } = options;
  removeStrayStateFiles(dir, initial.stateFile, (name) => deferRemoval(dir, name, initial.stateFile));
  return {
    dir,
    file: initial.stateFile,
    clusterId: initial.identity.clusterId,
    bootstrap: stateBootstrapFromLog(initial),
    unsafeNoFsync,
    groupCommit: true,
    responder: { origin: initial.identity.memberId, boot: initial.bootCount, bytesMax },
  };
}

/** Deleting a file delays the start by about a second per gigabyte. */
const deferredBytesMin = 64 * 1024 * 1024;

/** Leaves a large file to be deleted in the background, if the disk has room for another defragmentation even without that file's space. */
function deferRemoval(dir: string, name: string, stateFile: string): boolean {
  const sizeOf = (file: string): number => statSync(join(dir, file), { throwIfNoEntry: false })?.size ?? 0;
  if (sizeOf(name) < deferredBytesMin) return false;
  if (freeBytesIn(statfsSync(dir)) < sizeOf(stateFile) + deferralFreeBytesMin) return false;
  markForRemoval(dir, name);
  return true;
}
