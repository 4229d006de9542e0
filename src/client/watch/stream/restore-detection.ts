/**
 * Detects that a store's history was replaced. After a restore from an older backup, or a loss of its files, a cluster has the same
 * addresses and often the same ids. Its revision is lower at first. Later, it reuses old revision numbers for different changes. A watch
 * that resumed on that cluster would silently miss changes.
 *
 * The client records samples of the history that it has seen, called "marks". A mark is a put, a delete or a key count at a known revision.
 * To check a store, the client reads the same keys at the same revisions and compares the results with the marks.
 *
 * The check uses linearizable reads, so it cannot give a false positive on a healthy cluster. A linearizable read never has a lower
 * revision than an earlier response, and data at a past revision never changes. A member's local state would prove nothing: a lagging
 * member has a lower revision, and a member that just started may have a lower term.
 */

import { Event_EventType, type KeyValue } from "../../../../proto/gen/etcd/kv.js";
import {
  type PutRequest,
  type RangeRequest,
  type RangeResponse,
  type TxnRequest,
  type TxnResponse,
  WatchCreateRequest,
  type WatchResponse,
} from "../../../../proto/gen/etcd/rpc.js";
import { nodeCrypto } from "../../../base/lazy-builtins.js";
import type { Bytes } from "../../bytes.js";
import type { ClientContext } from "../../calls/client-context.js";
import type { Calls } from "../../calls/send-rpc.js";
import { isEtcdError } from "../../errors.js";
import type { WireRange } from "../../ranges.js";

/** Records that the key was set to the value at this revision. */
interface PutMark {
  readonly kind: "put";
  /** The wire key, including the namespace prefix. */
  readonly key: Bytes;
  readonly revision: bigint;
  /** The value, or its digest if it is long. Undefined if the key was read without its value. */
  readonly value: Bytes | string | undefined;
}

/** Records that the key was deleted at this revision. */
interface DeleteMark {
  readonly kind: "delete";
  readonly key: Bytes;
  readonly revision: bigint;
}

/**
 * Records the number of keys in a range at this revision. A different count reveals keys that the client never saw, such as deleted keys
 * that a restore brought back.
 */
interface CountMark extends WireRange {
  readonly kind: "count";
  readonly revision: bigint;
  readonly count: bigint;
}

type Mark = PutMark | DeleteMark | CountMark;

/**
 * Maximum number of marks per kind. Several are retained because a single mark could match by chance, if the restored store repeats the
 * same change.
 */
const marksMax = 4;
/**
 * Size limits for recorded values. A value longer than `valueBytesMax` is stored as a digest, unless the response that carried the value
 * fits in `messageBytesMax`.
 */
interface Retention {
  readonly valueBytesMax: number;
  readonly messageBytesMax: number;
}
const defaultRetention: Retention = { valueBytesMax: 1_024, messageBytesMax: 16_384 };
/** Only this many leading bytes of a long value are hashed. */
const digestedBytesMax = 65_536;

export class ObservedHistory {
  /** The highest store revision seen. */
  revision = 0n;
  private readonly byKind: Readonly<Record<Mark["kind"], Mark[]>> = { put: [], delete: [], count: [] };
  private readonly retention: Retention;

  constructor(retention: Retention = defaultRetention) {
    this.retention = retention;
  }

  get marks(): readonly Mark[] {
    return Object.values(this.byKind).flat();
  }

  observeRevision(revision: bigint): void {
    if (revision > this.revision) this.revision = revision;
  }

  /** Records the last put and the last delete of a watch response. Must be called before the namespace prefix is stripped from the keys. */
  recordEvents({ header, events }: WatchResponse): void {
    this.observeRevision(header?.revision ?? 0n);
    const put = events.findLast(({ type }) => type === Event_EventType.PUT)?.kv;
    if (put !== undefined) this.recordKey(put);
    const deleted = events.findLast(({ type }) => type === Event_EventType.DELETE)?.kv;
    if (deleted !== undefined)
      this.add({ kind: "delete", key: copyIfPinning(deleted.key, this.retention), revision: deleted.modRevision });
  }

