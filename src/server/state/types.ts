/**
 * The replicated state as the rest of the server sees it: what applying returns, and what can be read. Revisions, indexes and terms
 * are safe integers here, which 100 000 writes a second reach the end of in 2 800 years; wire messages carry bigint.
 */
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import type { RangeRequest, TxnRequest, TxnResponse } from "../../../proto/gen/etcd/rpc.js";
import type { Command } from "../../../proto/gen/internal/command.js";
import type { WireStatus } from "../../../proto/status.js";
import type { Entry, Membership, MembershipChange } from "../raft/types.js";
import type { StoredMember } from "../raft-log/types.js";
import type { CheckStep } from "../sqlite/database.js";
import type { AuthChange, AuthView, Caller } from "./auth-types.js";
import type { Moment } from "./moments.js";
import type { Demand, KeyRange } from "./permissions.js";
import type { StoredLease, StoredMark } from "./small-tables.js";
import type { RevisionThen } from "./time-queries.js";

export type CommandBody = NonNullable<Command["body"]>;

/** The call that waits for a command: see proto/internal/command.proto. */
export interface RequestId {
  readonly origin: bigint;
  readonly boot: number;
  readonly sequence: number;
}

/** What one log entry did. `request` is undefined for the leader's empty entry. */
export interface Applied {
  readonly index: number;
  readonly term: number;
  readonly request: RequestId | undefined;
  readonly result: CommandResult;
  /** The changes of one revision, in the order they happened; undefined if the revision did not move. */
  readonly changes: AppliedChanges | undefined;
  /** Leases that came, went or were checkpointed by this entry, so that the expiry clock can follow. */
  readonly leases: readonly LeaseChange[];
  /** What a `change` entry did to the membership; absent for every other entry. */
  readonly membership?: MembershipChange;
  /** What it did to users, roles, permissions or tokens; absent where it did nothing to them. */
  readonly auth?: AuthChange;
  /** Absent where it compacted nothing. */
  readonly compaction?: Compaction;
}

/** A move of the compact revision; `previous` is -1 if it was the first. */
export interface Compaction {
  readonly revision: number;
  readonly previous: number;
}

/** A response without cluster_id, member_id and raft_term, which the api adds; or a failure that every member agrees on. */
export type CommandResult =
  | { readonly kind: "ok"; readonly revision: number; readonly response: CommandResponse }
  | { readonly kind: "failed"; readonly revision: number; readonly status: WireStatus };

/** The response part of each command, in wire form (bigint), headers undefined except inside transactions. */
export type CommandResponse =
  | { readonly kind: "put"; readonly previous: KeyValue | undefined }
  /** If `list` is set, it replaces `previous`. */
  | {
      readonly kind: "deleteRange";
      readonly deleted: number;
      readonly previous: readonly KeyValue[];
      readonly list?: EncodedList;
    }
  /** If `list` is set, it replaces the responses of the operations. */
  | { readonly kind: "txn"; readonly response: TxnOutcome; readonly list?: EncodedList }
  | { readonly kind: "compact" }
  | { readonly kind: "leaseGrant"; readonly id: bigint; readonly ttlSeconds: number }
  | { readonly kind: "leaseRevoke" }
  | { readonly kind: "alarm"; readonly alarms: readonly Alarm[] }
  /** All members as the change left them; the response of `change` entries. */
  | { readonly kind: "members"; readonly members: readonly Member[] }
  /** A token was given out that ends with the index of its entry. */
  | { readonly kind: "token"; readonly index: number }
  | { readonly kind: "none" };

export type TxnOutcome = TxnResponse;

/** A revision can hold a million changes, and iterating may unpack them: use `counts` where that is enough. */
export interface AppliedChanges {
  readonly revision: number;
  readonly counts: ChangeCounts;
  readonly changes: Iterable<Change>;
}

export interface ChangeCounts {
  readonly puts: number;
  /** Puts of keys that did not exist. */
  readonly creations: number;
  readonly deletes: number;
  /** Keys and values of the puts. */
  readonly putBytes: number;
  /** Keys of the deletes. */
  readonly deleteBytes: number;
}

