/**
 * The client's errors: `EtcdError`, and a few subclasses with extra fields. The `code` field identifies the kind of error. Every error also
 * reports the endpoint, the number of attempts, and whether the request was applied (`outcome`).
 */

import { Code, type StatusName, status } from "../../proto/status.js";
import { isError } from "../base/error-values.js";
import { globalSingleton } from "../base/global-singleton.js";
import { errorBrand, raiseStackTraceLimit } from "../base/stack-traces.js";
import { jsonFields } from "./json/json-form.js";
import type { KeyValue } from "./kv/key-value.js";

/** Whether a write took effect: definitely not, possibly, or definitely. */
export type Outcome = "not-applied" | "unknown" | "applied";

/** Codes of errors that the client detects itself. All other codes name errors returned by the server. */
export type ClientErrorCode =
  | "Aborted" // the caller's signal aborted; `cause` is its reason
  | "CacheFull" // a cache would exceed its `keysMax` or `bytesMax`
  | "ClientClosed"
  | "Conflict" // an `ifRevision` or `ifAbsent` condition failed
  | "ConnectFailed" // no endpoint could be reached before the deadline
  | "ConnectionLost" // the connection broke during a request
  | "Decode" // a codec could not decode a value
  | "HistoryReplaced" // the store's history differs from what a watch saw, as after a restore from an older backup
  | "CredentialsFailed" // the password or token provider threw; `cause` is its error
  | "LeaseLost"
  | "LockLost" // a lock, permit or leadership was lost
  | "SlowConsumer"
  | "SnapshotCorrupt"
  | "TimedOut" // the call's deadline passed
  | "TimeUnknown" // the server cannot map a time to a revision
  | "UnknownMember" // no endpoint belongs to the target member
  | "Unsupported" // the server does not implement the method
  | "WrongCluster" // an endpoint belongs to another cluster, or two endpoints are separate stores
  | "Other"; // an unrecognized status; see `grpcStatus` and `serverMessage`

/** An error code: either the name of an etcd error, such as "LeaseNotFound", or a {@link ClientErrorCode}. */
export type EtcdErrorCode = StatusName | ClientErrorCode;

/** The fields of an EtcdError other than its message. */
export interface EtcdErrorFacts {
  /** The error code. */
  readonly code: EtcdErrorCode;
  /** The gRPC status code, or 0 if no gRPC call failed. */
  readonly grpcStatus: number;
  /** Whether a write took effect. */
  readonly outcome: Outcome;
  /** The endpoint of the last attempt. */
  readonly endpoint?: string | undefined;
  /** The number of attempts. Defaults to 0. */
  readonly attempts?: number | undefined;
  /** Whether the same request may succeed later. Defaults to false. */
  readonly retryable?: boolean | undefined;
  /** The server's error message. Empty if the client detected the error. */
  readonly serverMessage?: string | undefined;
  /** The underlying error. */
  readonly cause?: unknown;
}

/** The base class of the client's errors. Use `code` to distinguish them. `cause` holds the underlying error, if any. */
export class EtcdError extends Error {
  /** The name of the class. */
  override readonly name: string = "EtcdError";
  /** A machine-readable error code. */
  readonly code: EtcdErrorCode;
  /** The gRPC status code, or 0 if no gRPC call failed (as with a lost lease or a failed condition). */
  readonly grpcStatus: number;
  /** Whether the write took effect. Check this before retrying a write. */
  readonly outcome: Outcome;
  /** The endpoint of the last attempt, if there was one. */
  readonly endpoint?: string;
  /** The number of attempts. */
  readonly attempts: number;
  /** Whether the same request may succeed later. Check `outcome` before retrying a write. */
  readonly retryable: boolean;
  /** The server's error message, such as "etcdserver: lease already exists". Empty if the error did not come from a server. */
  readonly serverMessage: string;

  constructor(message: string, facts: EtcdErrorFacts) {
    const end = raiseStackTraceLimit();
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

  /** Makes `instanceof` also match errors from another loaded copy of this package. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    const isOwn = (type: typeof EtcdError): boolean => Function.prototype[Symbol.hasInstance].call(type, value);
    if (isOwn(this)) return true;
    return isEtcdError(value) && !isOwn(EtcdError) && (this === EtcdError || this.name === value.name);
  }

  /**
   * Returns the fields for `JSON.stringify`, with revisions and IDs as strings. Omits the stack, and omits `cause` because it may quote a
   * stored value.
   */
  toJSON(): object {
    const { name, message } = this;
    return { name, message, ...jsonFields(this) };
  }
}

/**
 * Returns an error's fields, for building a variant of that error.
 *
 * @internal
 */
export function errorFacts(error: EtcdError): EtcdErrorFacts {
  const { code, grpcStatus, outcome, endpoint, attempts, retryable, serverMessage, cause } = error;
  return { code, grpcStatus, outcome, endpoint, attempts, retryable, serverMessage, cause };
}

/** The request needs history that has been compacted. */
export class CompactedError extends EtcdError {
  override readonly name = "CompactedError";
  /** The oldest revision that can still be read, or 0n if the server did not report it. */
  readonly compactRevision: bigint;
  /**
   * The revision that a read requested, or the next revision that a watch would have delivered. 0n if the failed request was a compaction
   * or a transaction.
   */
  readonly resumeRevision: bigint;

