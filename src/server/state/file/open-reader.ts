/** Opens a read-only connection to a state file. It sees the latest SQLite commit, and the batches that were applied after that commit. */

import { basename, dirname, join } from "node:path";
import type { Moved } from "../../../../proto/gen/internal/command.js";
import type { Database } from "../../sqlite/database.js";
import type { StorageFailure } from "../../sqlite/storage-errors.js";
import { readMoved, toAlarms } from "../alarms.js";
import { CachedAuth } from "../auth/auth-store.js";
import { Counters, type CounterValues } from "../counters.js";
import type { RecentMemory } from "../index/memory.js";
import type { PendingCounters } from "../index/pending-rows.js";
import { previousReader } from "../kv/watch-history.js";
import type { PreviousReader } from "../kv/writes.js";
import { LocalReader } from "../reader.js";
import type { Alarm, RangeOnWorker, ReadOnWorker, StateReader, StateSize } from "../types.js";
import { databaseSize, openReadOnly, SnapshotTables, type StateSource, type StateTables } from "./state-tables.js";

export interface StateReaderOptions extends Pick<StateSource, "onProgress"> {
  readonly dir: string;
  /** File name inside `dir`. {@link openState} must already have created the file and its schema. */
  readonly file: string;
  /** The writing connection's memory. Without it, the reader sees only committed batches, and rebuilds the recent changes after each commit. */
  readonly recent?: RecentMemory | undefined;
  /** Called with every StorageFailure before it is thrown, because corruption found by a read must end the process. */
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
  /**
   * Schedules a callback for the end of the current event-loop iteration. If set, the reads of one iteration share a read transaction,
   * which saves most of the cost of a small read. The caller must then call {@link StateReaderHandle.invalidate} after each batch that a
   * client may have observed.
   */
  readonly afterIteration?: ((work: () => void) => void) | undefined;
  readonly rangeOnWorker?: RangeOnWorker | undefined;
  readonly readOnWorker?: ReadOnWorker | undefined;
}

/** A reader that owns a separate connection. Each call sees the state as of one applied batch. */
export interface StateReaderHandle {
  /**
   * The reader's counters (`revision`, `appliedIndex` and so on) come from the latest batch that any call has seen. The counters
   * never decrease, and are at least as recent as any rows already returned.
   */
  readonly reader: StateReader;
  /** Reads the key-value pair that a change replaced, even if another thread applied the change. */
  readonly previous: PreviousReader;
  /**
   * Signals that a batch may have been applied. The next read or counter access sees that batch. Pass "auth" to refresh the cached auth
   * store too, and the record of a move.
   */
  invalidate(auth: "auth" | "no auth"): void;
  /** Switches to another file in the directory. The new file must not hold an older state. */
  switchFile(file: string): void;
  close(): void;
}

/** Opens a state file, runs `work` with its reader, and closes the file. */
export function withStateReader<T>(path: string, work: (reader: StateReader) => T): T {
  const handle = openStateReader({ dir: dirname(path), file: basename(path) });
  try {
    return work(handle.reader);
  } finally {
    handle.close();
  }
}

/** Throws StorageRefused (`unsupportedVersion`) and StorageFailure. */
export function openStateReader({ rangeOnWorker, readOnWorker, ...options }: StateReaderOptions): StateReaderHandle {
  const committed = new Counters();
  let cachedAlarms: readonly Alarm[] | undefined;
  /** Every read and renewal checks this, so it is read again only after a notification. */
  let cached: { readonly moved: Moved | undefined } | undefined;
  const onChange = (source: StateSource): void => {
    committed.load(source);
    cachedAlarms = undefined;
    auth.commitChanged();
  };
  const store = new ReadStore({ ...options, onChange });
  const auth = new CachedAuth(store);
  // Check the cache inside the read, because starting the read may clear the cache.
  const list = (): readonly Alarm[] => store.read(() => (cachedAlarms ??= toAlarms(store.tables.alarms.all())));
  const previous = previousReader(store, () => committed.compactRevision, true);
  const fresh = new LazyCounters(committed, store);
  const switchFile = (next: string): void => {
    store.switchTo(next);
    fresh.refresh();
    cached = undefined;
    auth.changeNotified();
  };
  fresh.refresh();
  const reader = new LocalReader({
    store,
    counters: fresh,
    committed: () => committed,
    alarms: {
      list,
      get moved() {
        cached ??= { moved: store.read(() => readMoved(store.tables)) };
        return cached.moved;
      },
    },
    auth,
    rangeOnWorker,
    readOnWorker,
  });
  const invalidate: StateReaderHandle["invalidate"] = (what) => {
    store.releaseSnapshot();
    fresh.invalidate();
    if (what === "no auth") return;
    cached = undefined;
    auth.changeNotified();
  };
  return { reader, previous, invalidate, switchFile, close: () => store.close() };
}

/**
 * Reloads the counters on access rather than after every batch. Batches are far more frequent than accesses, and each reload takes
 * file locks.
 */
class LazyCounters implements CounterValues {
  readonly #committed: CounterValues;
  readonly #store: ReadStore;
  #isStale = false;

