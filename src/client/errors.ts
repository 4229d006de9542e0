/**
 * The errors of the client: one class, told apart by `code`, and a few subclasses that carry more. Each says what became of the
 * request (`outcome`), where it was sent and how often it was tried.
 */
import { Code, type StatusName, status } from "../../proto/status.js";
import { errorBrand, longStacks } from "../base/stacks.js";
import { jsonFields } from "./json-form.js";
import type { KeyValue } from "./key-value.js";

/** Whether a write took effect: proof that it did not, proof that it did, or neither. */
export type Outcome = "not-applied" | "unknown" | "applied";

/** Failures that the client itself finds; every other code is a name of the wire-error table. */
export type ClientErrorCode =
  | "Aborted" // the caller's signal; `cause` is its reason
  | "CacheFull" // a cache would hold more than its `keysMax` or `bytesMax`
  | "ClientClosed"
  | "Conflict" // an `ifRevision` or `ifAbsent` guard failed
  | "ConnectFailed" // no endpoint could be reached before the deadline
  | "ConnectionLost" // the transport broke under a request
  | "Decode" // a codec could not read a value
  | "HistoryReplaced" // the store has another past than a watch had seen, as after the restore of an older backup
  | "CredentialsFailed" // the function that provides the password or the token threw; `cause` is what
  | "LeaseLost"
  | "LockLost" // a lock, permit or leadership is not held any more
  | "SlowConsumer"
  | "SnapshotCorrupt"
  | "TimedOut" // the caller's deadline
  | "TimeUnknown" // the server does not know which revision it had at a time
  | "UnknownMember" // no endpoint is the member that was named
  | "Unsupported" // the server does not know the method
  | "WrongCluster" // an endpoint is of another cluster, or two are separate stores
  | "Other"; // a status that no table names: see `grpcStatus` and `serverMessage`

/** What went wrong: a name of etcd's own errors, such as "LeaseNotFound", or a failure that the client found. */
export type EtcdErrorCode = StatusName | ClientErrorCode;

/** What an error says besides its text. */
export interface EtcdErrorFacts {
  /** What went wrong. */
  readonly code: EtcdErrorCode;
  /** gRPC status number; 0 if no gRPC call failed. */
  readonly grpcStatus: number;
  /** Whether a write took effect. */
  readonly outcome: Outcome;
  /** The endpoint of the last attempt. */
  readonly endpoint?: string | undefined;
  /** How often the request was sent; 0 if absent. */
  readonly attempts?: number | undefined;
  /** Whether the same request may well succeed later; false if absent. */
  readonly retryable?: boolean | undefined;
  /** The server's own words; empty when the failure is the client's finding. */
  readonly serverMessage?: string | undefined;
  /** What lay underneath. */
  readonly cause?: unknown;
}

/** The only error class of the client, decided by `code`; `cause` keeps what lay underneath. */
export class EtcdError extends Error {
  /** The name of the class. */
  override readonly name: string = "EtcdError";
  /** What went wrong, for programs to compare. */
  readonly code: EtcdErrorCode;
  /** gRPC status number; 0 if no gRPC call failed (a lost lease, a failed guard). */
  readonly grpcStatus: number;
  /** Whether the write took effect; the first thing to look at before repeating it. */
  readonly outcome: Outcome;
  /** The endpoint of the last attempt, if there was one. */
  readonly endpoint?: string;
  /** How often the request was tried. */
  readonly attempts: number;
  /** Whether the same request may well succeed later. Look at `outcome` before a write is repeated. */
  readonly retryable: boolean;
  /** The text as the server sent it, such as "etcdserver: lease already exists"; empty if no server spoke. */
  readonly serverMessage: string;

  constructor(message: string, facts: EtcdErrorFacts) {
    const end = longStacks();
    super(message, facts.cause === undefined ? undefined : { cause: facts.cause });
    end();
    this.code = facts.code;
    this.grpcStatus = facts.grpcStatus;
    this.outcome = facts.outcome;
    if (facts.endpoint !== undefined) this.endpoint = facts.endpoint;
    this.attempts = facts.attempts ?? 0;
    this.retryable = facts.retryable ?? false;
    this.serverMessage = facts.serverMessage ?? "";
    Object.defineProperty(this, errorBrand, { value: true });
  }

  /** True also for an error of this class from another loaded copy of this package. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    const isOwn = (type: typeof EtcdError): boolean => Function.prototype[Symbol.hasInstance].call(type, value);
    if (isOwn(this)) return true;
    return isEtcdError(value) && !isOwn(EtcdError) && (this === EtcdError || this.name === value.name);
  }

  /** For JSON.stringify: all it says but its stack and `cause`, which may quote a value; revisions and ids as text. */
  toJSON(): object {
    const { name, message } = this;
    return { name, message, ...jsonFields(this) };
  }
}

/** Something needs history that compaction removed. `compactRevision` is 0n if the server did not tell. */
export class CompactedError extends EtcdError {
  override readonly name = "CompactedError";
  /** The oldest revision that can still be read; 0n if the server did not tell. */
  readonly compactRevision: bigint;
  /**
   * The revision that was asked for: a read's revision, or the next one a watch would have delivered. 0n if it was neither,
   * but a compaction or a transaction.
   */
  readonly resumeRevision: bigint;