export interface RevisionChanges {
  readonly revision: number;
  readonly changes: readonly Change[];
  /** Set on the last element of a {@link ChangePage} that is full: where the next page starts, possibly inside this revision. */
  readonly next?: ChangePosition;
}

export interface ChangePosition {
  readonly revision: number;
  /** Of a change inside the revision. */
  readonly position: number;
}

/** Splits a long read of changes. A page holds at least one change. */
export interface ChangePage {
  /** Where to start inside the first revision. */
  readonly position: number;
  readonly changesMax: number;
  readonly bytesMax: number;
}

/** One put or delete. `kv` of a delete holds only key and mod_revision. `previous` is the pair it replaced, if any. */
export interface Change {
  readonly kind: "put" | "delete";
  readonly kv: KeyValue;
  /** Reads the replaced pair; undefined when there was none or it is compacted. Lazy: only watchers with prev_kv ask. */
  previous(): KeyValue | undefined;
}

export type LeaseChange =
  | { readonly kind: "granted"; readonly id: bigint; readonly ttlSeconds: number }
  | { readonly kind: "revoked"; readonly id: bigint }
  /** What the leader said is left of it; 0: its full time again. */
  | { readonly kind: "checkpointed"; readonly id: bigint; readonly remainingSeconds: number };

export interface Alarm {
  readonly memberId: bigint;
  readonly type: "NOSPACE" | "CORRUPT";
}

export type Lease = StoredLease;
export type Member = StoredMember;

/** The rolling hash of the state as it was when the entry `index` was applied: the same on every member. */
export type StateMark = StoredMark;

/** A part of a range as it is stored: its pairs in wire form, and whether others follow. */
export interface RangePiece {
  readonly pairs: readonly Uint8Array[];
  readonly more: boolean;
  /** As of {@link RangeResult}. */
  readonly revision: number;
}

/** A piece of a range that another thread is to read. */
export interface PieceAside {
  /** How large it is to be. */
  readonly keys: number;
  readonly bytes: number;
  /** What was read already: it is read again only if there is a newer revision by now. */
  readonly lastKey: Uint8Array | undefined;
  readonly revision: number;
}

/** A part of a range, read by another thread. */
export interface RangeTurn {
  /** It begins where the range does, and not after {@link PieceAside.lastKey}. */
  readonly isAnew: boolean;
  /** As of {@link RangeResult}. */
  readonly revision: number;
  /** As the field `kvs` of an answer. */
  readonly pairs: Uint8Array<ArrayBuffer>;
  readonly taken: number;
  readonly more: boolean;
  /** The last pair of them in wire form. */
  readonly last: Uint8Array | undefined;
}

/** A read that cannot be split into pieces. */
export type WholeRead =
  | { readonly kind: "range"; readonly request: RangeRequest }
  /** As {@link StateReader.rangePiece}. */
  | { readonly kind: "piece"; readonly request: RangeRequest }
  | { readonly kind: "txn"; readonly request: TxnRequest }
  | { readonly kind: "leaseKeys"; readonly id: bigint }
  /** `order` has the ids that are listed first. */
  | { readonly kind: "leases"; readonly order: BigInt64Array };

/** The repeated field of a response in wire form, in memory that can be transferred between threads. */
export type EncodedList = Uint8Array<ArrayBuffer>;

/** The response to a {@link WholeRead} in wire form, without its header. */
export interface EncodedRead {
  /** As of {@link RangeResult}. */
  readonly revision: number;
  /** The fields other than the list. */
  readonly head: Uint8Array;
  readonly list: EncodedList;
  /** Length of the list. */
  readonly items: number;
}

export type ReadOutcome =
  | { readonly kind: "read"; readonly result: EncodedRead }
  | { readonly kind: "refused"; readonly status: WireStatus };

export type RangeAside = (request: RangeRequest, piece: PieceAside, done: (turn: RangeTurn) => void) => boolean;

export type WholeAside = (read: WholeRead, caller: Caller, done: (outcome: ReadOutcome | undefined) => void) => void;

export interface RangeResult {
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  readonly count: number;
  /** The store's revision when it was read, never the one that was asked for. */
  readonly revision: number;
}

