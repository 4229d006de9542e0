/**
 * Classifies a failed attempt and decides whether to retry. A write is retried only if it is idempotent or provably was not applied. If the
 * error's message and code prove nothing, the outcome of the write is "unknown".
 */
import { Code, movedStatus, type StatusName } from "../../../proto/status.js";
import { type EtcdErrorCode, type Outcome, statusName } from "../errors.js";
import type { MethodFacts, TransportError } from "../transport/transport.js";

/**
 * The action to take after a failure.
 *
 * - "again": retry after a backoff.
 * - "elsewhere": retry, preferably on another member.
 * - "refresh": retry with a new token.
 * - "no-leader": keep retrying on other members until an election has had time to finish.
 */
type Remedy = "stop" | "again" | "elsewhere" | "refresh" | "no-leader";

export interface FailureClassification {
  readonly code: EtcdErrorCode;
  readonly outcome: Outcome;
  readonly remedy: Remedy;
  /** Whether the same request may succeed later. This does not imply that a retry is safe. */
  readonly passing: boolean;
  /** Empty if the error came from the transport rather than from a server. */
  readonly serverMessage: string;
}

/** Errors after which a write may still be applied. */
const ambiguous: ReadonlySet<StatusName> = new Set<StatusName>([
  "Stopped",
  "Timeout",
  "TimeoutDueToLeaderFail",
  "TimeoutDueToConnectionLost",
  "TimeoutWaitAppliedIndex",
  "LeaderChanged",
  "Canceled",
  "DeadlineExceeded",
  "ContextDeadlineExceeded",
  "RaftProposalDropped",
  "LeaderTransferTimeout",
  "NotPrimaryLessor",
  "Corrupt",
  "WatchCanceled",
  // etcd checks its quota again at apply time, and can return this error for a write that it has applied.
  "NoSpace",
]);

/** The subset of `ambiguous` that is not retried, because another member or an immediate retry would return the same error. */
const lasting: ReadonlySet<StatusName> = new Set<StatusName>(["Corrupt", "NoSpace"]);

/** Errors that Lock and Campaign can return after the server has already written the caller's key. See `RetryContext.queues`. */
const waitEndingErrors: ReadonlySet<StatusName> = new Set<StatusName>([
  "Compacted",
  "MutexSessionExpired",
  "ElectionNotLeader",
  "PermissionDenied",
  "InvalidAuthToken",
  "AuthOldRevision",
  "UserEmpty",
]);

/** gRPC codes which mean that the server rejected the request without acting on it. */
const refusals: ReadonlySet<number> = new Set([
  Code.INVALID_ARGUMENT,
  Code.NOT_FOUND,
  Code.ALREADY_EXISTS,
  Code.PERMISSION_DENIED,
  Code.FAILED_PRECONDITION,
  Code.OUT_OF_RANGE,
  Code.UNIMPLEMENTED,
  Code.UNAUTHENTICATED,
]);

export interface RetryContext {
  readonly kind: MethodFacts["kind"];
  readonly mode: "safe" | "idempotent" | "none";
  /** Whether the client can fetch a new token. */
  readonly canRefresh: boolean;
  /** Whether calls carry a token at all. */
  readonly usesTokens: boolean;
  /**
   * Whether the RPC is Lock or Campaign. The server puts a key for the caller and then waits, so the key may exist even if the call is
   * rejected.
   */
  readonly queues: boolean;
  /**
   * Whether the client has connected before. If so, the configuration once worked, and a handshake failure is expected to be temporary (for
   * example, an expired certificate will be renewed).
   */
  readonly wasConnected: boolean;
}

export function classifyFailure(failure: TransportError, retryContext: RetryContext): FailureClassification {
  if (!failure.sent) return classifyUnsent(failure, retryContext);
  const name = statusName(failure.message);
  if (name !== undefined) return classifyServerError(name, failure, retryContext);
  if (isMovedError(failure))
    return { code: "Other", outcome: "not-applied", remedy: "stop", passing: false, serverMessage: failure.message };
  const refused = isRefusal(failure);
  const outcome = refused || retryContext.kind === "read" ? "not-applied" : "unknown";
  const code = toErrorCode(failure.grpcStatus);
  const remedy = refused || !isTransient(failure.grpcStatus) ? "stop" : remedyIfRetrySafe("elsewhere", retryContext);
  const passing = isTransient(failure.grpcStatus);
  return { code, outcome, remedy, passing, serverMessage: code === "ConnectionLost" ? "" : failure.message };
}

export function isRefusal({ grpcStatus }: TransportError): boolean {
  return refusals.has(grpcStatus);
}

function isMovedError({ message }: TransportError): boolean {
  return message.startsWith(movedStatus("").message);
}

