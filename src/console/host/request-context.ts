/** The context that every request handler receives (the cluster and the user's permissions), and error formatting for the page. */
import { Code } from "../../../proto/status.js";
import type { MomentReader } from "../../admin/changes/moment-reader.js";
import type { ConnectedCluster } from "../../admin/connected-cluster.js";
import { deadlineText, errorText } from "../../admin/error-text.js";
import type { Grants } from "../../admin/keys/readable-keys.js";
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

/** `writable` is empty if the console is read-only. */
export interface Scope extends Grants {
  readonly cluster: ConnectedCluster;
  readonly separator: string;
  /** Looks up the time and author of changes to readable keys. */
  readonly moments: MomentReader;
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

/** Returns the store's revision, or 0 if the user may read no key. */
export async function readRevision({ scope, client, options }: RequestContext): Promise<number> {
  const [first] = scope.readable;
  if (first === undefined) return 0;
  return Number((await client.list(keyBytes(first.start || "\0"), { ...options, keysOnly: true })).header.revision);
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
  if (isEtcdError(error, "UserEmpty")) return "cannot log in: authentication is enabled, but the console has no user";
  const text = errorText(error).replace(/^rpc error: code = \w+ desc = /, "");
  const plain = text.replace(/(?:etcdserver: )?mvcc: ([a-z ]*[a-z])/g, (_, raw: string) => storeErrors[raw] ?? raw);
  const doubt = isEtcdError(error) && error.outcome === "unknown" ? ", and may still take effect" : "";
  return (text === deadlineText ? "the request to the cluster timed out" : plain) + doubt;
}

const storeErrors: Readonly<Record<string, string>> = {
  "required revision has been compacted": "that revision is no longer available, because the history was compacted",
  "required revision is a future revision": "the cluster has no such revision; it may have been restored from a backup",
  "database space exceeded": "the database is full, so the cluster accepts only reads and deletes",
};

const loginOutageText = "cannot log in: the cluster is unreachable or has no quorum";

/** Whether the cluster rejects the console's credentials, or needs some. */
export function isLoginFailure(error: unknown): boolean {
  const codes = ["CredentialsFailed", "UserEmpty", "UserNotFound", "InvalidAuthToken"];
  return isEtcdError(error) && codes.includes(error.code) && !isOutage(error);
}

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