export interface HashResult {
  readonly hash: number;
  readonly compactRevision: number;
  readonly hashRevision: number;
  readonly revision: number;
}

/** Applies committed entries, in order, each batch in one transaction together with the applied index. */
export interface Machine {
  apply(entries: readonly Entry[], probe?: StateProbe): readonly Applied[];
}

/** Told of work as it is done, for metrics. It gives nothing back, so nothing of it can reach the state. */
export interface StateProbe {
  /** The next entry of the batch was applied; `operation` is undefined if it held no command. */
  applied(operation: string | undefined, result: CommandResult): void;
  /** A step of a compaction has deleted so many stored revisions. */
  deleted(revisions: number): void;
}

/**
 * Reads of the local state. They throw WireError for revisions that are compacted or in the future. Those that are given a
 * caller throw WireError too if it has no right to what they read, as of the very same commit; without one, they are for the
 * server itself.
 */
export interface StateReader {
  /** Current revision: 1 before the first write. */
  revision(): number;
  /** Revision of the last compaction; -1 if there was none. */
  compactRevision(): number;
  appliedIndex(): number;
  appliedTerm(): number;
  range(request: RangeRequest, caller?: Caller): RangeResult;
  /**
   * Keys in their own order, without the count, which costs as much as all keys of the range: for reads in pieces. Order and
   * filters of the request are not looked at. A piece of large pairs ends before the limit, after a few megabytes.
   */
  rangePiece(request: RangeRequest, caller?: Caller): RangePiece;
  /**
   * Lets another thread read a range at the newest revision, as far as it comes in one turn, and calls `done` with that. False if none is
   * free; absent if the reader has none. Whether the caller may read it is not looked at.
   */
  readonly rangeAside?: RangeAside | undefined;
  /** Whether a range has more keys than so many, at any revision. */
  hasMoreKeys(request: RangeRequest, than: number): boolean;
  /** Whether a read would block the event loop for more than about 10 ms. */
  isLongRead(read: WholeRead): boolean;
  /**
   * Lets another thread perform a read, however long it takes, and check the caller's permissions against the same commit. Calls `done`
   * with undefined if that thread is closed. Absent if the reader has none.
   */
  readonly wholeAside?: WholeAside | undefined;
  /** A transaction that holds only range operations. Throws if it is not read-only. */
  readTxn(request: TxnRequest, caller?: Caller): { readonly response: TxnOutcome; readonly revision: number };
  /**
   * Changes from a revision on, whole revisions only, oldest first, at most `revisionsMax` of them. Stops after the revision
   * that brings the encoded pairs to `bytesMax` (default: no limit). With `page`, it returns only a part of that.
   */
  changesSince(from: number, revisionsMax: number, bytesMax?: number, page?: ChangePage): readonly RevisionChanges[];
  /** The caller needs to be allowed to read every key of every lease. */
  leases(caller?: Caller): readonly Lease[];
  lease(id: bigint): Lease | undefined;
  /** The caller needs the right to each of the keys. */
  leaseKeys(id: bigint, demand?: Demand): readonly Uint8Array[];
  /** Throws WireError unless the caller has the permission for every key of the lease. Does not read all of its keys. */
  assertLeaseAllowed(demand: Demand, id: bigint): void;
  /** The auth store as of the last entry that this thread was told of, or later; it moves on by itself. */
  auth(): AuthView;
  /** Throws WireError unless the caller has the right to every key of the range. */
  assertAllowed(demand: Demand, range: KeyRange): void;
  members(): readonly Member[];
  /** The configuration that the members make up. */
  membership(): Membership;
  /** Whether this id was a member once and was removed; it can never be one again. */
  isRemoved(id: bigint): boolean;
  /** Every id that was removed, in order. */
  removedMembers(): readonly bigint[];
  alarms(): readonly Alarm[];
  /** What all members understand, as x.y.0 of `memberVersion`; undefined until a new cluster has decided. */
  clusterVersion(): string | undefined;
  /** Version of members that a downgrade goes to, x.y.0; undefined if there is none under way. */
  downgradeTarget(): string | undefined;
  /** The newest reliable time, in seconds since 1970; 0 if there is none. */
  sureSeconds(): number;
  /** The newest revision at the end of a second since 1970, or of one of its milliseconds. */
  revisionAt(seconds: number, milliseconds?: number): RevisionThen;
  /** When a revision was written and through whom, if it has changed a key of the range. */
  moment(request: MomentRequest, caller?: Caller): MomentAnswer;
  hashKv(revision: number): HashResult;
  /** The same as it was before a compaction, at its revision; undefined if some of that is deleted. */
  hashCompaction(compaction: Compaction): HashResult | undefined;
  /** Hash over the whole state, for tests; comparable between members of this implementation only. */
  hashAll(): number;
  /** The last few marks of the rolling hash, oldest first. */
  stateMarks(): readonly StateMark[];
  size(): StateSize;
}

