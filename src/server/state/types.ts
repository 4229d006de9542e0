/**
 * The interfaces of the replicated state: the results of applying entries, and the available reads. Revisions, indexes and terms have type
 * `number` here and `bigint` in protobuf messages. Safe integers are enough for 2,800 years at 100,000 writes per second.
 */

import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import type { RangeRequest, TxnRequest, TxnResponse } from "../../../proto/gen/etcd/rpc.js";
import type { Command, Moved } from "../../../proto/gen/internal/command.js";
import type { KeyUsageRequest, KeyUsageResponse } from "../../../proto/gen/litecd/space.js";
import type { WireStatus } from "../../../proto/status.js";
import type { PlannedSkip, Skip } from "../../base/revisions/skips.js";
import type { Entry, MembershipChange } from "../raft/types.js";
import type { StoredMember } from "../raft-log/types.js";
import type { CheckStep } from "../sqlite/database.js";
import type { AccessRequest, AuthChange, AuthView, Caller, KeyRange } from "./auth/auth-types.js";
import type { BackupTimeline, CommittedState } from "./backup-types.js";
import type { StoredKeyValue } from "./kv/key-value-codec.js";
import type { RevisionAtTime, TimestampRequest, TimestampResult } from "./time/timestamp-types.js";

export type CommandBody = NonNullable<Command["body"]>;

/** Identifies the request that is waiting for a command; see proto/internal/command.proto. */
export interface RequestId {
  readonly origin: bigint;
  readonly boot: number;
  readonly sequence: number;
}

/** The result of applying one log entry. `request` is undefined for a new leader's no-op entry. */
export interface Applied {
  readonly index: number;
  readonly term: number;
  readonly request: RequestId | undefined;
  readonly result: CommandResult;
  /** The changes of the new revision, in order; undefined if the entry created no revision. */
  readonly changes: AppliedChanges | undefined;
  /** The leases that this entry granted, revoked or checkpointed. The member uses this list to update its expiry timers. */
  readonly leases: readonly LeaseChange[];
  /** The membership change of a `change` entry; absent for other entries. */
  readonly membership?: MembershipChange;
  /** The effect on users, roles, permissions or tokens; absent if there was none. */
  readonly auth?: AuthChange;
  /** Absent unless the entry was a compaction. */
  readonly compaction?: Compaction;
}

/** A change of the compact revision. `previous` is -1 for the first compaction. */
export interface Compaction {
  readonly revision: number;
  readonly previous: number;
}

/**
 * A response or a deterministic failure. The API layer adds cluster_id, member_id and raft_term. A response has key-value pairs only on its
 * `Responder`. If they exceed the limit, that member alone reports a failure, and the command's changes stand.
 */
export type CommandResult =
  | { readonly kind: "ok"; readonly revision: number; readonly response: CommandResponse }
  | { readonly kind: "failed"; readonly revision: number; readonly status: WireStatus };

/** The response to each command, using protobuf types (bigint). Headers are undefined except inside transactions. */
export type CommandResponse =
  | { readonly kind: "put"; readonly previous: KeyValue | undefined }
  /** If the result is large, the previous key-value pairs are encoded in `list` instead of being stored in `previous`. */
  | {
      readonly kind: "deleteRange";
      readonly deleted: number;
      readonly previous: readonly KeyValue[];
      readonly list?: EncodedList;
    }
  /** If the result is large, the operations' responses are encoded in `list` instead of being stored in `response`. */
  | { readonly kind: "txn"; readonly response: TxnResponse; readonly list?: EncodedList }
  | { readonly kind: "compact" }
  | { readonly kind: "leaseGrant"; readonly id: bigint; readonly ttlSeconds: number }
  | { readonly kind: "leaseRevoke" }
  | { readonly kind: "alarm"; readonly alarms: readonly Alarm[] }
  /** The response to a `change` entry: all members after the change. */
  | { readonly kind: "members"; readonly members: readonly Member[] }
  /** A token was issued. The token ends with `index`, the index of its log entry. */
  | { readonly kind: "token"; readonly index: number }
  | { readonly kind: "none" };