  /** Records a key and its value, in wire form. */
  recordKey({ key, modRevision, value }: KeyValue): void {
    this.add({
      kind: "put",
      key: copyIfPinning(key, this.retention),
      revision: modRevision,
      value: valueOrDigest(value, this.retention),
    });
  }

  add(mark: Mark): void {
    const marks = this.byKind[mark.kind];
    if (marks.includes(mark)) return;
    if (marks.push(mark) > marksMax) marks.shift();
  }

  join(other: ObservedHistory): void {
    this.observeRevision(other.revision);
    for (const mark of other.marks) this.add(mark);
  }
}

function valueOrDigest(value: Bytes, retention: Retention = defaultRetention): Bytes | string {
  const isShort = value.length <= retention.valueBytesMax || value.buffer.byteLength <= retention.messageBytesMax;
  return isShort ? copyIfPinning(value, retention) : digest(value);
}

/** Copies the bytes if they are a view of a large message, which would otherwise stay in memory. */
function copyIfPinning(bytes: Bytes, { messageBytesMax }: Retention = defaultRetention): Bytes {
  return bytes.buffer.byteLength <= messageBytesMax ? bytes : new Uint8Array(bytes);
}

function digest(value: Bytes): string {
  const beginning = value.subarray(0, digestedBytesMax);
  return `${value.length} ${nodeCrypto().createHash("sha256").update(beginning).digest("base64")}`;
}

/** Makes a linearizable read. Rejects with an EtcdError. */
type Read = (request: Partial<RangeRequest>) => Promise<Pick<RangeResponse, "kvs" | "count">>;

/** Whether the store's history certainly differs from `observed`. Rejects if a read fails with a retryable error. */
export async function isHistoryReplaced(observed: ObservedHistory, read: Read): Promise<boolean> {
  const found = await Promise.all(observed.marks.map((mark) => contradictsMark(mark, read)));
  return found.includes(true);
}

async function contradictsMark(mark: Mark, read: Read): Promise<boolean> {
  const { key, revision } = mark;
  try {
    if (mark.kind !== "count") return !matchesMark(mark, (await read({ key, revision })).kvs[0]);
    return (await read({ key, rangeEnd: mark.rangeEnd, revision, countOnly: true })).count !== mark.count;
  } catch (error) {
    if (isEtcdError(error, "FutureRev")) return true;
    if (!isEtcdError(error, "Compacted")) return ignoreNonRetryable(error);
  }
  if (mark.kind === "count") return false;
  try {
    const [now] = (await read({ key, revision: 0n })).kvs;
    // The mark's revision was compacted, so compare with the current key instead. The comparison is inconclusive if the key was changed or
    // deleted after that revision.
    return now !== undefined && now.modRevision <= revision && !matchesMark(mark, now);
  } catch (error) {
    return ignoreNonRetryable(error);
  }
}

function matchesMark(mark: PutMark | DeleteMark, found: KeyValue | undefined): boolean {
  // A transaction can delete a key and then put it again.
  if (mark.kind === "delete") return found === undefined || found.modRevision === mark.revision;
  if (found?.modRevision !== mark.revision) return false;
  if (mark.value === undefined) return true;
  if (typeof mark.value === "string") return digest(found.value) === mark.value;
  return Buffer.compare(found.value, mark.value) === 0;
}

/**
 * Returns false for a non-retryable error, such as a revoked read permission, because the error reveals nothing about the history. Rethrows
 * any other error.
 */
function ignoreNonRetryable(error: unknown): false {
  if (isEtcdError(error) && !error.retryable) return false;
  throw error;
}

/** Maximum number of recent responses for which a client retains marks. */
const responsesMax = 32;

/**
 * Marks from each client's recent responses, keyed by the response's revision. Applications usually read at revision R and then watch from
 * R + 1. That watch can use the marks recorded for R.
 */
const historiesByClient = new WeakMap<ClientContext, Map<bigint, ObservedHistory>>();

/** Returns the marks for a watch that starts at revision `start`. The result is empty unless a response at `start - 1` is remembered. */
export function historyBefore({ context }: Calls, start: bigint): ObservedHistory {
  const observed = new ObservedHistory();
  const result = historiesByClient.get(context)?.get(start - 1n);
  if (result !== undefined) observed.join(result);
  for (const seen of [lastPuts.get(context), lastGets.get(context)])
    if (seen?.modRevision === start - 1n) observed.add(toPutMark(seen.calls, seen));
  return observed;
}

