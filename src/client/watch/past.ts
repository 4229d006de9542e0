/**
 * What a client has seen of a store's history, and whether the store still has it. A cluster that was restored from an older backup,
 * or has lost its files, comes back under the same addresses and often with the same ids, but with another past: its revisions are
 * lower, and once they have grown again they stand for other changes. A watch that went on there would leave out changes unnoticed.
 *
 * What counts as proof is chosen so that a healthy cluster can never give it. A linearizable read has everything that any member has
 * shown before, so it cannot tell a lower revision, and what it says of a revision of the past is the same for ever. What members show
 * by themselves proves nothing: one that lags behind has lower revisions, and one that was just started may have a lower term.
 */
import { createHash } from "node:crypto";
import { Event_EventType, type KeyValue } from "../../../proto/gen/etcd/kv.js";
import {
  type PutRequest,
  type RangeRequest,
  type RangeResponse,
  type TxnRequest,
  type TxnResponse,
  WatchCreateRequest,
  type WatchResponse,
} from "../../../proto/gen/etcd/rpc.js";
import type { Bytes } from "../bytes.js";
import type { Calls } from "../calls/call.js";
import type { ClientContext } from "../calls/context.js";
import { isEtcdError } from "../errors.js";
import type { WireRange } from "../ranges.js";

/** At this revision, the key was given the value. */
interface PutMark {
  readonly kind: "put";
  /** As the wire has it, with the namespace's prefix. */
  readonly key: Bytes;
  readonly revision: bigint;
  /** Its digest if it is long; undefined if it is not known, since the key was read without it. */
  readonly value: Bytes | string | undefined;
}

/** At this revision, the key was deleted. */
interface DeleteMark {
  readonly kind: "delete";
  readonly key: Bytes;
  readonly revision: bigint;
}

/** At this revision, the range had this many keys. That also covers deletes from before the range was read. */
interface CountMark extends WireRange {
  readonly kind: "count";
  readonly revision: bigint;
  readonly count: bigint;
}

type Mark = PutMark | DeleteMark | CountMark;

/** Maximum number of marks per kind. A single mark could match by chance, if a restored store repeats that change. */
const marksMax = 4;
/** Longer values are remembered by their digest, unless the whole message is so small that it may be kept. */
interface Retention {
  readonly valueBytesMax: number;
  readonly messageBytesMax: number;
}
const defaultRetention: Retention = { valueBytesMax: 1_024, messageBytesMax: 16_384 };
/** So much of a long value is in its digest. */
const digestedBytesMax = 65_536;

export class Past {
  /** The highest revision that the store has shown. */
  revision = 0n;
  private readonly byKind: Readonly<Record<Mark["kind"], Mark[]>> = { put: [], delete: [], count: [] };
  private readonly retention: Retention;

  constructor(retention: Retention = defaultRetention) {
    this.retention = retention;
  }

  get marks(): readonly Mark[] {
    return Object.values(this.byKind).flat();
  }

  heardOf(revision: bigint): void {
    if (revision > this.revision) this.revision = revision;
  }

  /** Remembers the last put and the last delete of a message, before its keys lose their prefix. */
  takeEvents({ header, events }: WatchResponse): void {
    this.heardOf(header?.revision ?? 0n);
    const put = events.findLast(({ type }) => type === Event_EventType.PUT)?.kv;
    if (put !== undefined) this.takeKey(put);
    const deleted = events.findLast(({ type }) => type === Event_EventType.DELETE)?.kv;
    if (deleted !== undefined)
      this.add({ kind: "delete", key: kept(deleted.key, this.retention), revision: deleted.modRevision });
  }

  /** Remembers a key with its value, as the wire has it. */
  takeKey({ key, modRevision, value }: KeyValue): void {
    this.add({
      kind: "put",
      key: kept(key, this.retention),
      revision: modRevision,
      value: remembered(value, this.retention),
    });
  }

  add(mark: Mark): void {
    const marks = this.byKind[mark.kind];
    if (marks.includes(mark)) return;
    if (marks.push(mark) > marksMax) marks.shift();
  }

  join(other: Past): void {
    this.heardOf(other.revision);
    for (const mark of other.marks) this.add(mark);
  }
}

function remembered(value: Bytes, retention: Retention = defaultRetention): Bytes | string {
  const isShort = value.length <= retention.valueBytesMax || value.buffer.byteLength <= retention.messageBytesMax;
  return isShort ? kept(value, retention) : digestOf(value);
}

/** A copy, if the bytes would keep a large message alive. */
function kept(bytes: Bytes, { messageBytesMax }: Retention = defaultRetention): Bytes {
  return bytes.buffer.byteLength <= messageBytesMax ? bytes : new Uint8Array(bytes);
}

function digestOf(value: Bytes): string {
  const beginning = value.subarray(0, digestedBytesMax);
  return `${value.length} ${createHash("sha256").update(beginning).digest("base64")}`;
}

/** Makes a linearizable read. Rejects with an EtcdError. */
type Read = (request: Partial<RangeRequest>) => Promise<Pick<RangeResponse, "kvs" | "count">>;