  constructor(
    revisions: {
      /** The oldest revision that is left; 0n if it is not known. */
      compactRevision: bigint;
      /** The revision that was asked for; 0n if none was. */
      resumeRevision: bigint;
    },
    facts: Partial<EtcdErrorFacts>,
  ) {
    const { compactRevision, resumeRevision } = revisions;
    const known = compactRevision > 0n || resumeRevision > 0n;
    const text = `revision ${resumeRevision} is gone: the store is compacted at ${compactRevision}`;
    super(known ? text : status.Compacted.message, {
      grpcStatus: status.Compacted.code,
      outcome: "not-applied",
      serverMessage: status.Compacted.message,
      ...facts,
      code: "Compacted",
    });
    this.compactRevision = compactRevision;
    this.resumeRevision = resumeRevision;
  }
}

/**
 * The store has another past than the one that a watch had seen: an older backup was restored, or its files were lost. No revision
 * from before means there what it meant, and what was made of the watch has to be made anew, from a read.
 */
export class HistoryReplacedError extends EtcdError {
  override readonly name = "HistoryReplacedError";
  /** Of the store now; 0n if it did not tell. */
  readonly revision: bigint;
  /** The next revision that the watch would have delivered, in the past that is gone. */
  readonly resumeRevision: bigint;

  constructor(
    revisions: {
      /** Of the store now; 0n if it is not known. */
      revision: bigint;
      /** The revision that was to come next. */
      resumeRevision: bigint;
    },
    endpoint?: string,
  ) {
    const { revision, resumeRevision } = revisions;
    const now = revision === 0n ? "" : `, and is at revision ${revision}`;
    const text =
      `the store has another history than the one that was watched up to revision ${resumeRevision - 1n}${now}: ` +
      "it was restored from a backup, or has lost its data. Read everything again, and watch from there";
    super(text, { code: "HistoryReplaced", grpcStatus: Code.OK, outcome: "not-applied", endpoint, attempts: 1 });
    this.revision = revision;
    this.resumeRevision = resumeRevision;
  }
}

/**
 * "expired": it ran out, and was not to be renewed. "revoked": the server does not know it any more. "unreachable": no
 * renewal was answered in time. "closed": with its client.
 */
export type LeaseLostReason = "expired" | "revoked" | "unreachable" | "closed";

/** The lease can no longer be relied on; its keys are gone or may go at any moment. */
export class LeaseLostError extends EtcdError {
  override readonly name = "LeaseLostError";
  /** The lease that is lost. */
  readonly leaseId: bigint;
  /** How it was lost. */
  readonly reason: LeaseLostReason;

  constructor(leaseId: bigint, reason: LeaseLostReason, cause?: unknown) {
    super(`lease ${leaseId.toString(16).padStart(16, "0")} is lost: ${reason}`, {
      code: "LeaseLost",
      grpcStatus: Code.OK,
      outcome: "not-applied",
      cause,
    });
    this.leaseId = leaseId;
    this.reason = reason;
  }
}

/** A guard failed. `current` is the key as the same transaction saw it, if it was `ifRevision` or `ifAbsent`. */
export class ConflictError extends EtcdError {
  override readonly name = "ConflictError";
  /** The key as it is; undefined if it does not exist, or if more than one key was guarded. */
  readonly current?: KeyValue<Uint8Array>;

  constructor(
    message: string,
    current: KeyValue<Uint8Array> | undefined,
    facts: Pick<EtcdErrorFacts, "attempts" | "retryable"> = {},
  ) {
    super(message, { ...facts, code: "Conflict", grpcStatus: Code.OK, outcome: "not-applied" });
    if (current !== undefined) this.current = current;
  }
}

/** A watch with `overflow: "error"` was read too slowly; a new watch from `resumeRevision` loses nothing. */
export class SlowConsumerError extends EtcdError {
  override readonly name = "SlowConsumerError";
  /** Where a new watch has to begin. */
  readonly resumeRevision: bigint;

  constructor(resumeRevision: bigint) {
    super(`the watch was read too slowly; resume from revision ${resumeRevision}`, {
      code: "SlowConsumer",
      grpcStatus: Code.OK,
      outcome: "not-applied",
    });
    this.resumeRevision = resumeRevision;
  }
}

/** Errors of codecs whose words do not quote the value. */
const discreet = new WeakSet<object>();

/** For a codec of this package that cannot read a value: `why` must not quote it. */
export function unreadable(why: string): TypeError {
  const error = new TypeError(why);
  discreet.add(error);
  return error;
}

/**
 * A value that its codec could not read. Says where it is and not what it is; `cause` is the codec's own error. What is wrong is in the
 * text if `json` found it, and otherwise in the cause alone, which may quote the value.
 */
export class DecodeError extends EtcdError {
  override readonly name = "DecodeError";
  /** The key whose value it is, as UTF-8 text. */
  readonly key: string;
  /** The revision that wrote the value. */
  readonly modRevision: bigint;

