/** Who calls: what of a client's metadata goes on to a member, and what a member's failure becomes for the client. */
import { Code, status, WireError } from "../../proto/status.js";
import { TransportError } from "../client/transport/transport.js";
import type { CallContext } from "../server/api/types.js";

export type Metadata = Readonly<Record<string, string>>;

/** A user, as far as the proxy knows one. Whatever is shared or kept has the `id` in its key, or was allowed to each user. */
export interface Caller {
  readonly id: string;
  /** The token, and nothing else. */
  readonly metadata: Metadata;
}

const tokenKeys = ["token", "authorization"];
const passedKeys = [...tokenKeys, "hasleader", "client-api-version", "traceparent", "tracestate"];

export function callerOf(context: CallContext): Caller {
  const metadata = picked(context, tokenKeys);
  return { id: JSON.stringify(metadata), metadata };
}

/** For a call that is passed on by itself. */
export function metadataOf(context: CallContext): Metadata {
  return picked(context, passedKeys);
}

/** One object for all calls without metadata, whose headers are then compressed once. */
const noMetadata: Metadata = {};

/** What no header can carry becomes a question mark, which no token has: it is refused as it would have been. */
function picked({ metadata }: CallContext, keys: readonly string[]): Metadata {
  const entries = keys.flatMap((key) => {
    const value = metadata.get(key)?.[0];
    return value === undefined ? [] : [[key, value.replaceAll(/[^ -~]/g, "?")]];
  });
  return entries.length === 0 ? noMetadata : Object.fromEntries(entries);
}

/** A member's status goes to the client as it is. */
export function passedOn(error: unknown): unknown {
  if (!(error instanceof TransportError)) return error;
  return new WireError({ code: error.grpcStatus as Code, message: error.message }, { cause: error });
}

/** Whether the same call may well succeed on a new connection, or at another member. */
export function isPassing(error: unknown): boolean {
  const failure = passedOn(error);
  if (!(failure instanceof WireError)) return false;
  return failure.code === Code.UNAVAILABLE || failure.code === Code.CANCELLED || isFromLearner(failure);
}

/** The code of this refusal differs between versions of etcd. */
export function isFromLearner({ message }: Error): boolean {
  return message === status.NotSupportedForLearner.message;
}

/** Ends a stream so that its client opens another. */
export function unavailable(why: string): WireError {
  return new WireError({ code: Code.UNAVAILABLE, message: `litecd grpc-proxy: ${why}` });
}