  constructor(
    revisions: {
      /** The oldest remaining revision, or 0n if it is unknown. */
      compactRevision: bigint;
      /** The requested revision, or 0n if there was none. */
      resumeRevision: bigint;
    },
    facts: Partial<EtcdErrorFacts>,
  ) {
    const { compactRevision, resumeRevision } = revisions;
    const known = compactRevision > 0n || resumeRevision > 0n;
    const text = `revision ${resumeRevision} has been compacted: the compaction revision is ${compactRevision}`;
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
 * The store's history differs from the history that a watch has seen, because an older backup was restored or the store lost its data.
 * Earlier revisions are no longer valid. Read the keys again and rebuild any state that was derived from the watch.
 */
export class HistoryReplacedError extends EtcdError {
  override readonly name = "HistoryReplacedError";
  /** The store's current revision, or 0n if the server did not report it. */
  readonly revision: bigint;
  /** The next revision that the watch would have delivered in the old history. */
  readonly resumeRevision: bigint;

  constructor(
    revisions: {
      /** The store's current revision, or 0n if it is unknown. */
      revision: bigint;
      /** The next revision that the watch expected. */
      resumeRevision: bigint;
    },
    endpoint?: string,
  ) {
    const { revision, resumeRevision } = revisions;
    const now = revision === 0n ? "" : ` and is now at revision ${revision}`;
    const text =
      `the store's history was replaced after the watch reached revision ${resumeRevision - 1n}: ` +
      `the store was restored from a backup or lost its data${now}. Read the keys again and start a new watch`;
    super(text, { code: "HistoryReplaced", grpcStatus: Code.OK, outcome: "not-applied", endpoint, attempts: 1 });
    this.revision = revision;
    this.resumeRevision = resumeRevision;
  }
}

/**
 * Why a lease was lost.
 *
 * - "expired": the lease was not being kept alive and its TTL elapsed.
 * - "revoked": the lease no longer exists on the server.
 * - "unreachable": no renewal got a response in time.
 * - "closed": the client was closed.
 */
export type LeaseLostReason = "expired" | "revoked" | "unreachable" | "closed";

/** The lease can no longer be relied on. Its keys have been deleted or may be deleted at any time. */
export class LeaseLostError extends EtcdError {
  override readonly name = "LeaseLostError";
  /** The ID of the lost lease. */
  readonly leaseId: bigint;
  /** Why the lease was lost. */
  readonly reason: LeaseLostReason;

  constructor(leaseId: bigint, reason: LeaseLostReason, cause?: unknown) {
    super(`lease ${leaseId.toString(16).padStart(16, "0")} was lost: ${reason}`, {
      code: "LeaseLost",
      grpcStatus: Code.OK,
      outcome: "not-applied",
      cause,
    });
    this.leaseId = leaseId;
    this.reason = reason;
  }
}

/** A conditional write failed. For `ifRevision` and `ifAbsent`, `current` is the key as read by the same transaction. */
export class ConflictError extends EtcdError {
  override readonly name = "ConflictError";
  /** The key's current entry. Undefined if the key does not exist or the condition covered several keys. */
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

/** The application read events too slowly from a watch with `overflow: "error"`. A new watch from `resumeRevision` misses no events. */
export class SlowConsumerError extends EtcdError {
  override readonly name = "SlowConsumerError";
  /** The revision at which to start a new watch. */
  readonly resumeRevision: bigint;

  constructor(resumeRevision: bigint) {
    super(`the application read the watch's events too slowly; start a new watch from revision ${resumeRevision}`, {
      code: "SlowConsumer",
      grpcStatus: Code.OK,
      outcome: "not-applied",
    });
    this.resumeRevision = resumeRevision;
  }
}

/** Codec errors whose messages are known not to quote the value. */
const safeCodecErrors = globalSingleton("safeCodecErrors", () => new WeakSet<object>());

/** Creates a decoding error for a built-in codec. `why` must not quote the value. */
export function codecError(why: string): TypeError {
  const error = new TypeError(why);
  safeCodecErrors.add(error);
  return error;
}

/**
 * A codec could not decode a value. The message identifies the key but never includes the value. `cause` is the codec's own error, which
 * may quote the value. The message includes the text of `cause` only for the built-in codecs and for
 * `increment`.
 */
export class DecodeError extends EtcdError {
  override readonly name = "DecodeError";
  /** The key, decoded as UTF-8. */
  readonly key: string;
  /** The revision that wrote the value. */
  readonly modRevision: bigint;

  constructor(
    { key, modRevision }: Pick<DecodeError, "key" | "modRevision">,
    cause: unknown,
    outcome: Outcome = "applied",
  ) {
    const why = isError(cause) && safeCodecErrors.has(cause) ? `: ${cause.message}` : "";
    super(`failed to decode the value of ${JSON.stringify(key)} at revision ${modRevision}${why}`, {
      code: "Decode",
      grpcStatus: Code.OK,
      outcome,
      cause,
    });
    this.key = key;
    this.modRevision = modRevision;
  }
}

/** The server does not implement the method and did nothing. Another member, running a newer version, may support it. */
export class UnsupportedError extends EtcdError {
  override readonly name = "UnsupportedError";
  /** The method's path, such as `/etcdserverpb.Auth/AuthStatus`. */
  readonly method: string;

  /** The outcome is "not-applied" unless an earlier attempt's outcome is unknown. */
  constructor(
    method: string,
    facts: Omit<EtcdErrorFacts, "code" | "outcome"> & Partial<Pick<EtcdErrorFacts, "outcome">>,
    message = `the server does not support ${method}`,
  ) {
    super(message, { outcome: "not-applied", ...facts, code: "Unsupported" });
    this.method = method;
  }
}

/**
 * The server cannot map a time to a revision. The history at that time has been compacted or may be incomplete, or the time is before the
 * first recorded timestamp.
 */
export class TimeUnknownError extends EtcdError {
  override readonly name = "TimeUnknownError";
  /** The earliest available timestamp, if any. */
  readonly earliest?: Date;

  constructor(requested: Date, earliest: Date | undefined, reason?: string) {
    const known =
      earliest === undefined
        ? "no revision has a timestamp"
        : `the earliest available timestamp is ${earliest.toISOString()}`;
    const text = `cannot determine the revision at ${requested.toISOString()}: ${reason ?? known}`;
    super(text, { code: "TimeUnknown", grpcStatus: Code.OK, outcome: "not-applied" });
    if (earliest !== undefined) this.earliest = earliest;
  }
}

/**
 * A snapshot download failed. If the digest did not match, the code is "SnapshotCorrupt". If the stream broke, the code is that of the
 * stream's error. The cluster's data is unaffected. If `retryable` is true, a new download may succeed. Servers cannot resume a download,
 * so it must start from the beginning.
 */
export class SnapshotError extends EtcdError {
  override readonly name = "SnapshotError";
  /** The number of bytes received before the failure. */
  readonly receivedBytes: number;

  constructor(message: string, receivedBytes: number, facts: Omit<EtcdErrorFacts, "outcome">) {
    super(message, { ...facts, outcome: "not-applied" });
    this.receivedBytes = receivedBytes;
  }
}

/** Maps error codes to their EtcdError subclass, for codes that have one. */
export interface EtcdErrorClasses {
  /** The required history has been compacted. */
  readonly Compacted: CompactedError;
  /** A conditional write failed. */
  readonly Conflict: ConflictError;
  /** A codec could not decode a value. */
  readonly Decode: DecodeError;
  /** The store's history was replaced. */
  readonly HistoryReplaced: HistoryReplacedError;
  /** A lease was lost. */
  readonly LeaseLost: LeaseLostError;
  /** The application read a watch's events too slowly. */
  readonly SlowConsumer: SlowConsumerError;
  /** A snapshot was incomplete or corrupt. */
  readonly SnapshotCorrupt: SnapshotError;
  /** A time cannot be mapped to a revision. */
  readonly TimeUnknown: TimeUnknownError;
  /** The server does not implement the method. */
  readonly Unsupported: UnsupportedError;
}

/**
 * Whether `error` is an EtcdError with the given code. Works for errors from any loaded copy of this package. Narrows the type to that
 * code's class, which exposes fields such as `compactRevision`.
 */
export function isEtcdError<Code extends keyof EtcdErrorClasses>(
  error: unknown,
  code: Code,
): error is EtcdErrorClasses[Code];
/**
 * Whether `error` is an EtcdError. If `code` is given, the error must also have that code. Works for errors from any loaded copy of this
 * package.
 */
export function isEtcdError(error: unknown, code?: EtcdErrorCode): error is EtcdError;
export function isEtcdError(error: unknown, code?: EtcdErrorCode): boolean {
  if (typeof error !== "object" || error === null || !(errorBrand in error)) return false;
  return code === undefined || ("code" in error && error.code === code);
}

/** Whether a watch failed because the history that it needs was compacted or replaced. The application must then read the keys again. */
export function isHistoryGone(error: unknown): error is CompactedError | HistoryReplacedError {
  return isEtcdError(error, "Compacted") || isEtcdError(error, "HistoryReplaced");
}

const byMessage = new Map<string, StatusName>(
  (Object.keys(status) as StatusName[]).map((name) => [status[name].message, name]),
);

/** Parses the actual and maximum size from gRPC's "message larger than max" error. */
export function parseOversizeError(message: string): { readonly bytes: number; readonly bytesMax: number } | undefined {
  const [, bytes, bytesMax] = /message larger than max \((\d+) vs\.? (\d+)\)/.exec(message) ?? [];
  return bytes === undefined ? undefined : { bytes: Number(bytes), bytesMax: Number(bytesMax) };
}

/**
 * Returns the name of the etcd error that has this message, if any. This function and `parseOversizeError` are the only ones that match on
 * error text.
 */
export function statusName(serverMessage: string): StatusName | undefined {
  return byMessage.get(serverMessage);
}
