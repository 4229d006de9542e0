/**
 * Reads the local state. The thread that applies entries reads through its writing connection. Every other thread opens a separate
 * read-only connection, which sees the latest SQLite commit.
 */

import { join } from "node:path";
import type { RangeRequest, TxnRequest, TxnResponse } from "../../../proto/gen/etcd/rpc.js";
import { invariant } from "../../base/invariant.js";
import { Database, readOnlyOptions } from "../sqlite/database.js";
import type { StorageFailure } from "../sqlite/storage-errors.js";
import { toAlarms } from "./alarms.js";
import { CachedAuth } from "./auth-store.js";
import {
  type AccessRequest,
  type AuthSource,
  type AuthView,
  type Caller,
  type KeyRange,
  serverCaller,
} from "./auth-types.js";
import { Counters, type CounterValues } from "./counters.js";
import { hashAll, hashCompaction, hashKv } from "./hash.js";
import { isLongRead } from "./long-read-estimate.js";
import { authorizeLeases, authorizeReads, rangeToAuthorize } from "./permissions.js";
import type { PreviousReader } from "./put-and-delete.js";
import { range, rangeChunk } from "./range.js";
import { stateSchema } from "./schema.js";
import { databaseSize, openTables, type StateSource, type StateTables } from "./state-file-connection.js";
import { lookUpTimestamp, revisionAt } from "./time-queries.js";
import { isReadOnly, readOnlyTxn } from "./txn.js";
import type {
  Alarm,
  ChangePage,
  Compaction,
  HashResult,
  Lease,
  Member,
  RangeChunk,
  RangeOnWorker,
  RangeResult,
  ReadOnWorker,
  RevisionAtTime,
  RevisionChanges,
  StateMark,
  StateReader,
  StateSize,
  TimestampRequest,
  TimestampResult,
  WholeRead,
} from "./types.js";
import { changesSince, previousReader } from "./watch-history.js";

/** The components that the reader reads from. */
export interface ReaderParts {
  readonly store: StateSource;
  readonly counters: CounterValues;
  readonly alarms: { list(): readonly Alarm[] };
  readonly auth: AuthSource;
  readonly previous: PreviousReader;
  readonly rangeOnWorker?: RangeOnWorker | undefined;
  readonly readOnWorker?: ReadOnWorker | undefined;
}

export class LocalReader implements StateReader {
  readonly rangeOnWorker: RangeOnWorker | undefined;
  readonly readOnWorker: ReadOnWorker | undefined;
  readonly #store: StateSource;
  readonly #counters: CounterValues;
  readonly #alarms: ReaderParts["alarms"];
  readonly #auth: AuthSource;
  readonly #previous: PreviousReader;

  constructor({ store, counters, alarms, auth, previous, rangeOnWorker, readOnWorker }: ReaderParts) {
    this.rangeOnWorker = rangeOnWorker;
    this.readOnWorker = readOnWorker;
    this.#store = store;
    this.#counters = counters;
    this.#alarms = alarms;
    this.#auth = auth;
    this.#previous = previous;
  }

  revision(): number {
    return this.#counters.revision;
  }

  compactRevision(): number {
    return this.#counters.compactRevision;
  }

  appliedIndex(): number {
    return this.#counters.appliedIndex;
  }

  appliedTerm(): number {
    return this.#counters.appliedTerm;
  }

