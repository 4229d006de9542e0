/** Converts SDK arguments to etcd requests, and etcd responses to SDK results. */

import type * as wire from "../../../proto/gen/etcd/kv.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { hexId } from "../../base/text/format-numbers.js";
import { type Bytes, describeType, type Key, keyBytes, keyToString, valueBytes } from "../bytes.js";
import type { Codec } from "../codecs.js";
import { DecodeError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import type { Binding, Lease } from "../lease/types.js";
import { known } from "../option-names.js";
import { type KeyRange, wireRange } from "../ranges.js";
import type { Header, KeyValue, RevisionInput } from "./key-value.js";
import type { BindOptions, DeleteResult, PutOptions, PutResult, RangeResult, Sort } from "./read-write-types.js";
import type { OpDeleteOptions, OpGetOptions, OpPutOptions } from "./txn-types.js";

export function rangeRequest(
  range: KeyRange,
  options: OpGetOptions,
  extra: { readonly countOnly?: boolean } = {},
): rpc.RangeRequest {
  // Assign fields individually, because object spreads would add about 5% to the time of a get.
  const { key, rangeEnd } = wireRange(range);
  const { sortOrder, sortTarget } = toWireSort(options.sort);
  known.span.check(options.modRevision);
  known.span.check(options.createRevision);
  return {
    key,
    rangeEnd,
    limit: options.limit === undefined ? 0n : BigInt(options.limit),
    revision: options.revision === undefined ? 0n : toRevision(options.revision),
    sortOrder,
    sortTarget,
    serializable: options.consistency === "serializable",
    keysOnly: options.keysOnly ?? false,
    countOnly: extra.countOnly ?? false,
    minModRevision: options.modRevision?.min ?? 0n,
    maxModRevision: options.modRevision?.max ?? 0n,
    minCreateRevision: options.createRevision?.min ?? 0n,
    maxCreateRevision: options.createRevision?.max ?? 0n,
  };
}

/** Builds a put request. `value` comes from a codec or from the caller. Throws a TypeError if `value` cannot be stored. */
export function putRequest(key: Key, value: Key, options: OpPutOptions): rpc.PutRequest {
  if (options.ttl !== undefined) checkTtl(options);
  const keep = options.lease === "keep";
  return {
    key: keyBytes(key),
    value: valueBytes(value),
    lease: optionalLeaseId(options.lease),
    prevKv: options.previous ?? false,
    ignoreValue: false,
    ignoreLease: keep,
  };
}

/** Builds a put that changes only the lease. The server rejects it if the key does not exist. */
export function bindRequest(key: Key, lease: Binding, options: Pick<BindOptions, "previous">): rpc.PutRequest {
  const id = lease === "none" ? {} : { lease: toLeaseId(lease) };
  return { ...putRequest(key, new Uint8Array(0), { ...id, previous: options.previous ?? false }), ignoreValue: true };
}

export function deleteRequest(range: KeyRange, options: OpDeleteOptions): rpc.DeleteRangeRequest {
  return { ...wireRange(range), prevKv: options.previous ?? false };
}

/** Validates `ttl` while the request is built. The lease for `ttl` is granted later, once the whole request has been validated. */
export function checkTtl({ ttl, lease }: OpPutOptions): void {
  if (lease !== undefined) throw new TypeError("ttl and lease are mutually exclusive: a key can have only one lease");
  if (typeof ttl === "number" && Number.isSafeInteger(ttl) && ttl > 0) return;
  const given = typeof ttl === "number" ? ttl : describeType(ttl);
  throw new TypeError(`ttl must be a positive integer number of seconds, not ${given}`);
}

function optionalLeaseId(lease: PutOptions["lease"]): bigint {
  return lease === undefined || lease === "keep" ? 0n : toLeaseId(lease);
}

/**
 * Returns the lease ID. Throws a TypeError for anything but a lease or an ID. Without this check, the key would be written without a lease
 * and never expire.
 */
function toLeaseId(lease: Lease | bigint): bigint {
  const id: unknown = typeof lease === "object" && lease !== null ? lease.id : lease;
  if (typeof id === "bigint") return id;
  throw new TypeError(`lease must be the result of leases.grant() or a bigint lease ID, not ${describeType(lease)}`);
}

const sortTargets = {
  key: rpc.RangeRequest_SortTarget.KEY,
  value: rpc.RangeRequest_SortTarget.VALUE,
  version: rpc.RangeRequest_SortTarget.VERSION,
  create: rpc.RangeRequest_SortTarget.CREATE,
  mod: rpc.RangeRequest_SortTarget.MOD,
} as const;

const unsorted = {
  sortOrder: rpc.RangeRequest_SortOrder.NONE,
  sortTarget: rpc.RangeRequest_SortTarget.KEY,
} as const;

function toWireSort(sort: Sort | undefined): Pick<rpc.RangeRequest, "sortOrder" | "sortTarget"> {
  if (sort === undefined) return unsorted;
  known.sort.check(sort);
  const { ASCEND, DESCEND } = rpc.RangeRequest_SortOrder;
  return { sortOrder: sort.order === "desc" ? DESCEND : ASCEND, sortTarget: sortTargets[sort.by ?? "key"] };
}

/** Throws a RangeError if the input is not an integer. */
export function toRevision(input: RevisionInput): bigint {
  return BigInt(input);
}

/**
 * Converts a response header. For results inside a transaction, pass the outer response's header, because nested headers contain only a
 * revision.
 */
export function toHeader(header: rpc.ResponseHeader | undefined): Header {
  return withJson({
    clusterId: header?.clusterId ?? 0n,
    memberId: header?.memberId ?? 0n,
    revision: header?.revision ?? 0n,
    raftTerm: header?.raftTerm ?? 0n,
    // 0 means that the leader is unknown.
    ...(header?.leaderId ? { leaderId: header.leaderId } : {}),
  });
}

export function toRangeResult<V>(response: rpc.RangeResponse, header: Header, codec: Codec<V>): RangeResult<V> {
  return {
    header,
    kvs: response.kvs.map((kv) => toKeyValue(kv, codec)),
    count: toSafeNumber(response.count),
    more: response.more,
  };
}

export function toPutResult<V>(response: rpc.PutResponse, header: Header, codec: Codec<V>): PutResult<V> {
  return { header, ...(response.prevKv === undefined ? {} : { previous: toKeyValue(response.prevKv, codec) }) };
}

export function toDeleteResult<V>(response: rpc.DeleteRangeResponse, header: Header, codec: Codec<V>): DeleteResult<V> {
  return {
    header,
    deleted: toSafeNumber(response.deleted),
    previous: response.prevKvs.map((kv) => toKeyValue(kv, codec)),
  };
}

/** If the value cannot be decoded, accessing `value` on the result throws a DecodeError. */
export function toKeyValue<V>(kv: wire.KeyValue, codec: Codec<V>): KeyValue<V> {
  const bytesOfKey = copyBytes(kv.key);
  let value: V;
  try {
    value = codec.decode(codec.borrows === true ? kv.value : copyBytes(kv.value));
  } catch (cause) {
    return undecodable(new NewEntry(kv, bytesOfKey, undefined), cause);
  }
  return new NewEntry(kv, bytesOfKey, value);
}

/**
 * The constructor of the entries that `toKeyValue` returns. Entries have `Object.prototype` as their prototype, so they are plain objects.
 * With a constructor, V8 reserves space for the properties that `withJson` adds. With an object literal, it does not. This makes a large
 * `list` about a third faster.
 */
function Entry<V>(this: Writable<KeyValue<V>>, kv: wire.KeyValue, bytesOfKey: Bytes, value: V): void {
  this.key = keyToString(bytesOfKey);
  this.keyBytes = bytesOfKey;
  this.value = value;
  this.createRevision = kv.createRevision;
  this.modRevision = kv.modRevision;
  this.version = toSafeNumber(kv.version);
  if (kv.lease !== 0n) this.lease = kv.lease;
  withJson(this);
}
Entry.prototype = Object.prototype;
type Writable<T> = { -readonly [Name in keyof T]: T[Name] };
const NewEntry = Entry as unknown as new <V>(kv: wire.KeyValue, keyBytes: Bytes, value: V) => KeyValue<V>;

function undecodable<V>(kv: KeyValue<unknown>, cause: unknown): KeyValue<V> {
  const get = (): never => {
    throw new DecodeError(kv, cause);
  };
  return Object.defineProperty(kv, "value", { get, enumerable: true }) as KeyValue<V>;
}

/** Converts a count or size to a number. Throws a RangeError above 2^53, where precision would be lost. */
export function toSafeNumber(value: bigint): number {
  const size = Number(value);
  if (!Number.isSafeInteger(size))
    throw new RangeError(`${value} is too large to represent exactly as a JavaScript number`);
  return size;
}

/** Formats an ID in hexadecimal without padding. This matches etcdctl, except that etcdctl pads lease IDs with zeros to 16 digits. */
export function formatId(id: bigint): string {
  return hexId(id);
}

/** Copies the bytes. A decoded bytes field is a view of the whole received frame, and would keep that frame in memory. */
export function copyBytes(bytes: Bytes): Bytes {
  return new Uint8Array(bytes);
}