/**
 * The changes of one revision. A revision can have a million changes, and iteration may have to unpack each of them. Prefer `counts` where
 * possible.
 */
export interface AppliedChanges {
  readonly revision: number;
  readonly counts: ChangeCounts;
  readonly changes: Iterable<Change>;
  /** Set if the changes were too large to retain in memory. `changes` is then empty, and they must be read from the state. */
  readonly isOmitted?: true;
}

export interface ChangeCounts {
  readonly puts: number;
  /** Puts of keys that did not exist. */
  readonly creations: number;
  readonly deletes: number;
  /** Total original size of the keys and values of the puts. */
  readonly putBytes: number;
  /** The part of `putBytes` that compression saves. */
  readonly savedBytes: number;
  /** Total size of the deleted keys. */
  readonly deleteBytes: number;
}

export interface RevisionChanges {
  readonly revision: number;
  readonly changes: readonly Change[];
  /**
   * The start of the next page, which may be inside this revision. Set only on the last revision of a page, and only if the page is full.
   * See {@link ChangePage}.
   */
  readonly next?: ChangePosition;
}

export interface ChangePosition {
  readonly revision: number;
  /** Index of a change within the revision. */
  readonly position: number;
}

/** Pagination for a long read of changes. A page holds at least one change. */
export interface ChangePage {
  /** Where to start inside the first revision. */
  readonly position: number;
  readonly changesMax: number;
  readonly bytesMax: number;
  /** Whether to read compacted changes and previous values too, back to {@link StateReader.sweptRevision}. */
  readonly readsUnswept?: boolean | undefined;
}

/** One put or delete. For a delete, `kv` has only key and mod_revision. */
export interface Change {
  readonly kind: "put" | "delete";
  /** Inflates a compressed value at the first access. Use `stored` for the other fields. */
  readonly kv: KeyValue;
  readonly stored: StoredKeyValue;
  /** Original size of the key and the value. */
  readonly sizeBytes: number;
  /**
   * Reads the key-value pair that this change replaced. Returns undefined if there was none or it was compacted. The read is lazy, because
   * only watchers with prev_kv need the result.
   */
  previous(): KeyValue | undefined;
}

export type LeaseChange =
  | { readonly kind: "granted"; readonly id: bigint; readonly ttlSeconds: number }
  | { readonly kind: "revoked"; readonly id: bigint }
  /** The remaining TTL according to the leader; 0 means the full TTL. */
  | { readonly kind: "checkpointed"; readonly id: bigint; readonly remainingSeconds: number };

export interface Alarm {
  readonly memberId: bigint;
  readonly type: "NOSPACE" | "CORRUPT";
}

export interface Lease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** Remaining TTL at the last lease checkpoint, or 0 if the lease has no checkpoint. */
  readonly remainingSeconds: number;
}

/** The rolling state hash after applying entry `index`. It must be the same on every member. */
export interface StateMark {
  readonly index: number;
  readonly hash: number;
}

export type Member = StoredMember;

/** A chunk of a range: its encoded key-value pairs, and whether more pairs follow. */
export interface RangeChunk {
  /** As stored, so their values may be compressed. `encodePairs` and `decodePair` inflate them. */
  readonly pairs: readonly Uint8Array[];
  readonly more: boolean;
  /** The store's revision at the time of the read. */
  readonly revision: number;
}

/** Where a chunked read continues. */
export interface ChunkPosition {
  /** Maximum number of keys in the next chunk. `bytes` is the chunk's target size. */
  readonly keys: number;
  readonly bytes: number;
  /** The last key read so far, if any; `revision` is the revision at which it was read. */
  readonly lastKey: Uint8Array | undefined;
  readonly revision: number;
}

