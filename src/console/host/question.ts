/** What every answer of the host needs: the cluster, and which keys the user may read. */
import { Code } from "../../../proto/status.js";
import { bytesOf, byteText } from "../../base/go.js";
import type { Part } from "../../base/key-parts.js";
import {
  common,
  type Interval,
  intervalBelow,
  isEmpty,
  type KeyText,
  keyAfter,
  keyBytes,
  keyText,
} from "../../base/keys.js";
import { type CallOptions, type EtcdClient, isEtcdError, type ReadOptions } from "../../client/index.js";
import { deadlineText, errorText } from "../../explore/error-text.js";
import { Failure } from "../../explore/failure.js";
import type { ReachedCluster } from "../../explore/reached-cluster.js";

export interface Scope {
  readonly cluster: ReachedCluster;
  readonly separator: string;
  /** The intervals that the user may read, in their order. */
  readonly readable: readonly Interval[];
  /** The same for writing through this console. */
  readonly writable: () => Promise<readonly Interval[]>;
}

/** One question of the page: its call options end with it. */
export interface Asking {
  readonly scope: Scope;
  readonly client: EtcdClient;
  readonly options: CallOptions & Pick<ReadOptions, "consistency">;
}

/** What the user may read of the keys below a prefix, from one on. */
export function readableBelow({ readable }: Scope, prefix: KeyText, from: KeyText = prefix): readonly Interval[] {
  const wanted = common(intervalBelow(prefix), { start: from, end: undefined });
  return readable.map((interval) => common(interval, wanted)).filter((interval) => !isEmpty(interval));
}

/** The keys of a part. None is lower than a zero byte, with which rights on all keys begin. */
export function intervalOfPart({ kind, name }: Part): Interval {
  const start = asKeyText(name);
  if (kind === "key") return { start, end: keyAfter(start) };
  return { ...intervalBelow(start), start: start === "" ? "\0" : start };
}

/** What a failure is called on the page, whose readers have typed no command. */
export function wordsOf(error: unknown): string {
  if (isEtcdError(error, "CredentialsFailed")) {
    return isOutage(error) ? loginOutageText : `cannot log in: ${wordsOf(error.cause)}`;
  }
  const text = errorText(error).replace(/^rpc error: code = \w+ desc = /, "");
  return text === deadlineText ? "the cluster did not answer in time" : text;
}

const loginOutageText = "cannot log in: a login needs a quorum, and the cluster has none or is unreachable";

/** Whether the cluster was unavailable, so that the same request may succeed later. False for a refusal. */
export function isOutage(error: unknown): boolean {
  if (errorText(error) === deadlineText) return true;
  if (error instanceof Failure || isEtcdError(error, "CredentialsFailed")) return isOutage(error.cause);
  return isEtcdError(error) && error.grpcStatus === Code.UNAVAILABLE;
}

/** Byte text as the text of a key with a character for each byte, and back. */
export const asKeyText = (text: string): KeyText => keyText(bytesOf(text));
export const asByteText = (key: KeyText): string => byteText(keyBytes(key));
