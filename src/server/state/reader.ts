/**
 * Reads the local state. The thread that applies entries reads through its writing connection. Every other thread opens a separate
 * read-only connection; see open-reader.ts.
 */

import type { RangeRequest, TxnRequest, TxnResponse } from "../../../proto/gen/etcd/rpc.js";
import type { Moved } from "../../../proto/gen/internal/command.js";
import type { KeyUsageRequest, KeyUsageResponse } from "../../../proto/gen/litecd/space.js";
import { invariant } from "../../base/invariant.js";
import type { PlannedSkip, Skip } from "../../base/revisions/skips.js";
import {
  type AccessRequest,
  type AuthSource,
  type AuthView,
  type Caller,
  type KeyRange,
  serverCaller,
} from "./auth/auth-types.js";
import { authorizeLeases, authorizeReads, isAllowed, rangeToAuthorize } from "./auth/permissions.js";
import { backupTimeline, committedState } from "./backup-metadata.js";
import type { BackupTimeline, CommittedState } from "./backup-types.js";
import { hashAll, hashCompaction, hashKv } from "./checks/hash.js";
import type { CounterValues } from "./counters.js";
import type { StateSource } from "./file/state-tables.js";
import { forEachEtcdEntry } from "./kv/etcd-entries.js";
import { attachedKeys } from "./kv/key-pages.js";
import { keyUsage } from "./kv/key-usage.js";
import { isLongRead } from "./kv/long-read-estimate.js";
import { range, rangeChunk, storedRange } from "./kv/range.js";
import { ResponseBudget } from "./kv/response-budget.js";
import { readPlannedSkip } from "./kv/skipped-revisions.js";
import { isReadOnly, readOnlyTxn } from "./kv/txn.js";
import { estimateCost } from "./kv/txn-cost.js";
import { assertScansFit, hasManyScans } from "./kv/txn-scans.js";
import { changesSince, previousReader, sweptRevision } from "./kv/watch-history.js";
import { lookUpTimestamp, revisionAt } from "./time/time-queries.js";
import type { RevisionAtTime, TimestampRequest, TimestampResult } from "./time/timestamp-types.js";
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
  RevisionChanges,
  StateMark,
  StateReader,
  StateSize,
  WholeRead,
} from "./types.js";

/** The components that the reader reads from. */
export interface ReaderParts {
  readonly store: StateSource;
  readonly counters: CounterValues;
  /** Returns the counters of the last SQLite commit. Revision timestamps are complete only up to that commit. */
  readonly committed: () => CounterValues;
  readonly alarms: { list(): readonly Alarm[]; readonly moved: Moved | undefined };
  readonly auth: AuthSource;
  readonly rangeOnWorker?: RangeOnWorker | undefined;
  readonly readOnWorker?: ReadOnWorker | undefined;
}

export class LocalReader implements StateReader {
  readonly rangeOnWorker: RangeOnWorker | undefined;
  readonly readOnWorker: ReadOnWorker | undefined;
  readonly #store: StateSource;
  readonly #counters: CounterValues;
  readonly #committed: () => CounterValues;
  readonly #alarms: ReaderParts["alarms"];
  readonly #auth: AuthSource;

  constructor({ store, counters, committed, alarms, auth, rangeOnWorker, readOnWorker }: ReaderParts) {
    this.rangeOnWorker = rangeOnWorker;
    this.readOnWorker = readOnWorker;
    this.#store = store;
    this.#counters = counters;
    this.#committed = committed;
    this.#alarms = alarms;
    this.#auth = auth;
  }

  revision(): number {
    return this.#counters.revision;
  }

  compactRevision(): number {
    return this.#counters.compactRevision;
  }

  skips(): readonly Skip[] {
    return this.#counters.skips;
  }

  plannedSkip(): PlannedSkip | undefined {
    return this.#store.read(() => readPlannedSkip(this.#store.tables.meta));
  }

  tombstoneBytes(revision: number): number {
    return this.#store.read(() => this.#store.tables.revisions.tombstoneBytes(revision));
  }

  sweptRevision(): number {
    return this.#store.read(() => sweptRevision(this.#store, this.#counters.compactRevision));
  }

  appliedIndex(): number {
    return this.#counters.appliedIndex;
  }

  appliedTerm(): number {
    return this.#counters.appliedTerm;
  }