/** The part of a range that the worker thread read in one time slice. */
export interface WorkerRangeResult {
  /** Whether the revision of the {@link ChunkPosition} was compacted or too old, so that the result starts at the beginning of the range. */
  readonly restarted: boolean;
  /** The revision that was read: the latest one after a restart. */
  readonly revision: number;
  /** The key-value pairs, encoded as the `kvs` field of a response. */
  readonly pairs: Uint8Array<ArrayBuffer>;
  readonly taken: number;
  readonly more: boolean;
  /** The last pair, encoded. */
  readonly last: Uint8Array | undefined;
}

/** A read that must run in one step, because it cannot be split any further. */
export type WholeRead =
  | { readonly kind: "range"; readonly request: RangeRequest }
  /** One chunk of a range, as in {@link StateReader.rangeChunk}. */
  | { readonly kind: "chunk"; readonly request: RangeRequest; readonly bytesMax?: number | undefined }
  | { readonly kind: "txn"; readonly request: TxnRequest; readonly bytesMax?: number | undefined }
  /** {@link StateReader.measureWrite}. The result has only `cost`. */
  | { readonly kind: "cost"; readonly request: TxnRequest }
  | { readonly kind: "usage"; readonly request: KeyUsageRequest }
  | { readonly kind: "leaseKeys"; readonly id: bigint }
  /** Lists all leases. The leases whose IDs are in `order` come first. */
  | { readonly kind: "leases"; readonly order: BigInt64Array };

/** The encoded repeated field of a response, in memory that can be transferred between threads. */
export type EncodedList = Uint8Array<ArrayBuffer>;

/** The encoded response to a {@link WholeRead}, without its header. */
export interface EncodedRead {
  /** The store's revision at the time of the read. */
  readonly revision: number;
  /** All encoded fields except the repeated field, which is in `list`. */
  readonly head: Uint8Array;
  readonly list: EncodedList;
  /** Number of items in the list. */
  readonly items: number;
  readonly cost?: number;
  /** The list of a range has the pairs as they are stored. These are its consecutive parts, with their sizes before and after inflation. */
  readonly parts?: readonly { readonly storedBytes: number; readonly plainBytes: number }[];
}

export type ReadOutcome =
  | { readonly kind: "read"; readonly result: EncodedRead }
  | { readonly kind: "refused"; readonly status: WireStatus };

export type RangeOnWorker = (
  request: RangeRequest,
  chunk: ChunkPosition,
  done: (result: WorkerRangeResult) => void,
) => boolean;

/** `signal` ends a sort or compare of values early. */
export type ReadOnWorker = (
  read: WholeRead,
  caller: Caller,
  done: (outcome: ReadOutcome | undefined) => void,
  signal?: AbortSignal,
) => void;

/** See checks/derived-figures.ts. */
export interface Repairs {
  /** The ids of the changes with a wrong `size`. */
  readonly sizes?: readonly bigint[];
  /** The amount to add to `saved_bytes`. It stays right if the file is written before the repair. */
  readonly savedBytes?: number;
  readonly dictionary?: boolean;
}

export interface RangeResult {
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  readonly count: number;
  /** The store's revision at the time of the read, not the requested revision. */
  readonly revision: number;
}

export interface HashResult {
  readonly hash: number;
  readonly compactRevision: number;
  readonly hashRevision: number;
  readonly revision: number;
}

/** Observes the state machine's work, for metrics. Its methods return nothing, so a probe cannot affect the state. */
export interface StateProbe {
  /** Called after each entry of the batch. `operation` is undefined if the entry held no command. */
  applied(operation: string | undefined, result: CommandResult): void;
  /** Called with the number of stored changes that a compaction step deleted. */
  deleted(revisions: number): void;
  /** Called often while a batch is applied, also inside one command. */
  readonly onProgress?: (() => void) | undefined;
}