/** Whether the fence of a cutover causes such errors. A real alarm causes two of them as well. */
export function mayBeFence(failure: TransportError): boolean {
  const name = statusName(failure.message);
  return name === undefined ? isMovedError(failure) : lasting.has(name);
}

/**
 * Makes an outage of an error that a fence has caused, or may have caused. Even under a fence, etcd can report NoSpace for a write that it
 * has applied, and Lock and Campaign may have written their key.
 */
export function asFenced(
  failure: FailureClassification,
  isCertain: boolean,
  retryContext: RetryContext,
): FailureClassification {
  const isRefused = failure.outcome === "not-applied" || (isCertain && failure.code === "Corrupt");
  if (!isRefused || retryContext.queues)
    return { ...failure, outcome: "unknown", remedy: remedyIfRetrySafe("again", retryContext), passing: true };
  return { ...failure, outcome: "not-applied", remedy: retryContext.mode === "none" ? "stop" : "again", passing: true };
}

function classifyUnsent(failure: TransportError, { wasConnected }: RetryContext): FailureClassification {
  // A request over the client's send limit would fail on every endpoint.
  const exceedsSendLimit = failure.grpcStatus === Code.RESOURCE_EXHAUSTED;
  return {
    code: exceedsSendLimit ? "RequestTooLarge" : "ConnectFailed",
    outcome: "not-applied",
    remedy: exceedsSendLimit ? "stop" : "elsewhere",
    passing: !exceedsSendLimit && (wasConnected || !failure.lasting),
    serverMessage: "",
  };
}

/** Remedies for rejections that occur before anything is applied. */
const remedies: Partial<Record<StatusName, Remedy>> = {
  NoLeader: "no-leader",
  TooManyRequests: "again",
  NotSupportedForLearner: "elsewhere",
  NotLeader: "elsewhere",
  InvalidAuthToken: "refresh",
  AuthOldRevision: "refresh",
  UserEmpty: "refresh",
};

function classifyServerError(
  name: StatusName,
  failure: TransportError,
  retryContext: RetryContext,
): FailureClassification {
  if (name === "AppliedWithoutResponse")
    return { code: name, outcome: "applied", remedy: "stop", passing: false, serverMessage: failure.message };
  const isRecoverable = ambiguous.has(name) && !lasting.has(name);
  const mayBeApplied = ambiguous.has(name) || (retryContext.queues && waitEndingErrors.has(name));
  return {
    code: name,
    outcome: mayBeApplied && retryContext.kind !== "read" ? "unknown" : "not-applied",
    remedy: isRecoverable ? remedyIfRetrySafe("elsewhere", retryContext) : remedyForRejection(name, retryContext),
    passing: isRecoverable || (name in remedies && remedies[name] !== "refresh"),
    serverMessage: failure.message,
  };
}

function remedyForRejection(name: StatusName, { mode, canRefresh, usesTokens, queues }: RetryContext): Remedy {
  // With certificate auth, the server reads the auth revision when a write arrives. It rejects the write if that revision changes before
  // the write is applied. There is no token to refresh, so simply retry.
  const isStaleCertificateAuth = name === "AuthOldRevision" && !usesTokens && !queues;
  const remedy = isStaleCertificateAuth ? "again" : (remedies[name] ?? "stop");
  if (remedy === "refresh") return canRefresh ? remedy : "stop";
  return mode === "none" ? "stop" : remedy;
}

function remedyIfRetrySafe(remedy: Remedy, { kind, mode }: RetryContext): Remedy {
  if (mode === "none") return "stop";
  return kind === "read" || (kind === "write" && mode === "idempotent") ? remedy : "stop";
}

/**
 * Whether the failure may be temporary. CANCELLED and DEADLINE_EXCEEDED count as temporary, because the caller's own abort and deadline are
 * handled earlier. At this point, those two codes mean that a server or a proxy abandoned the call.
 */
function isTransient(grpcStatus: number): boolean {
  switch (grpcStatus) {
    case Code.UNAVAILABLE:
    case Code.CANCELLED:
    case Code.DEADLINE_EXCEEDED:
    case Code.INTERNAL:
      return true;
  }
  return false;
}

function toErrorCode(grpcStatus: number): EtcdErrorCode {
  switch (grpcStatus) {
    case Code.UNAVAILABLE:
    case Code.CANCELLED:
    case Code.INTERNAL:
      return "ConnectionLost";
    case Code.DEADLINE_EXCEEDED:
      return "DeadlineExceeded";
    case Code.UNIMPLEMENTED:
      return "Unsupported";
  }
  return "Other";
}

/** Whether another attempt at the same endpoint would fail in the same way. */
export function isPermanent({ code, passing }: FailureClassification): boolean {
  return code === "NotSupportedForLearner" || !passing;
}