  range(request: RangeRequest, caller: Caller = serverCaller, form?: "stored"): RangeResult {
    return this.#store.read(() => {
      if (caller !== serverCaller) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return (form === "stored" ? storedRange : range)(this.#store, this.#counters, request);
    });
  }

  rangeChunk(request: RangeRequest, caller: Caller = serverCaller, bytesMax?: number): RangeChunk {
    return this.#store.read(() => {
      if (caller !== serverCaller) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return rangeChunk(this.#store, this.#counters, request, bytesMax);
    });
  }

  keyUsage(request: KeyUsageRequest, caller: Caller = serverCaller): Omit<KeyUsageResponse, "header"> {
    return this.#store.read(() => {
      if (caller !== serverCaller) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      return keyUsage(this.#store, this.#counters, request);
    });
  }

  isScanLoadHigh(): boolean {
    return this.#store.tables.recent.scanLoad?.isHigh === true;
  }

  isLongRead(read: WholeRead): boolean {
    return this.#store.read(() => isLongRead(this.#store, this.#counters, read));
  }

  readTxn(
    request: TxnRequest,
    caller: Caller = serverCaller,
    bytesMax = Number.POSITIVE_INFINITY,
  ): { readonly response: TxnResponse; readonly revision: number } {
    invariant(isReadOnly(request), "a transaction that writes must go through the Raft log");
    const response = this.#store.read(() => {
      authorizeReads({ store: this.#store, auth: this.#auth.current() }, caller, request);
      return readOnlyTxn(this.#store, this.#counters, request, new ResponseBudget(bytesMax));
    });
    return { response, revision: this.#counters.revision };
  }

  measureWrite(request: TxnRequest, caller: Caller = serverCaller, costMax = 1, hasBacklog = true): number {
    const store = this.#store;
    return store.read(() => {
      const access = { store, auth: this.#auth.current() };
      const needsCheck = hasManyScans(request);
      // A denied write must not skip the check, because it could be permitted by the time it is applied.
      if (needsCheck) authorizeReads(access, caller, request);
      else if (!isAllowed(access, caller, request)) return 0;
      const cost = estimateCost(store, request, costMax, hasBacklog);
      // A window is a fraction of the scan limits, so a write that costs less is within them.
      if (needsCheck && cost >= 1) assertScansFit(store, request);
      return cost;
    });
  }

  changesSince(
    from: number,
    revisionsMax: number,
    bytesMax = Number.POSITIVE_INFINITY,
    page?: ChangePage,
  ): readonly RevisionChanges[] {
    const request = { from, revisionsMax, bytesMax, page };
    const store = this.#store;
    return store.read(() => {
      const readsUnswept = page?.readsUnswept === true;
      const previous = previousReader(store, () => this.compactRevision(), readsUnswept);
      const compactRevision = readsUnswept ? this.sweptRevision() : this.compactRevision();
      return changesSince(store, { revision: this.revision(), compactRevision }, previous, request);
    });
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
      return Array.from(attachedKeys(this.#store, id), ({ key }) => key);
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

  moved(): Moved | undefined {
    return this.#alarms.moved;
  }

  alarms(): readonly Alarm[] {
    return this.#alarms.list();
  }

  clusterVersion(): string | undefined {
    return this.#store.read(() => this.#store.tables.meta.text("cluster_version"));
  }

  savedBytes(): number {
    return this.#store.read(() => this.#store.tables.meta.number("saved_bytes") ?? 0);
  }

  downgradeTarget(): string | undefined {
    return this.#store.read(() => this.#store.tables.meta.text("downgrade_target"));
  }

  trustVersion(): number {
    return this.#store.read(() => this.#store.tables.meta.number("trust_version") ?? 0);
  }

  trustDocument(): string | undefined {
    return this.#store.read(() => this.#store.tables.meta.text("trust"));
  }

  createdMs(): number | undefined {
    return this.#store.read(() => this.#store.tables.meta.number("created_ms"));
  }

  reliableSeconds(): number {
    return this.#store.read(() => this.#store.tables.meta.number("time_sure") ?? 0);
  }

  revisionAt(seconds: number, milliseconds?: number): RevisionAtTime {
    return this.#store.read(() => revisionAt(this.#store, this.#committed(), { seconds, milliseconds }));
  }

  timestamp(request: TimestampRequest, caller: Caller = serverCaller): TimestampResult {
    return this.#store.read(() => {
      if (caller !== serverCaller) this.#auth.current().access(caller).assert("read", rangeToAuthorize(request));
      if (request.revision > this.#committed().revision) return { kind: "none" };
      return lookUpTimestamp(this.#store, this.#counters, request);
    });
  }

  hashKv(revision: number): HashResult {
    return this.#store.read(() => hashKv(this.#store, this.#counters, revision));
  }

  forEachEtcdEntry(compactRevision: number, visit: (name: Uint8Array, value: Uint8Array) => void): void {
    this.#store.read(() => forEachEtcdEntry(this.#store, { revision: this.revision(), compactRevision }, visit));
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

  committedState(): CommittedState {
    return this.#store.read(() => committedState(this.#store.tables.meta));
  }

  backupTimeline(): BackupTimeline | undefined {
    return this.#store.read(() => backupTimeline(this.#store.tables.meta));
  }

  size(): StateSize {
    return this.#store.size();
  }
}
