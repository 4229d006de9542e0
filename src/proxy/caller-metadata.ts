/** Identifies the caller of a request, selects the metadata to forward to a member, and maps a member's errors to client errors. */
import { Code, status, WireError } from "../../proto/status.js";
import { TransportError } from "../client/transport/transport.js";
import type { CallContext } from "../serving/grpc/handler-types.js";

export type Metadata = Readonly<Record<string, string>>;

/**
 * A user, identified by auth token. One user must never receive another user's data. Code that caches or shares data must either include
 * `id` in its lookup key, or check each user's permissions separately.
 */
export interface Caller {
  readonly id: string;
  /** gRPC metadata that contains only the token. */
  readonly metadata: Metadata;
}

const tokenKeys = ["token", "authorization"];
const forwardedKeys = [...tokenKeys, "hasleader", "client-api-version", "traceparent", "tracestate"];

export function getCaller(context: CallContext): Caller {
  const metadata = pickMetadata(context, tokenKeys);
  return { id: JSON.stringify(metadata), metadata };
}

/** Returns the metadata to forward to a member when a call is forwarded on its own, without coalescing. */
export function getForwardableMetadata(context: CallContext): Metadata {
  return pickMetadata(context, forwardedKeys);
}

/** One shared object for all calls without metadata, so that their headers are HPACK-encoded only once. */
const noMetadata: Metadata = {};

/**
 * Returns the metadata with the given keys. Characters that are invalid in a header are replaced with "?". The replacement cannot make an
 * invalid token valid, because no valid token contains "?".
 */
function pickMetadata({ metadata }: CallContext, keys: readonly string[]): Metadata {
  const entries = keys.flatMap((key) => {
    const value = metadata.get(key)?.[0];
    return value === undefined ? [] : [[key, value.replaceAll(/[^ -~]/g, "?")]];
  });
  return entries.length === 0 ? noMetadata : Object.fromEntries(entries);
}

/** Converts a member's error to a WireError with the same status, for the client. */
export function toWireError(error: unknown): unknown {
  if (!(error instanceof TransportError)) return error;
  return new WireError({ code: error.grpcStatus as Code, message: error.message }, { cause: error });
}

/** Whether the same call may succeed on a new connection or on another member. */
export function isTransient(error: unknown): boolean {
  const failure = toWireError(error);
  if (!(failure instanceof WireError)) return false;
  return failure.code === Code.UNAVAILABLE || failure.code === Code.CANCELLED || isFromLearner(failure);
}

/** Whether a learner rejected the call. Compares the error message, because the status code differs between versions of etcd. */
export function isFromLearner({ message }: Error): boolean {
  return message === status.NotSupportedForLearner.message;
}

/** Returns an UNAVAILABLE error. Clients react to this code by reopening their stream. */
export function unavailable(why: string): WireError {
  return new WireError({ code: Code.UNAVAILABLE, message: `litecd grpc-proxy: ${why}` });
}
