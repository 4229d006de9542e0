/** The context that every request handler receives (the cluster and the user's permissions), and error formatting for the page. */
import { Code } from "../../../proto/status.js";
import type { MomentReader } from "../../admin/changes/moment-reader.js";
import type { ConnectedCluster } from "../../admin/connected-cluster.js";
import { deadlineText, errorText } from "../../admin/error-text.js";
import { OperationError } from "../../admin/operation-error.js";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import type { KeyPart } from "../../base/keys/key-parts.js";
import {
  type Interval,
  intersectIntervals,
  isEmpty,
  type KeyText,
  keyAfter,
  keyBytes,
  keyText,
  prefixInterval,
} from "../../base/keys/keys.js";
import { type CallOptions, type EtcdClient, isEtcdError, type ReadOptions } from "../../client/index.js";

export interface Scope {
  readonly cluster: ConnectedCluster;
  readonly separator: string;
  /** The key ranges that the user may read, in key order. */
  readonly readable: readonly Interval[];
  /** Looks up the time and author of changes to readable keys. */
  readonly moments: MomentReader;
  /** Returns the key ranges that the user may write through this console. */
  readonly writable: () => Promise<readonly Interval[]>;
}

/** The context of one request from the page. The signal in `options` aborts when the request ends. */
export interface RequestContext {
  readonly scope: Scope;
  readonly client: EtcdClient;
  readonly options: CallOptions & Pick<ReadOptions, "consistency">;
}

/** Returns the readable key ranges under a prefix, starting at `from`. */
export function readableBelow({ readable }: Scope, prefix: KeyText, from: KeyText = prefix): readonly Interval[] {
  const wanted = intersectIntervals(prefixInterval(prefix), { start: from, end: undefined });
  return readable.map((interval) => intersectIntervals(interval, wanted)).filter((interval) => !isEmpty(interval));
}

/**
 * Returns the key range of a key or prefix. The range of the empty prefix starts at "\0", the lowest key, so that it matches the range of a
 * permission on all keys.
 */
export function intervalOfPart({ kind, name }: KeyPart): Interval {
  const start = asKeyText(name);
  if (kind === "key") return { start, end: keyAfter(start) };
  return { ...prefixInterval(start), start: start === "" ? "\0" : start };
}

/** Formats an error for the page, without the gRPC and Go wording that litectl prints. */
export function describeError(error: unknown): string {
  if (isEtcdError(error, "CredentialsFailed")) {
    return isOutage(error) ? loginOutageText : `cannot log in: ${describeError(error.cause)}`;
  }
  const text = errorText(error).replace(/^rpc error: code = \w+ desc = /, "");
  return text === deadlineText ? "the request to the cluster timed out" : text;
}

const loginOutageText = "cannot log in: the cluster is unreachable or has no quorum";

/** Whether the cluster was unavailable, so that the same request may succeed later. False if the cluster rejected the request. */
export function isOutage(error: unknown): boolean {
  if (errorText(error) === deadlineText) return true;
  if (error instanceof OperationError || isEtcdError(error, "CredentialsFailed")) return isOutage(error.cause);
  return isEtcdError(error) && error.grpcStatus === Code.UNAVAILABLE;
}

/**
 * Converts a key from the API's encoding (byte text; see messages.ts) to `KeyText`, which has one character per byte. `asByteText` is the
 * inverse.
 */
export const asKeyText = (text: string): KeyText => keyText(byteTextToBytes(text));
export const asByteText = (key: KeyText): string => byteText(keyBytes(key));