  range(request: RangeRequest, caller: Caller = serverCaller): RangeResult {
    return this.#store.read(() => {
      if (caller !== serverCaller) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return range(this.#store, this.#counters, request);
    });
  }

  rangeChunk(request: RangeRequest, caller: Caller = serverCaller): RangeChunk {
    return this.#store.read(() => {
      if (caller !== serverCaller) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return rangeChunk(this.#store, this.#counters, request);
    });
  }

  isLongRead(read: WholeRead): boolean {
    return this.#store.read(() => isLongRead(this.#store, this.#counters, read));
  }

  readTxn(
    request: TxnRequest,
    caller: Caller = serverCaller,
  ): { readonly response: TxnResponse; readonly revision: number } {
    invariant(isReadOnly(request), "a transaction that writes must go through the Raft log");
    const response = this.#store.read(() => {
      authorizeReads({ store: this.#store, auth: this.#auth.current() }, caller, request);
      return readOnlyTxn(this.#store, this.#counters, request);
    });
    return { response, revision: this.#counters.revision };
  }

  changesSince(
    from: number,
    revisionsMax: number,
    bytesMax = Number.POSITIVE_INFINITY,
    page?: ChangePage,
  ): readonly RevisionChanges[] {
    const request = { from, revisionsMax, bytesMax, page };
    return this.#store.read(() => changesSince(this.#store, this.#counters, this.#previous, request));
  }

  leases(caller: Caller = serverCaller): readonly Lease[] {
    return this.#store.read(() => {
      const leases = this.#store.tables.leases.all();
      authorizeLeases({ store: this.#store, auth: this.#auth.current() }, { caller, accessType: "read" }, leases);
      return leases;
    });
  }

  lease(id: bigint): Lease | undefined {
    return this.#store.read(() => this.#store.tables.leases.get(id));
  }

  leaseKeys(
    id: bigint,
    accessRequest: AccessRequest = { caller: serverCaller, accessType: "read" },
  ): readonly Uint8Array[] {
    return this.#store.read(() => {
      this.assertLeaseAllowed(accessRequest, id);
      return this.#store.tables.keys.ofLease(id).map(({ key }) => key);
    });
  }

  assertLeaseAllowed(accessRequest: AccessRequest, id: bigint): void {
    this.#store.read(() =>
      authorizeLeases({ store: this.#store, auth: this.#auth.current() }, accessRequest, [{ id }]),
    );
  }

  auth(): AuthView {
    return this.#auth.known();
  }

  assertAllowed({ caller, accessType }: AccessRequest, keyRange: KeyRange): void {
    this.#store.read(() => this.#auth.current().access(caller).assert(accessType, rangeToAuthorize(keyRange)));
  }

  members(): readonly Member[] {
    return this.#store.read(() => this.#store.tables.members.all());
  }

  isRemoved(id: bigint): boolean {
    return this.#store.read(() => this.#store.tables.removed.has(id));
  }

  removedMembers(): readonly bigint[] {
    return this.#store.read(() => this.#store.tables.removed.all());
  }

  alarms(): readonly Alarm[] {
    return this.#alarms.list();
  }

  clusterVersion(): string | undefined {
    return this.#store.read(() => this.#store.tables.meta.text("cluster_version"));
  }

  downgradeTarget(): string | undefined {
    return this.#store.read(() => this.#store.tables.meta.text("downgrade_target"));
  }

  reliableSeconds(): number {
    return this.#store.read(() => this.#store.tables.meta.number("time_sure") ?? 0);
  }

  revisionAt(seconds: number, milliseconds?: number): RevisionAtTime {
    return this.#store.read(() => revisionAt(this.#store, this.#counters, { seconds, milliseconds }));
  }

  timestamp(request: TimestampRequest, caller: Caller = serverCaller): TimestampResult {
    return this.#store.read(() => {
      if (caller !== serverCaller) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return lookUpTimestamp(this.#store, this.#counters, request);
    });
  }

  hashKv(revision: number): HashResult {
    return this.#store.read(() => hashKv(this.#store, this.#counters, revision));
  }

  hashCompaction(compaction: Compaction): HashResult | undefined {
    return this.#store.read(() => hashCompaction(this.#store, this.#counters, compaction));
  }

  hashAll(): number {
    return this.#store.read(() => hashAll(this.#store, this.#counters));
  }

  stateMarks(): readonly StateMark[] {
    return this.#store.read(() => this.#store.tables.marks.all());
  }

  size(): StateSize {
    return this.#store.size();
  }
}

export interface StateReaderOptions {
  readonly dir: string;
  /** File name inside `dir`. {@link openState} must already have created the file and its schema. */
  readonly file: string;
  /** Called with every StorageFailure before it is thrown, because corruption found by a read must end the process. */
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
  /**
   * Schedules a callback for the end of the current event-loop iteration. If set, the reads of one iteration share a read transaction,
   * which saves most of the cost of a small read. The caller must then call {@link StateReaderHandle.invalidate} after each SQLite commit
   * that a client may have observed.
   */
  readonly afterIteration?: ((work: () => void) => void) | undefined;
  readonly rangeOnWorker?: RangeOnWorker | undefined;
  readonly readOnWorker?: ReadOnWorker | undefined;
}

