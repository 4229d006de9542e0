/** Builds the errors for failed calls. Where possible, a message names the SDK method, the cause and the fix. */
import { Code } from "../../../proto/status.js";
import {
  CompactedError,
  EtcdError,
  type EtcdErrorFacts,
  errorFacts,
  parseOversizeError,
  UnsupportedError,
} from "../errors.js";
import type { Endpoint } from "../transport/endpoint-balancer.js";
import type { TransportError } from "../transport/transport.js";
import type { FailureClassification } from "./retry.js";

/** The details of a request that error messages need. */
export interface RequestDescription {
  /** The RPC path. */
  readonly path: string;
  /** The SDK method that the application called. */
  readonly called: string;
  /** Returns the encoded size of the request. Absent for request streams. */
  readonly bytes?: () => number;
  readonly requestBytesMax: number;
}

/** Call details attached to every error. */
export type CallFacts = Pick<EtcdErrorFacts, "outcome" | "endpoint" | "attempts">;

/** Converts a server or transport error to the EtcdError for the caller. */
export function toCallError(
  request: RequestDescription,
  classification: FailureClassification,
  known: CallFacts,
  cause: TransportError,
): EtcdError {
  const details: EtcdErrorFacts = {
    ...known,
    code: classification.code,
    grpcStatus: cause.grpcStatus,
    retryable: classification.passing,
    serverMessage: classification.serverMessage,
    cause,
  };
  if (details.code === "Unsupported") return new UnsupportedError(request.path, details);
  // The server's error contains no revisions. `readRange` catches this error and rethrows it with the real revisions.
  if (details.code === "Compacted") return new CompactedError({ compactRevision: 0n, resumeRevision: 0n }, details);
  const fallback = details.code === "WrongCluster" ? cause.message : `${known.endpoint}: ${cause.message}`;
  return new EtcdError(errorMessage(request, classification, cause) ?? fallback, details);
}

/**
 * Returns the error message. If a limit was exceeded, the message includes the size and the option that sets the limit. Returns undefined
 * if the server sent no message and no limit was exceeded.
 */
function errorMessage(
  { bytes, requestBytesMax }: RequestDescription,
  { code, serverMessage }: FailureClassification,
  { sent, message }: TransportError,
): string | undefined {
  if (code === "TooManyOps") return `${serverMessage}; ${serverLimitHints.operations}`;
  const oversize = parseOversizeError(message);
  if (bytes === undefined || (oversize === undefined && code !== "RequestTooLarge")) return serverMessage || undefined;
  const size = bytes();
  if (!sent) {
    const clientLimit = `the client option requestBytesMax (${requestBytesMax})`;
    return `the request is ${size} bytes, which exceeds ${clientLimit}; ${serverLimitHints.bytes}`;
  }
  if (oversize === undefined || oversize.bytes === size) {
    return `${serverMessage}: the request is ${size} bytes; ${serverLimitHints.bytes}`;
  }
  const clientLimit = `the client option responseBytesMax (${oversize.bytesMax})`;
  return `the response is ${oversize.bytes} bytes, which exceeds ${clientLimit}`;
}

/** Hints that name the server's default limits. The client cannot see the configured values. */
const serverLimitHints = {
  bytes: "the server flag --max-request-bytes defaults to 1572864",
  operations: "the server flag --max-txn-ops defaults to 128",
};

interface TimeoutCauses {
  readonly eligibleEndpoints: readonly Endpoint[];
  /** The DNS error, if the endpoint lookup failed. */
  readonly lookupFailure: Error | undefined;
  /** Describes the last time during this call that an endpoint had no leader or too many requests. */
  readonly refusal: string | undefined;
  readonly cause: unknown;
  readonly nowMs: number;
}

/** A failure that precedes the call by this long is shown with its age. The client may not have tried that endpoint since. */
const oldFailureMs = 5000;

interface TimeLimit {
  readonly timeoutMs: number;
  readonly totalMs: number | undefined;
  /** Whether the call tried to reach an endpoint, but never sent its request. False if its time ran out before it could try. */
  readonly triedInVain: boolean;
}

/** Builds a timeout error that lists each endpoint's last failure. If several endpoints failed, `cause` is an AggregateError. */
export function timedOut(
  { called }: RequestDescription,
  { timeoutMs, totalMs = timeoutMs, triedInVain }: TimeLimit,
  details: CallFacts,
  { eligibleEndpoints, lookupFailure, refusal, cause, nowMs }: TimeoutCauses,
): EtcdError {
  const failed = eligibleEndpoints.flatMap(({ name, failure }) =>
    failure === undefined ? [] : [{ name, ...failure }],
  );
  const texts = failed.map((failure) => {
    const ageMs = nowMs - failure.atMs;
    const age = ageMs < totalMs + oldFailureMs ? "" : `, ${Math.round(ageMs / 1000)} s ago`;
    return `${failure.name}: ${failure.cause.message}${age}`;
  });
  if (lookupFailure !== undefined) texts.push(lookupFailure.message);
  if (refusal !== undefined) texts.unshift(refusal);
  const why = texts.length === 0 ? "" : ` (${texts.join("; ")})`;
  const text = `${called}: timed out after ${totalMs} ms${why}`;
  const causes = failed.map((failure) => failure.cause);
  return new EtcdError(text, {
    ...details,
    code: triedInVain ? "ConnectFailed" : "TimedOut",
    grpcStatus: Code.DEADLINE_EXCEEDED,
    retryable: true,
    cause:
      causes.length > 1 ? new AggregateError(causes, "all endpoints failed") : (causes[0] ?? lookupFailure ?? cause),
  });
}

export function clientClosed({ called }: RequestDescription, details: CallFacts, cause: unknown): EtcdError {
  const text = `${called}: the client is closed`;
  return new EtcdError(text, { ...details, code: "ClientClosed", grpcStatus: Code.CANCELLED, cause });
}

/** `reason` is the abort reason of the caller's signal. */
export function abortedByCaller(
  called: string,
  reason: unknown,
  details: CallFacts = { outcome: "not-applied" },
): EtcdError {
  const text = `${called}: aborted by the caller`;
  return new EtcdError(text, { ...details, code: "Aborted", grpcStatus: Code.CANCELLED, cause: reason });
}

export function unknownMember(memberId: bigint, details: CallFacts): EtcdError {
  return new EtcdError(`none of the client's endpoints belongs to member ${memberId.toString(16)}`, {
    ...details,
    code: "UnknownMember",
    grpcStatus: Code.OK,
  });
}

/** Returns a copy of the error with its outcome set to "unknown". Used when an earlier attempt of the call may have been applied. */
export function asUnknown(error: EtcdError): EtcdError {
  const details = { ...errorFacts(error), retryable: false, outcome: "unknown" } as const;
  return error instanceof UnsupportedError
    ? new UnsupportedError(error.method, details)
    : new EtcdError(error.message, details);
}