/**
 * Reads the local state. Methods throw WireError for a compacted or future revision. Methods that are given a `caller` also throw WireError
 * if that caller lacks permission. Permissions and data are read from the same SQLite commit. Without a `caller`, a method runs with the
 * server's own permissions.
 */
export interface StateReader {
  /** Current revision: 1 before the first write. */
  revision(): number;
  /** Revision of the last compaction; -1 if there was none. */
  compactRevision(): number;
  /** The revisions that restores and recoveries have skipped, including compacted ones. */
  skips(): readonly Skip[];
  /** Set from a restore until the first leader has raised the revision. */
  plannedSkip(): PlannedSkip | undefined;
  /** The revision that physical compaction has reached on this member. All changes from there on are still stored. */
  sweptRevision(): number;
  /** Approximate size of a revision's tombstones, as far as they are committed and still stored. */
  tombstoneBytes(revision: number): number;
  appliedIndex(): number;
  appliedTerm(): number;
  /** With "stored", the pairs are `StoredKeyValue`s, whose values may be compressed. */
  range(request: RangeRequest, caller?: Caller, form?: "stored"): RangeResult;
  /**
   * Reads one chunk of a range in key order. The request's sort order and filters are ignored. The result has no count, because counting
   * would cost as much as scanning the whole range. A chunk with large values ends early, after `bytesMax` (default: a few megabytes).
   */
  rangeChunk(request: RangeRequest, caller?: Caller, bytesMax?: number): RangeChunk;
  /**
   * Continues a range on a worker thread for one time slice, and calls `done` with the result. Returns false if the
   * worker is busy. Absent if the reader has no worker. Does not check permissions.
   */
  readonly rangeOnWorker?: RangeOnWorker | undefined;
  /** Whether a read would block the event loop for more than about 10 ms. */
  isLongRead(read: WholeRead): boolean;
  /** Whether unmerged keys have slowed down range scans enough to justify a merge of the key index. */
  isScanLoadHigh(): boolean;
  /**
   * Runs a read to completion on a worker thread. The caller's permissions are checked against the same SQLite commit as the data. Calls
   * `done` with undefined if the worker thread is closed. Absent if the reader has no worker.
   */
  readonly readOnWorker?: ReadOnWorker | undefined;
  /** Runs a transaction that has only range operations. Throws if it is not read-only, or if the ranges load more than `bytesMax`. */
  readTxn(
    request: TxnRequest,
    caller?: Caller,
    bytesMax?: number,
  ): { readonly response: TxnResponse; readonly revision: number };
  /**
   * Estimates the work of applying a write transaction, up to `costMax` (default: 1); see txn-cost.ts. A denied write costs 0. For a write
   * with many scans, throws WireError instead if it is denied, or if it reaches the cost 1 and exceeds the limits of txn-scans.ts.
   */
  measureWrite(request: TxnRequest, caller?: Caller, costMax?: number, hasBacklog?: boolean): number;
  /**
   * Returns the changes of up to `revisionsMax` whole revisions starting at `from`, oldest first. Stops after the revision that brings the
   * total size of the encoded key-value pairs to `bytesMax` (default: no limit). With `page`, returns only one page of that result.
   */
  changesSince(from: number, revisionsMax: number, bytesMax?: number, page?: ChangePage): readonly RevisionChanges[];
  /** Returns all leases. The caller needs read permission for every key of every lease. */
  leases(caller?: Caller): readonly Lease[];
  lease(id: bigint): Lease | undefined;
  /** Returns the keys attached to a lease. The caller needs permission for every one of those keys. */
  leaseKeys(id: bigint, accessRequest?: AccessRequest): readonly Uint8Array[];
  /** Throws WireError unless the caller has permission for every key of the lease. Does not read all of the keys. */
  assertLeaseAllowed(accessRequest: AccessRequest, id: bigint): void;
  /** Returns a live view of the auth store. The view includes at least every change that this thread has been notified of. */
  auth(): AuthView;
  /** Throws WireError unless the caller has permission for every key in the range. */
  assertAllowed(accessRequest: AccessRequest, range: KeyRange): void;
  members(): readonly Member[];
  /** Whether this ID belongs to a removed member, which can never rejoin. */
  isRemoved(id: bigint): boolean;
  /** Returns the IDs of all removed members, sorted. */
  removedMembers(): readonly bigint[];
  alarms(): readonly Alarm[];
  /** Set if a cutover has moved the data to another cluster. Only the state of a running member reports it. */
  moved(): Moved | undefined;
  /** The `memberVersion` that all members support, as x.y.0; undefined until a new cluster has agreed on a version. */
  clusterVersion(): string | undefined;
  /** The bytes that compression saves in the stored history, as of the last SQLite commit. 0 if no value is compressed. */
  savedBytes(): number;
  /** The member version that a downgrade targets, as x.y.0; undefined if no downgrade is in progress. */
  downgradeTarget(): string | undefined;
  /** The number of times that the trust document has been set. */
  trustVersion(): number;
  /** The CAs, join tokens and client certificates of a cluster created with `litecd init`, as JSON; otherwise undefined. */
  trustDocument(): string | undefined;
  /** The time of the cluster's first time mark, in Unix ms. Undefined before that mark, or if an earlier release applied it. */
  createdMs(): number | undefined;
  /** The latest reliable timestamp, in Unix seconds; 0 if there is none. */
  reliableSeconds(): number;
  /**
   * Returns the revision that was current at the end of a Unix second. With `milliseconds`, returns the revision at the end of that
   * millisecond within the second.
   */
  revisionAt(seconds: number, milliseconds?: number): RevisionAtTime;
  /** Counts the space of a page of keys, with their history. Throws WireError FutureRev or Compacted. */
  keyUsage(request: KeyUsageRequest, caller?: Caller): Omit<KeyUsageResponse, "header">;
  /** Returns the timestamp and author of a revision, provided that the revision changed a key in the requested range. */
  timestamp(request: TimestampRequest, caller?: Caller): TimestampResult;
  hashKv(revision: number): HashResult;
  /** Visits the history as etcd stores it, oldest first. `name` is valid only during the call. */
  forEachEtcdEntry(compactRevision: number, visit: (name: Uint8Array, value: Uint8Array) => void): void;
  /**
   * Computes the HashKV result at a compaction's revision, as if that compaction had not happened yet. Returns undefined if some of the
   * required changes have already been deleted.
   */
  hashCompaction(compaction: Compaction): HashResult | undefined;
  /** Returns a hash of the entire state. The result can be compared between litecd members, but not with etcd. */
  hashAll(): number;
  /** Returns the last few stored values of the rolling state hash, oldest first. */
  stateMarks(): readonly StateMark[];
  /** Returns the position and the rolling hash of the last SQLite commit, which may be behind the applied index. */
  committedState(): CommittedState;
  backupTimeline(): BackupTimeline | undefined;
  size(): StateSize;
}