/** A reader that owns a separate connection. Each call sees the state as of one SQLite commit. */
export interface StateReaderHandle {
  /**
   * The reader's counters (`revision`, `appliedIndex` and so on) come from the latest SQLite commit that any call has seen. The counters
   * never decrease, and are at least as recent as any rows already returned.
   */
  readonly reader: StateReader;
  /** Reads the key-value pair that a change replaced, even if another thread applied the change. */
  readonly previous: PreviousReader;
  /**
   * Signals that there may be a new SQLite commit. The next read or counter access sees that commit. Pass "auth" to refresh the cached auth
   * store too.
   */
  invalidate(auth: "auth" | "no auth"): void;
  /** Switches to another file in the directory. The new file must not hold an older state. */
  switchFile(file: string): void;
  close(): void;
}

/** Throws StorageRefused (`unsupportedVersion`) and StorageFailure. */
export function openStateReader({ rangeOnWorker, readOnWorker, ...options }: StateReaderOptions): StateReaderHandle {
  const counters = new Counters();
  let cachedAlarms: readonly Alarm[] | undefined;
  const onChange = (source: StateSource): void => {
    counters.load(source);
    cachedAlarms = undefined;
    auth.commitChanged();
  };
  const store = new ReadStore({ ...options, onChange });
  const auth = new CachedAuth(store);
  // Check the cache inside the read, because starting the read may clear the cache.
  const list = (): readonly Alarm[] => store.read(() => (cachedAlarms ??= toAlarms(store.tables.alarms.all())));
  const previous = previousReader(store, () => counters.compactRevision);
  const fresh = new LazyCounters(counters, () => store.read(() => undefined));
  const switchFile = (next: string): void => {
    store.switchTo(next);
    fresh.refresh();
    auth.changeNotified();
  };
  fresh.refresh();
  const reader = new LocalReader({
    store,
    counters: fresh,
    alarms: { list },
    auth,
    previous,
    rangeOnWorker,
    readOnWorker,
  });
  const invalidate: StateReaderHandle["invalidate"] = (what) => {
    store.releaseSnapshot();
    fresh.invalidate();
    if (what === "auth") auth.changeNotified();
  };
  return { reader, previous, invalidate, switchFile, close: () => store.close() };
}

/**
 * Reloads the counters on access rather than after every SQLite commit. Commits are far more frequent than accesses, and each reload takes
 * file locks.
 */
class LazyCounters implements CounterValues {
  readonly #counters: CounterValues;
  readonly #reload: () => void;
  #isStale = false;

  constructor(counters: CounterValues, reload: () => void) {
    this.#counters = counters;
    this.#reload = reload;
  }

  get revision(): number {
    return this.#current.revision;
  }
  get compactRevision(): number {
    return this.#current.compactRevision;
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
    this.#reload();
  }

  get #current(): CounterValues {
    if (this.#isStale) this.refresh();
    return this.#counters;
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
 * A read-only connection to a state file. Another connection writes the file, possibly on another thread. Each read sees one SQLite commit.
 * A read transaction lasts at most until the end of the event-loop iteration, because an open read transaction prevents the WAL from being
 * reset.
 */
class ReadStore implements StateSource {
  readonly #options: ReadStoreOptions;
  #database: Database;
  #tables: StateTables;
  #version: number | undefined;
  #reading = false;
  #holds = false;
  /** Number of read transactions since this connection last saw a new SQLite commit. */
  #quietReads = 0;
  #isMapped = false;

  /** Throws StorageRefused (`unsupportedVersion`) and StorageFailure. */
  constructor(options: ReadStoreOptions) {
    this.#options = options;
    this.#database = openDatabase(options, options.file);
    this.#tables = openTables(this.#database);
  }

  get tables(): StateTables {
    return this.#tables;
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
    const version = this.#database.holdSnapshot();
    this.#quietReads += 1;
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
    this.#database.releaseSnapshot();
  }

  size(): StateSize {
    return this.read(() => databaseSize(this.#database));
  }

  /** Switches to another file in the directory. */
  switchTo(file: string): void {
    const database = openDatabase(this.#options, file);
    const tables = openTables(database);
    this.releaseSnapshot();
    const old = this.#database;
    this.#database = database;
    this.#tables = tables;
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
  return new Database({
    path: join(dir, file),
    ...readOnlyOptions,
    cacheSizeKib,
    busyTimeoutMs: 5000,
    schema: stateSchema,
    onFailure,
  });
}
