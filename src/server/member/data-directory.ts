/**
 * Opens a member's data directory: its log and its state, in threads of their own for a server, inline for tests that run from
 * source.
 */
import { openLogStore } from "../raft-log/log-store.js";
import type { Bootstrap, InitialState, LogStore } from "../raft-log/types.js";
import type { Clock } from "../runtime/clock.js";
import type { DurableMode } from "../runtime/process.js";
import { removeStrayStateFiles } from "../sqlite/files.js";
import { openState, type StateOptions, stateBootstrapOf } from "../state/state.js";
import type { State } from "../state/types.js";
import { inlineLog, inlineState, SerialWork } from "../workers/inline.js";
import { type Durable, openThreads, SpawnedThreads } from "../workers/threaded.js";
import type { WorkObserver } from "../workers/types.js";

export interface DurableOptions {
  /** The member's own directory inside the data directory. */
  readonly dir: string;
  /** What a member without data writes first; undefined if it has data. */
  readonly bootstrap: Bootstrap | undefined;
  readonly unsafeNoFsync: boolean;
  readonly clock: Clock;
  readonly observer: WorkObserver | undefined;
  readonly onFatal: (error: unknown) => void;
}

/** Opens a data directory, once. */
export interface DurableOpener {
  /**
   * The caller closes what it returns ({@link closeDurable}). Rejects with StorageRefused or StorageFailure, and then holds
   * nothing.
   */
  open(options: DurableOptions): Promise<Durable>;
  /** Ends what was started for {@link open}, when it is not going to be called. */
  abandon(): Promise<void>;
}

/** Starts what `mode` needs: threads load their code while the caller still finds out what to open. */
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

/** Closes both, the log first: the state never holds what the log does not. */
export async function closeDurable({ log, state }: Durable): Promise<void> {
  await new Promise<void>((resolve) => log.close(resolve));
  await new Promise<void>((resolve) => state.close(resolve));
}

function openInline(options: DurableOptions): Durable {
  const { log, state } = openStores(options);
  const shared = { ...options, dataDir: options.dir, order: new SerialWork() };
  return { initial: log.initial, log: inlineLog(log, shared), state: inlineState(state, shared) };
}

interface Stores {
  readonly log: LogStore;
  readonly state: State;
}

/** Opens log and state in this thread; the caller closes both. Throws StorageRefused or StorageFailure. */
export function openStores(options: DurableOptions): Stores {
  const log = openLogStore(options);
  try {
    return { log, state: openState({ ...stateOptions(options, log.initial), onFailure: options.onFatal }) };
  } catch (error) {
    log.close();
    throw error;
  }
}

/** As long as the log still has its first entry, a state file that is missing or empty is rebuilt from it. */
function stateOptions({ dir, unsafeNoFsync }: DurableOptions, initial: InitialState): Omit<StateOptions, "onFailure"> {
  removeStrayStateFiles(dir, initial.stateFile);
  return {
    dir,
    file: initial.stateFile,
    clusterId: initial.identity.clusterId,
    bootstrap: stateBootstrapOf(initial),
    unsafeNoFsync,
  };
}