export interface MomentRequest extends KeyRange {
  readonly revision: number;
  /** The change of the revision at which the search begins: 0, or where the last answer says. */
  readonly position: number;
}

export type MomentAnswer =
  | { readonly kind: "found"; readonly moment: Moment & { readonly milliseconds: number } }
  | { readonly kind: "none" }
  /** The revision has so many changes that others are to have a turn first. */
  | { readonly kind: "more"; readonly position: number };

/**
 * `most`: what waits in the write-ahead log, while another connection writes. `rest`: the remainder, by the connection that writes.
 * `truncate`: the same, and the log's file is emptied.
 */
export type CheckpointPart = "most" | "rest" | "truncate";

/** Where the pages of one commit are. */
export interface CommitPages {
  readonly pageCount: number;
  /** Frames of the write-ahead log up to the commit; 0 if the database file already held all of them. */
  readonly walFrames: number;
}

/** A commit of the state file: the last entry that it holds, and where its pages are. */
export interface ReadPointFacts extends CommitPages {
  readonly index: number;
  readonly term: number;
}

/** A read transaction that keeps the pages of a commit in place. The write-ahead log grows until it is released. */
export interface HeldReadPoint {
  readonly facts: ReadPointFacts;
  release(): void;
}

/** The state of one member: applied to, read from, copied and closed. */
export interface State extends Machine {
  readonly reader: StateReader;
  /** Name of the file it lives in, without the directory. */
  readonly file: string;
  /** Makes everything applied so far survive a power cut; returns that applied index. */
  makeDurable(): number;
  /** One step of physical compaction over at most `rowsMax` rows (default 1000); false when nothing is left to do. */
  compactStep(rowsMax?: number, probe?: StateProbe): boolean;
  /** Holds the next rows against what else is stored, `rowsMax` at most. Throws StorageFailure `corrupt`. */
  check(rowsMax: number): CheckStep;
  /** Moves pages from the WAL into the file, bounded work, called from idle turns. */
  checkpoint(part: CheckpointPart): void;
  /** Writes a compact, consistent copy to `path`, durable when this returns. The path must not exist. */
  exportTo(path: string): void;
  /** Holds the latest commit. Undefined if the cluster's version needs an older schema, which only `exportTo` can write. */
  holdReadPoint(): HeldReadPoint | undefined;
  /** Opens a copy in another file of the same directory, to be brought up to date. The caller closes it. */
  openCopy(file: string): StateCopy;
  /**
   * Goes over to another state file of the same directory and deletes the old one. `commit` moves the pointer in the log
   * store; until it returns the old file counts. The reader stays valid.
   */
  switchFile(file: string, commit: () => void): void;
  close(): void;
}

/** Whether the state goes on applying while a copy catches up, or stands still until it has. */
export type CopyPace = "running" | "paused";

/** A copy of a state in a file of its own. It can take the place of the original once it has applied as much. */
export interface StateCopy {
  /** Name of the file it lives in, without the directory. */
  readonly file: string;
  /** Throws ExportFailed if there is no room for it; the copy is of no use then. */
  apply(entries: readonly Entry[], pace: CopyPace): void;
  /** Makes everything applied so far survive a power cut. Throws as `apply` does. */
  makeDurable(): void;
  /** Also after a failure. */
  close(): void;
}

/** Bytes in the state file: allocated pages and pages in use. */
export interface StateSize {
  readonly allocatedBytes: number;
  readonly inUseBytes: number;
}