  constructor(committed: CounterValues, store: ReadStore) {
    this.#committed = committed;
    this.#store = store;
  }

  get revision(): number {
    return this.#current.revision;
  }
  get compactRevision(): number {
    if (this.#isStale) this.refresh();
    return this.#committed.compactRevision;
  }
  get skips(): CounterValues["skips"] {
    if (this.#isStale) this.refresh();
    return this.#committed.skips;
  }
  get appliedIndex(): number {
    return this.#current.appliedIndex;
  }
  get appliedTerm(): number {
    return this.#current.appliedTerm;
  }

  invalidate(): void {
    this.#isStale = true;
  }

  refresh(): void {
    this.#isStale = false;
    this.#store.read(() => undefined);
  }

  get #current(): PendingCounters {
    if (this.#isStale) this.refresh();
    return this.#store.uncommitted ?? this.#committed;
  }
}

interface ReadStoreOptions extends StateReaderOptions {
  /** Called inside the first read that sees a new SQLite commit. The callback may itself read from `source`. */
  readonly onChange: (source: StateSource) => void;
}

/**
 * The file is memory-mapped after this many read transactions without a write. Mapping halves the time of a range read. Such a read touches
 * many pages, because the values of adjacent keys are stored far apart. The OS reclaims the mapped memory when necessary.
 */
const quietReadsMin = 200;
const mappedBytesMax = 2 ** 30;

/**
 * A read-only connection to a state file. Another connection writes the file, possibly on another thread. Each read sees one applied batch.
 * A read transaction lasts at most until the end of the event-loop iteration, because an open read transaction prevents the WAL from being
 * reset.
 */
class ReadStore implements StateSource {
  readonly onProgress: StateSource["onProgress"];
  readonly #options: ReadStoreOptions;
  #database: Database;
  #snapshot: SnapshotTables;
  #version: number | undefined;
  #reading = false;
  #holds = false;
  /** Number of read transactions since this connection last saw a new SQLite commit or an uncommitted batch. */
  #quietReads = 0;
  #isMapped = false;

  /** Throws StorageRefused (`unsupportedVersion`) and StorageFailure. */
  constructor(options: ReadStoreOptions) {
    this.#options = options;
    this.onProgress = options.onProgress;
    this.#database = openDatabase(options, options.file);
    this.#snapshot = new SnapshotTables(this.#database, options.recent);
  }

  get tables(): StateTables {
    return this.#snapshot.tables;
  }

  /** The counters of the last uncommitted batch that the latest read saw. */
  get uncommitted(): PendingCounters | undefined {
    return this.#snapshot.recent.uncommitted;
  }

  read<T>(work: () => T): T {
    if (this.#reading) return work();
    this.#reading = true;
    let isDone = false;
    try {
      if (!this.#holds) this.#hold();
      const result = this.#database.read(work);
      isDone = true;
      return result;
    } finally {
      this.#reading = false;
      if (!isDone || this.#options.afterIteration === undefined) this.releaseSnapshot();
    }
  }

  #hold(): void {
    this.#map(this.#quietReads >= quietReadsMin);
    this.#holds = true;
    const version = this.#snapshot.recent.hold("applied");
    this.#quietReads = this.uncommitted === undefined ? this.#quietReads + 1 : 0;
    if (version !== this.#version) {
      this.#quietReads = 0;
      this.#options.onChange(this);
      this.#version = version;
    }
    this.#options.afterIteration?.(() => this.releaseSnapshot());
  }

  #map(isMapped: boolean): void {
    if (isMapped === this.#isMapped) return;
    this.#isMapped = isMapped;
    this.#database.map(isMapped ? mappedBytesMax : 0);
  }

  /** Ends the read transaction, so that the next read sees the latest commit. */
  releaseSnapshot(): void {
    if (!this.#holds) return;
    this.#holds = false;
    this.#snapshot.recent.release();
  }

  size(): StateSize {
    return this.read(() => {
      const { allocatedBytes, inUseBytes: committedBytes } = databaseSize(this.#database);
      const inUseBytes = committedBytes + (this.tables.recent.pending?.sizeBytes ?? 0);
      return { allocatedBytes: Math.max(allocatedBytes, inUseBytes), inUseBytes };
    });
  }

  /** Switches to another file in the directory. */
  switchTo(file: string): void {
    const database = openDatabase(this.#options, file);
    const snapshot = new SnapshotTables(database, this.#options.recent);
    this.releaseSnapshot();
    const old = this.#database;
    this.#database = database;
    this.#snapshot = snapshot;
    this.#version = undefined;
    this.#quietReads = 0;
    this.#isMapped = false;
    old.close();
  }

  close(): void {
    this.releaseSnapshot();
    this.#database.close();
  }
}

/**
 * The page cache is small, because SQLite empties it page by page after every commit by another connection. A large cache would make each
 * write more expensive and would rarely fill up. With only the interior B-tree pages cached, reading a key takes just 3 microseconds
 * longer.
 */
const cacheSizeKib = 8 * 1024;

function openDatabase({ dir, onFailure }: ReadStoreOptions, file: string): Database {
  return openReadOnly(join(dir, file), { cacheSizeKib, onFailure });
}