/**
 * One step of a WAL checkpoint. All but `most` run on the connection that writes.
 *
 * - `most`: checkpoints the frames written so far, while another connection continues to write.
 * - `rest`: checkpoints the remaining frames.
 * - `truncate`: does the same as `rest`, and also truncates the WAL file.
 * - `restart`: does the same as `rest`, and also starts the WAL again at its first frame. The file keeps its size.
 * - `shrink`: frees a few megabytes at the end of the WAL file, if they are unused.
 * - `suspend`: turns automatic checkpoints off until the next `truncate`. Precedes a long read.
 */
export type CheckpointPart = "most" | "rest" | "truncate" | "restart" | "shrink" | "suspend";

/** The information needed to locate the pages of one SQLite commit. */
export interface CommitPages {
  readonly pageCount: number;
  /** Number of WAL frames up to the commit; 0 if all of them were already checkpointed. */
  readonly walFrames: number;
}

/** Describes the SQLite commit that a read point pins: its last applied entry, and the location of its pages. */
export interface ReadPointInfo extends CommitPages {
  readonly index: number;
  readonly term: number;
  readonly revision: number;
}

/**
 * A read point: an open read transaction that pins the pages of one SQLite commit. The WAL keeps growing until the read point is released.
 */
export interface HeldReadPoint {
  readonly facts: ReadPointInfo;
  release(): void;
}

