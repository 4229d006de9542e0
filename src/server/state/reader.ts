/**
 * Reads of the local state: through the connection that applies, as fresh as that, or through one of its own, for threads that do
 * not write, as fresh as the last commit.
 */
import { join } from "node:path";
import type { RangeRequest, TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import { invariant } from "../../base/invariant.js";
import type { Membership } from "../raft/types.js";
import { Database, neverWriting } from "../sqlite/database.js";
import type { StorageFailure } from "../sqlite/failure.js";
import { alarmsOf } from "./alarms.js";
import { FollowedAuth } from "./auth.js";
import { type AuthView, type Caller, theServer } from "./auth-types.js";
import { Counters, type CounterValues } from "./counters.js";
import { hashAll, hashCompaction, hashKv } from "./hash.js";
import { changesSince, previousReader } from "./history.js";
import { isLongRead } from "./long-reads.js";
import { authorizeLeases, authorizeReads, type Demand, type KeyRange, rangeToAuthorize } from "./permissions.js";
import { intervalOf, range, rangePiece } from "./range.js";
import { stateSchema } from "./schema.js";
import { membershipOf } from "./small-tables.js";
import { openTables, type StateSource, type StateTables, sizeOf } from "./store.js";
import { momentOf, type RevisionThen, revisionAt } from "./time-queries.js";
import { isReadOnly, readOnlyTxn } from "./txn.js";
import type {
  Alarm,
  ChangePage,
  Compaction,
  HashResult,
  Lease,
  Member,
  MomentAnswer,
  MomentRequest,
  RangeAside,
  RangePiece,
  RangeResult,
  RevisionChanges,
  StateMark,
  StateReader,
  StateSize,
  TxnOutcome,
  WholeAside,
  WholeRead,
} from "./types.js";
import type { PreviousReader } from "./write.js";

/** What the reader looks at. */
export interface ReaderParts {
  readonly store: StateSource;
  readonly counters: CounterValues;
  readonly alarms: { list(): readonly Alarm[] };
  readonly auth: AuthSource;
  readonly previous: PreviousReader;
  readonly rangeAside?: RangeAside | undefined;
  readonly wholeAside?: WholeAside | undefined;
}

/** Where the reader finds the auth store. */
export interface AuthSource {
  /** As of what this thread was told, or later. */
  known(): AuthView;
  /** As of the commit that is being read; inside a read only. */
  current(): AuthView;
}

export class LocalReader implements StateReader {
  readonly rangeAside: RangeAside | undefined;
  readonly wholeAside: WholeAside | undefined;
  readonly #store: StateSource;
  readonly #counters: CounterValues;
  readonly #alarms: ReaderParts["alarms"];
  readonly #auth: AuthSource;
  readonly #previous: PreviousReader;

  constructor({ store, counters, alarms, auth, previous, rangeAside, wholeAside }: ReaderParts) {
    this.rangeAside = rangeAside;
    this.wholeAside = wholeAside;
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

  range(request: RangeRequest, caller: Caller = theServer): RangeResult {
    return this.#store.read(() => {
      if (caller !== theServer) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return range(this.#store, this.#counters, request);
    });
  }

  rangePiece(request: RangeRequest, caller: Caller = theServer): RangePiece {
    return this.#store.read(() => {
      if (caller !== theServer) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return rangePiece(this.#store, this.#counters, request);
    });
  }

  hasMoreKeys(request: RangeRequest, than: number): boolean {
    const interval = intervalOf(request);
    return (
      interval.kind !== "one" && this.#store.read(() => this.#store.tables.scanner.countUpTo(interval, than + 1)) > than
    );
  }

  isLongRead(read: WholeRead): boolean {
    return this.#store.read(() => isLongRead(this.#store, this.#counters, read));
  }

  readTxn(
    request: TxnRequest,
    caller: Caller = theServer,
  ): { readonly response: TxnOutcome; readonly revision: number } {
    invariant(isReadOnly(request), "a transaction that writes has to go through the log");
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

  leases(caller: Caller = theServer): readonly Lease[] {
    return this.#store.read(() => {
      const leases = this.#store.tables.leases.all();
      authorizeLeases({ store: this.#store, auth: this.#auth.current() }, { caller, right: "read" }, leases);
      return leases;
    });
  }

  lease(id: bigint): Lease | undefined {
    return this.#store.read(() => this.#store.tables.leases.get(id));
  }

  leaseKeys(id: bigint, demand: Demand = { caller: theServer, right: "read" }): readonly Uint8Array[] {
    return this.#store.read(() => {
      this.assertLeaseAllowed(demand, id);
      return this.#store.tables.keys.ofLease(id).map(({ key }) => key);
    });
  }

  assertLeaseAllowed(demand: Demand, id: bigint): void {
    this.#store.read(() => authorizeLeases({ store: this.#store, auth: this.#auth.current() }, demand, [{ id }]));
  }

  auth(): AuthView {
    return this.#auth.known();
  }

  assertAllowed({ caller, right }: Demand, keyRange: KeyRange): void {
    this.#store.read(() => this.#auth.current().access(caller).assert(right, rangeToAuthorize(keyRange)));
  }

  members(): readonly Member[] {
    return this.#store.read(() => this.#store.tables.members.all());
  }

  membership(): Membership {
    return membershipOf(this.members());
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

  sureSeconds(): number {
    return this.#store.read(() => this.#store.tables.meta.number("time_sure") ?? 0);
  }

  revisionAt(seconds: number, milliseconds?: number): RevisionThen {
    return this.#store.read(() => revisionAt(this.#store, this.#counters, { seconds, milliseconds }));
  }

  moment(request: MomentRequest, caller: Caller = theServer): MomentAnswer {
    return this.#store.read(() => {
      if (caller !== theServer) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return momentOf(this.#store, this.#counters, request);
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
  /** File name inside `dir`; {@link openState} has made it, and its schema is in place. */
  readonly file: string;
  /** Told about every StorageFailure before it is thrown: a damaged pair found by a read has to end the process. */
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
  /**
   * Calls back when the event loop's turn is over; reads of one turn then share what costs most of a small one. The
   * giver calls {@link StateReaderHandle.outdated} after each commit that a client may know of.
   */
  readonly afterTurn?: ((work: () => void) => void) | undefined;
  readonly rangeAside?: RangeAside | undefined;
  readonly wholeAside?: WholeAside | undefined;
}

/** Reads through a connection of its own, which it owns; each call is consistent in itself. */
export interface StateReaderHandle {
  /**
   * Its counters (`revision`, `appliedIndex` and so on) are those of the newest commit that any call has seen: never older than
   * the rows of an earlier call, and never going back.
   */
  readonly reader: StateReader;
  /** What a change replaced, also one that another thread has applied. */
  readonly previous: PreviousReader;
  /**
   * There may be a new commit: the next read sees it, and so does the next look at the counters, or at the auth store if that
   * has changed.
   */
  outdated(auth: "auth" | "no auth"): void;
  /** Goes over to another file of the directory, which must not be older. */
  switchFile(file: string): void;
  close(): void;
}

/** Throws StorageRefused (`unsupportedVersion`) and StorageFailure. */
export function openStateReader({
  dir,
  file,
  onFailure,
  afterTurn,
  rangeAside,
  wholeAside,
}: StateReaderOptions): StateReaderHandle {
  const counters = new Counters();
  let knownAlarms: readonly Alarm[] | undefined;
  const onChange = (source: StateSource): void => {
    counters.load(source);
    knownAlarms = undefined;
    auth.outdated();
  };
  const store = new ReadStore({ dir, file, onChange, onFailure, afterTurn });
  const auth = new FollowedAuth(store);
  // Looked up inside the read, which may find that the file has changed since.
  const list = (): readonly Alarm[] => store.read(() => (knownAlarms ??= alarmsOf(store.tables.alarms.all())));
  const previous = previousReader(store, () => counters.compactRevision);
  const fresh = new FreshCounters(counters, () => store.read(() => undefined));
  const switchFile = (next: string): void => {
    store.switchTo(next);
    fresh.refresh();
    auth.told();
  };
  fresh.refresh();
  const reader = new LocalReader({ store, counters: fresh, alarms: { list }, auth, previous, rangeAside, wholeAside });
  const outdated: StateReaderHandle["outdated"] = (what) => {
    store.letGo();
    fresh.outdated();
    if (what === "auth") auth.told();
  };
  return { reader, previous, outdated, switchFile, close: () => store.close() };
}

/**
 * The counters, read from the file when they are asked for: a member applies far more often than that, and each look takes locks of
 * the file.
 */
class FreshCounters implements CounterValues {
  readonly #counters: CounterValues;
  readonly #look: () => void;
  #outdated = false;

  constructor(counters: CounterValues, look: () => void) {
    this.#counters = counters;
    this.#look = look;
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

  outdated(): void {
    this.#outdated = true;
  }

  refresh(): void {
    this.#outdated = false;
    this.#look();
  }

  get #current(): CounterValues {
    if (this.#outdated) this.refresh();
    return this.#counters;
  }
}

export interface ReadStoreOptions {
  readonly dir: string;
  /** File name; another connection of this process has it open for writing. */
  readonly file: string;
  /** Called inside the first read that sees another state than the read before; it may read. */
  readonly onChange: (source: StateSource) => void;
  /**
   * Calls back when the event loop's turn is over: all reads of a turn see one commit then, which is begun and ended once. If
   * absent, each read has its own.
   */
  readonly afterTurn?: ((work: () => void) => void) | undefined;
  readonly onFailure?: ((failure: StorageFailure) => void) | undefined;
}

/**
 * After so many snapshots without a change the file is mapped into memory: keys side by side lie on pages far apart, so that a range then
 * takes half as long. The system takes the memory back when it needs it.
 */
const quietReadsMin = 200;
const mappedBytesMax = 2 ** 30;

/**
 * A state file read beside the connection that writes it, which may be in another thread. Owns its connection. Each read
 * sees one commit, and holds on to it no longer than it runs, or than the turn lasts: the write-ahead log cannot
 * be emptied while an old state is read.
 */
export class ReadStore implements StateSource {
  readonly #options: ReadStoreOptions;
  #database: Database;
  #tables: StateTables;
  #version: number | undefined;
  #reading = false;
  #holds = false;
  /** Snapshots since the last change. */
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
      if (!isDone || this.#options.afterTurn === undefined) this.letGo();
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
    this.#options.afterTurn?.(() => this.letGo());
  }

  #map(isMapped: boolean): void {
    if (isMapped === this.#isMapped) return;
    this.#isMapped = isMapped;
    this.#database.map(isMapped ? mappedBytesMax : 0);
  }

  /** The next read sees the newest commit. */
  letGo(): void {
    if (!this.#holds) return;
    this.#holds = false;
    this.#database.letGo();
  }

  size(): StateSize {
    return this.read(() => sizeOf(this.#database));
  }

  /** Goes over to another file of the directory. */
  switchTo(file: string): void {
    const database = openDatabase(this.#options, file);
    const tables = openTables(database);
    this.letGo();
    const old = this.#database;
    this.#database = database;
    this.#tables = tables;
    this.#version = undefined;
    this.#quietReads = 0;
    this.#isMapped = false;
    old.close();
  }

  close(): void {
    this.letGo();
    this.#database.close();
  }
}

/**
 * A commit of another connection empties the cache, page by page: a large one would be paid for after every write and would
 * rarely be full. A get that finds only the inner pages in it takes 3 us longer.
 */
const cacheSizeKib = 8 * 1024;

function openDatabase({ dir, onFailure }: ReadStoreOptions, file: string): Database {
  return new Database({
    path: join(dir, file),
    ...neverWriting,
    cacheSizeKib,
    busyTimeoutMs: 5000,
    schema: stateSchema,
    onFailure,
  });
}
