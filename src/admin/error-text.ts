/** Formats RPC errors as the text that etcdctl prints after "Error: ". */

import { Code, status } from "../../proto/status.js";
import { errorMessage } from "../base/error-values.js";
import { isEtcdError } from "../client/index.js";

export const deadlineText = "context deadline exceeded";
export const canceledText = "context canceled";

/**
 * Returns the text that etcdctl prints for an error. A server message that etcd's Go client recognizes is returned as is. Other RPC errors
 * use gRPC's format, which includes the status code. Timeouts and cancellations use Go's text.
 */
export function errorText(error: unknown): string {
  if (!isEtcdError(error)) return errorMessage(error);
  if (error.code === "Aborted" || error.code === "ClientClosed") return canceledText;
  if (recognizedMessages.has(error.serverMessage)) return error.serverMessage;
  if (error.grpcStatus === Code.DEADLINE_EXCEEDED || error.code === "TimedOut" || error.code === "ConnectFailed") {
    return deadlineText;
  }
  // The error comes from the client itself rather than from an RPC, so use the client's message.
  if (error.grpcStatus === Code.OK) return error.message;
  const text = toGoMessage(error.serverMessage === "" ? transportText(error) : error.serverMessage);
  return `rpc error: code = ${codeNames[error.grpcStatus] ?? error.grpcStatus} desc = ${text}`;
}

/** Returns the underlying cause of a deadline error, such as a refused connection, if the client recorded a cause. */
export function deadlineCause(error: unknown): string | undefined {
  if (!isEtcdError(error) || errorText(error) !== deadlineText) return undefined;
  // If several endpoints failed, only the client's own message lists each endpoint with its reason.
  if (error.cause instanceof AggregateError) return withFlagNames(error.message);
  const endpoint = error.endpoint === undefined ? "" : `${error.endpoint}: `;
  const cause = error.cause instanceof Error ? error.cause.message : "";
  if (error.message === deadlineText && cause === "") return undefined;
  return withFlagNames(endpoint + (cause === "" ? error.message : cause));
}

const dialErrors = new WeakSet<Error>();

/** Records that the failed call was limited by `--dial-timeout` instead of `--command-timeout`. Returns `error`. */
export function markDialError(error: unknown): unknown {
  if (error instanceof Error) dialErrors.add(error);
  return error;
}

function isDialError(error: unknown): boolean {
  return error instanceof Error && (dialErrors.has(error) || isDialError(error.cause));
}

/** Returns the hint for a call that got no response before its deadline. The hint names the flag that set the deadline. */
export function deadlineAdvice(error: unknown): string {
  const flag = isDialError(error) ? "--dial-timeout" : "--command-timeout";
  return `Check the server addresses in --endpoints (or ETCDCTL_ENDPOINTS), or allow more time with ${flag}.`;
}

const codeNames: Readonly<Record<number, string>> = {
  [Code.OK]: "OK",
  [Code.CANCELLED]: "Canceled",
  [Code.UNKNOWN]: "Unknown",
  [Code.INVALID_ARGUMENT]: "InvalidArgument",
  [Code.DEADLINE_EXCEEDED]: "DeadlineExceeded",
  [Code.NOT_FOUND]: "NotFound",
  [Code.ALREADY_EXISTS]: "AlreadyExists",
  [Code.PERMISSION_DENIED]: "PermissionDenied",
  [Code.RESOURCE_EXHAUSTED]: "ResourceExhausted",
  [Code.FAILED_PRECONDITION]: "FailedPrecondition",
  [Code.ABORTED]: "Aborted",
  [Code.OUT_OF_RANGE]: "OutOfRange",
  [Code.UNIMPLEMENTED]: "Unimplemented",
  [Code.INTERNAL]: "Internal",
  [Code.UNAVAILABLE]: "Unavailable",
  [Code.DATA_LOSS]: "DataLoss",
  [Code.UNAUTHENTICATED]: "Unauthenticated",
};

/** Messages that start with "etcdserver: " but that etcd's Go client does not recognize, because they are missing from its error table. */
const unrecognizedMessages: readonly string[] = [status.LeaderTransferTimeout.message, status.UnknownMethod.message];
/** Messages that etcdctl prints alone, without the gRPC code. */
const recognizedMessages = new Set<string>(
  Object.values(status)
    .map(({ message }) => message)
    .filter((message) => message.startsWith("etcdserver: ") && !unrecognizedMessages.includes(message)),
);

/** Rewrites Node's "message larger than max" error in the wording of Go's gRPC library. No other message differs between the two. */
function toGoMessage(text: string): string {
  return text.replace(
    /^Received message larger than max \((\d+) vs (\d+)\)$/,
    "grpc: received message larger than max ($1 vs. $2)",
  );
}

/** Returns the message of the underlying transport error. Unlike the client's own message, it does not start with the endpoint. */
function transportText(error: Error): string {
  return error.cause instanceof Error ? error.cause.message : error.message;
}

/** Replaces SDK option names in a client message with the corresponding flags. */
export function withFlagNames(text: string): string {
  return flagReplacements.reduce((message, [option, flag]) => message.replace(option, flag), text);
}

/** Patterns that match SDK option names in client messages, and their replacements for the command line. */
const flagReplacements: readonly (readonly [option: RegExp, flag: string])[] = [
  [/Node's root certificates \(tls\.ca is not set\)/g, "Node's root certificates (--cacert is not set)"],
  [/: set tls\.cert and tls\.key\b/g, ""],
  [/ \(tls\.cert, tls\.key\)/g, ""],
  [/: see tls\.serverName\b/g, ""],
  [/, or set the tls option\b/g, ""],
  [/\btls\.ca \(/g, "--cacert ("],
  [/\btls\.ca\b/g, "the system's roots"],
  [/\btls\.(cert|key)\b/g, "--$1"],
];