  constructor({ key, modRevision }: Pick<DecodeError, "key" | "modRevision">, cause: unknown) {
    const why = cause instanceof Error && discreet.has(cause) ? `: ${cause.message}` : "";
    super(`the value of ${JSON.stringify(key)} at revision ${modRevision} cannot be decoded${why}`, {
      code: "Decode",
      grpcStatus: Code.OK,
      outcome: "applied",
      cause,
    });
    this.key = key;
    this.modRevision = modRevision;
  }
}

/** The server is older than what was asked of it, and did nothing; another member may well know the method. */
export class UnsupportedError extends EtcdError {
  override readonly name = "UnsupportedError";
  /** The method's path, such as `/etcdserverpb.Auth/AuthStatus`. */
  readonly method: string;

  /** The outcome is "not-applied" unless an earlier attempt left it open. */
  constructor(
    method: string,
    facts: Omit<EtcdErrorFacts, "code" | "outcome"> & Partial<Pick<EtcdErrorFacts, "outcome">>,
    message = `the server does not know ${method}`,
  ) {
    super(message, { outcome: "not-applied", ...facts, code: "Unsupported" });
    this.method = method;
  }
}

/** The server does not know which revision it had at a time: it is compacted, or older than the first time that was kept. */
export class TimeUnknownError extends EtcdError {
  override readonly name = "TimeUnknownError";
  /** The first time that is known; absent if there is none. */
  readonly earliest?: Date;

  constructor(asked: Date, earliest: Date | undefined) {
    const known =
      earliest === undefined ? "no revision has a time" : `the first time that is known is ${earliest.toISOString()}`;
    const text = `the store as of ${asked.toISOString()} is not known: ${known}`;
    super(text, { code: "TimeUnknown", grpcStatus: Code.OK, outcome: "not-applied" });
    if (earliest !== undefined) this.earliest = earliest;
  }
}

/**
 * A snapshot that did not arrive whole: its digest does not fit (code "SnapshotCorrupt") or its stream broke (the code
 * of that failure). The data of the cluster is untouched; where `retryable` is true, a new download may succeed. It
 * begins anew, since no server sends the rest of a snapshot.
 */
export class SnapshotError extends EtcdError {
  override readonly name = "SnapshotError";
  /** How far it came. */
  readonly receivedBytes: number;

  constructor(message: string, receivedBytes: number, facts: Omit<EtcdErrorFacts, "outcome">) {
    super(message, { ...facts, outcome: "not-applied" });
    this.receivedBytes = receivedBytes;
  }
}

/** Which class the errors of a code are of, for those that have one of their own. */
export interface EtcdErrorClasses {
  /** History that is gone. */
  readonly Compacted: CompactedError;
  /** A guard that failed. */
  readonly Conflict: ConflictError;
  /** A value that its codec could not read. */
  readonly Decode: DecodeError;
  /** A store with another past than before. */
  readonly HistoryReplaced: HistoryReplacedError;
  /** A lease that is lost. */
  readonly LeaseLost: LeaseLostError;
  /** A watch that was read too slowly. */
  readonly SlowConsumer: SlowConsumerError;
  /** A snapshot that did not arrive whole. */
  readonly SnapshotCorrupt: SnapshotError;
  /** A time whose revision is not known. */
  readonly TimeUnknown: TimeUnknownError;
  /** A method that the server does not know. */
  readonly Unsupported: UnsupportedError;
}

/**
 * True for an EtcdError of any loaded copy of this package, and of the given code if one is named: the error then has what
 * the class of that code has, such as `compactRevision`.
 */
export function isEtcdError<Code extends keyof EtcdErrorClasses>(
  error: unknown,
  code: Code,
): error is EtcdErrorClasses[Code];
/** True for an EtcdError of any loaded copy of this package, and of the given code if one is named. */
export function isEtcdError(error: unknown, code?: EtcdErrorCode): error is EtcdError;
export function isEtcdError(error: unknown, code?: EtcdErrorCode): boolean {
  if (typeof error !== "object" || error === null || !(errorBrand in error)) return false;
  return code === undefined || ("code" in error && error.code === code);
}

/**
 * True if a watch cannot go on because the history that it needs is gone, by a compaction or with the store's whole past: what it
 * kept up to date has to be read again.
 */
export function isHistoryGone(error: unknown): error is CompactedError | HistoryReplacedError {
  return isEtcdError(error, "Compacted") || isEtcdError(error, "HistoryReplaced");
}

const byMessage = new Map<string, StatusName>(
  (Object.keys(status) as StatusName[]).map((name) => [status[name].message, name]),
);

/** How long a message was and might have been, where gRPC says that it was too long for its receiver. */
export function oversizeIn(message: string): { readonly bytes: number; readonly bytesMax: number } | undefined {
  const [, bytes, bytesMax] = /message larger than max \((\d+) vs\.? (\d+)\)/.exec(message) ?? [];
  return bytes === undefined ? undefined : { bytes: Number(bytes), bytesMax: Number(bytesMax) };
}

/** The name of a server's text in the wire-error table. Texts are compared here and above, and nowhere else. */
export function statusName(serverMessage: string): StatusName | undefined {
  return byMessage.get(serverMessage);
}