/**
 * Each client's last put and last get. Most are not followed by a watch, so they are converted to a mark only when a watch starts at the
 * next revision.
 */
const lastPuts = new WeakMap<ClientContext, SeenKeyValue & { readonly calls: Calls }>();
const lastGets: typeof lastPuts = new WeakMap();

/** Remembers the result of a single-key read. */
export function rememberGet(calls: Calls, { key, value, modRevision }: KeyValue): void {
  lastGets.set(calls.context, { calls, key, value, modRevision });
}

/** Remembers a put that was applied at `revision`. */
export function rememberPut(calls: Calls, { key, value, ignoreValue }: PutRequest, revision: bigint): void {
  if (!ignoreValue) lastPuts.set(calls.context, { calls, key, value, modRevision: revision });
}

/**
 * Records a mark for the most recently modified key in `kvs`, and returns that key. `revision` is the response's revision. For a paginated
 * read, pass the previous page's return value as `before`.
 */
export function rememberKeys(
  calls: Calls,
  { revision, before }: { readonly revision: bigint; readonly before?: KeyValue | undefined },
  kvs: readonly KeyValue[],
): KeyValue | undefined {
  let newest = before;
  for (const kv of kvs) if (newest === undefined || kv.modRevision > newest.modRevision) newest = kv;
  if (newest !== undefined && newest !== before) remember(calls, revision, newest);
  return newest;
}

/**
 * Records a mark for the last key that a transaction put. If the transaction had no put, uses the most recently modified key that the
 * transaction read.
 */
export function rememberTxn(calls: Calls, request: Pick<TxnRequest, "success" | "failure">, result: TxnResponse): void {
  const revision = result.header?.revision ?? 0n;
  const puts = (result.succeeded ? request.success : request.failure).flatMap(({ request: each }) =>
    each?.$case === "requestPut" && !each.value.ignoreValue ? [each.value] : [],
  );
  const put = puts.at(-1);
  if (put !== undefined) return remember(calls, revision, { ...put, modRevision: revision });
  const read = result.responses.flatMap(({ response }) =>
    response?.$case === "responseRange" ? response.value.kvs : [],
  );
  rememberKeys(calls, { revision }, read);
}

/** Remembers the key count of a range. Call this function after passing all the range's keys to {@link rememberKeys}. */
export function rememberCount(calls: Calls, range: WireRange, revision: bigint, count: bigint): void {
  const { key, rangeEnd } = calls.mapWatchRequest(WatchCreateRequest.fromPartial(range));
  const withKeys = count > 0n ? historiesByClient.get(calls.context)?.get(revision) : undefined;
  (withKeys ?? newHistoryAt(calls, revision)).add({ kind: "count", key, rangeEnd, revision, count });
}

type SeenKeyValue = Pick<KeyValue, "key" | "modRevision" | "value">;

function remember(calls: Calls, revision: bigint, seen: SeenKeyValue): void {
  newHistoryAt(calls, revision).add(toPutMark(calls, seen));
}

function newHistoryAt(calls: Calls, revision: bigint): ObservedHistory {
  const known = historiesByClient.get(calls.context) ?? new Map<bigint, ObservedHistory>();
  historiesByClient.set(calls.context, known);
  const observed = new ObservedHistory();
  observed.observeRevision(revision);
  known.delete(revision);
  known.set(revision, observed);
  const [oldest] = known.keys();
  if (known.size > responsesMax && oldest !== undefined) known.delete(oldest);
  return observed;
}

/** Creates a mark for a key-value pair, and adds the namespace prefix to its key. */
function toPutMark(calls: Calls, { key, modRevision, value }: SeenKeyValue): PutMark {
  const wireKey = calls.mapWatchRequest(WatchCreateRequest.fromPartial({ key })).key;
  // Treat an empty value as unknown, because a keys-only response has empty values.
  return {
    kind: "put",
    key: copyIfPinning(wireKey),
    revision: modRevision,
    value: value.length === 0 ? undefined : valueOrDigest(value),
  };
}