/** Whether the store certainly has another past. Rejects if it could not be asked, and the same question may be answered later. */
export async function contradictsPast(past: Past, read: Read): Promise<boolean> {
  const found = await Promise.all(past.marks.map((mark) => contradictsMark(mark, read)));
  return found.includes(true);
}

async function contradictsMark(mark: Mark, read: Read): Promise<boolean> {
  const { key, revision } = mark;
  try {
    if (mark.kind !== "count") return !isSame(mark, (await read({ key, revision })).kvs[0]);
    return (await read({ key, rangeEnd: mark.rangeEnd, revision, countOnly: true })).count !== mark.count;
  } catch (error) {
    if (isEtcdError(error, "FutureRev")) return true;
    if (!isEtcdError(error, "Compacted")) return unclear(error);
  }
  if (mark.kind === "count") return false;
  try {
    const [now] = (await read({ key, revision: 0n })).kvs;
    // A key that was changed or deleted since tells nothing.
    return now !== undefined && now.modRevision <= revision && !isSame(mark, now);
  } catch (error) {
    return unclear(error);
  }
}

function isSame(mark: PutMark | DeleteMark, found: KeyValue | undefined): boolean {
  // A transaction can put a key again after it has deleted it.
  if (mark.kind === "delete") return found === undefined || found.modRevision === mark.revision;
  if (found?.modRevision !== mark.revision) return false;
  if (mark.value === undefined) return true;
  if (typeof mark.value === "string") return digestOf(found.value) === mark.value;
  return Buffer.compare(found.value, mark.value) === 0;
}

/** A server that refuses to tell, as for a user who may no longer read the key, proves nothing. */
function unclear(error: unknown): false {
  if (isEtcdError(error) && !error.retryable) return false;
  throw error;
}

/** The answers that are remembered for watches which begin behind them. */
const answersMax = 32;

/** By client, what answers have shown, by their revision: a watch mostly begins at the revision after an answer. */
const answers = new WeakMap<ClientContext, Map<bigint, Past>>();

/** What was seen before a watch that begins at `start`; nothing if that is not the revision after an answer. */
export function pastBefore({ context }: Calls, start: bigint): Past {
  const past = new Past();
  const answer = answers.get(context)?.get(start - 1n);
  if (answer !== undefined) past.join(answer);
  const put = lastPuts.get(context);
  if (put?.modRevision === start - 1n) past.add(wireMark(put.calls, put));
  return past;
}

/** By client, its last put. Nothing is made of it until a watch begins behind it, since many puts have none. */
const lastPuts = new WeakMap<ClientContext, Seen & { readonly calls: Calls }>();

/** Remembers a put that was answered at `revision`. */
export function rememberPut(calls: Calls, { key, value, ignoreValue }: PutRequest, revision: bigint): void {
  if (!ignoreValue) lastPuts.set(calls.context, { calls, key, value, modRevision: revision });
}

/**
 * Remembers the newest key of an answer that shows the store at `revision`, and returns it. `before` is that of the same answer's
 * earlier parts.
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

/** The same for a transaction: the last key that it put, or else the newest that it read. */
export function rememberTxn(calls: Calls, request: Pick<TxnRequest, "success" | "failure">, answer: TxnResponse): void {
  const revision = answer.header?.revision ?? 0n;
  const puts = (answer.succeeded ? request.success : request.failure).flatMap(({ request: each }) =>
    each?.$case === "requestPut" && !each.value.ignoreValue ? [each.value] : [],
  );
  const put = puts.at(-1);
  if (put !== undefined) return remember(calls, revision, { ...put, modRevision: revision });
  const read = answer.responses.flatMap(({ response }) =>
    response?.$case === "responseRange" ? response.value.kvs : [],
  );
  rememberKeys(calls, { revision }, read);
}

/** Remembers the size of a range, after all its keys were given to {@link rememberKeys}. */
export function rememberCount(calls: Calls, range: WireRange, revision: bigint, count: bigint): void {
  const { key, rangeEnd } = calls.watchOutwards(WatchCreateRequest.fromPartial(range));
  const withKeys = count > 0n ? answers.get(calls.context)?.get(revision) : undefined;
  (withKeys ?? newPastAt(calls, revision)).add({ kind: "count", key, rangeEnd, revision, count });
}

type Seen = Pick<KeyValue, "key" | "modRevision" | "value">;

function remember(calls: Calls, revision: bigint, seen: Seen): void {
  newPastAt(calls, revision).add(wireMark(calls, seen));
}

function newPastAt(calls: Calls, revision: bigint): Past {
  const known = answers.get(calls.context) ?? new Map<bigint, Past>();
  answers.set(calls.context, known);
  const past = new Past();
  past.heardOf(revision);
  known.delete(revision);
  known.set(revision, past);
  const [oldest] = known.keys();
  if (known.size > answersMax && oldest !== undefined) known.delete(oldest);
  return past;
}

/** `seen` is as the view has it, without the prefix of a namespace. */
function wireMark(calls: Calls, { key, modRevision, value }: Seen): PutMark {
  const wireKey = calls.watchOutwards(WatchCreateRequest.fromPartial({ key })).key;
  // An answer that has keys only has empty values.
  return {
    kind: "put",
    key: kept(wireKey),
    revision: modRevision,
    value: value.length === 0 ? undefined : remembered(value),
  };
}