/** One member's state: applies entries, serves reads and maintains the state file. */
export interface State {
  /**
   * Applies committed entries in order. With group commit, the SQLite transaction may stay open. Readers on all connections see the result
   * at once, except for revision timestamps and hashes, which need a {@link State.commit} first.
   */
  apply(entries: readonly Entry[], probe?: StateProbe): readonly Applied[];
  /** Commits the open SQLite transaction, if there is one. Does not sync. */
  commit(): void;
  /** Merges up to `keysMax` recently changed keys into the key index. Returns the approximate number of keys left, 0 only if there are none. */
  mergeStep(keysMax: number): number;
  /** Returns the number of frames in the SQLite WAL, or undefined while a transaction is open. */
  walFrames(): number | undefined;
  readonly reader: StateReader;
  /** Name of the state file, without the directory. */
  readonly file: string;
  /** Makes everything applied so far durable, and returns the applied index. */
  makeDurable(): number;
  /**
   * Runs one step of physical compaction over at most `rowsMax` rows (default 1000), for the compactions up to revision `upTo` (default:
   * all). Returns false when nothing is left to do.
   */
  compactStep(rowsMax?: number, probe?: StateProbe, upTo?: number): boolean;
  /** Runs the integrity self-check on up to `rowsMax` more rows, and makes its repairs. Throws a StorageFailure (`corrupt`) if it fails. */
  check(rowsMax: number): CheckStep;
  /** Makes the repairs that the self-check of another connection has returned. */
  repair(repairs: Repairs): void;
  /** Checkpoints the WAL. Does a bounded amount of work; called when the member is idle. */
  checkpoint(part: CheckpointPart): void;
  /** Writes a consistent copy without free pages to `path`, which must not exist. The copy is durable on return. */
  exportTo(path: string): void;
  /**
   * Merges the key index, commits, and opens a read point. Returns undefined if the cluster version requires an older schema. In that case use
   * `exportTo`, which can convert the schema.
   */
  holdReadPoint(): HeldReadPoint | undefined;
  /** Opens a copy of the state in the same directory, so that entries can be applied to the copy. The caller must close the copy. */
  openCopy(file: string): StateCopy;
  /**
   * Switches to another state file in the same directory and deletes the old file. The `commit` callback must record the new file name in
   * the log store. The old file remains current until `commit` returns. The reader stays valid.
   */
  switchFile(file: string, commit: () => void): void;
  close(): void;
}

/**
 * How a copy catches up. With `throttled` and `unthrottled`, the original state is still applying entries. With `paused`, it waits for the
 * copy.
 */
export type CopyPace = "throttled" | "unthrottled" | "paused";

/** A copy of the state in a separate file. The copy can replace the original once both have applied the same entries. */
export interface StateCopy {
  /** Name of the copy's file, without the directory. */
  readonly file: string;
  /** Applies entries to the copy. If the disk is full, throws ExportFailed, and the copy can no longer be used. */
  apply(entries: readonly Entry[], pace: CopyPace): void;
  /** Makes everything applied so far durable. Unless `paused`, first merges the key index. Throws ExportFailed if the disk is full. */
  makeDurable(pace: CopyPace): void;
  /** Safe to call after a failure. */
  close(): void;
}

/** Bytes in the state file: allocated pages and pages in use. */
export interface StateSize {
  readonly allocatedBytes: number;
  readonly inUseBytes: number;
}
