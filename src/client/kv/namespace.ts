/**
 * Namespaces, which present the keys under a prefix as a separate key space. `NamespacedCalls` adds the prefix to requests and strips it
 * from responses. Reads, transactions, watches, leases and the raw client therefore need no namespace code of their own. Revisions, leases,
 * members, users and permissions remain global.
 */
import type * as wire from "../../../proto/gen/etcd/kv.js";
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { type Bytes, type Key, keyBytes } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import {
  electionMethods,
  kvMethods,
  leaseMethods,
  lockMethods,
  streamMethods,
  timesMethods,
} from "../calls/rpc-table.js";
import { Calls, type TimedResponse } from "../calls/send-rpc.js";
import { EtcdError } from "../errors.js";
import { concat, rangeInside, startsWith } from "../ranges.js";
import type { Method } from "../transport/transport.js";

/** Adds and strips the prefix in one method's messages. Responses are freshly decoded, so they are modified in place. */
export interface PrefixMapping<Req, Res> {
  readonly addPrefix?: (request: Req, prefix: Bytes) => Req;
  readonly stripPrefix?: (response: Res, prefix: Bytes) => void;
}

/** A variant of `Calls` that restricts every RPC to the keys under a prefix. */
export class NamespacedCalls extends Calls {
  readonly prefix: Bytes;

  /** Creates a namespace nested in `outer`. Both share the same connections and client state. */
  constructor(outer: Calls, prefix: Key) {
    super(outer.context);
    const own = keyBytes(prefix);
    this.prefix = outer instanceof NamespacedCalls ? concat(outer.prefix, own) : new Uint8Array(own);
  }

  override async unary<Req, Res>(
    method: Method<Req, Res>,
    request: rpc.DeepPartial<Req>,
    options: CallOptions = {},
  ): Promise<Res> {
    const response = await super.unary(this.withPrefixedRequest(method), request, options);
    this.stripResponse(method, response);
    return response;
  }

  override async timed<Req, Res>(
    method: Method<Req, Res>,
    request: rpc.DeepPartial<Req>,
    options: CallOptions = {},
  ): Promise<TimedResponse<Res>> {
    const timed = await super.timed(this.withPrefixedRequest(method), request, options);
    this.stripResponse(method, timed.response);
    return timed;
  }

  override async *serverStream<Req, Res>(
    method: Method<Req, Res>,
    request: rpc.DeepPartial<Req>,
    options: CallOptions = {},
  ): AsyncGenerator<Res> {
    for await (const response of super.serverStream(this.withPrefixedRequest(method), request, options)) {
      this.stripResponse(method, response);
      yield response;
    }
  }

  override mapWatchRequest(create: rpc.WatchCreateRequest): rpc.WatchCreateRequest {
    return prefixWatch(create, this.prefix);
  }

  override mapWatchResponse(response: rpc.WatchResponse): void {
    stripEvents(response, this.prefix);
  }

  /** Adds the prefix while the request is built, so that an invalid key is rejected before anything is sent. */
  private withPrefixedRequest<Req, Res>(method: Method<Req, Res>): Method<Req, Res> {
    const { addPrefix } = prefixMappingFor<Req, Res>(method);
    if (addPrefix === undefined) return method;
    return { ...method, fromPartial: (partial) => addPrefix(method.fromPartial(partial), this.prefix) };
  }

  /**
   * Strips the prefix from a response. This runs only after the call has finished. Until then, the client may need the full keys to find
   * out whether a write without a response was applied.
   */
  private stripResponse<Req, Res>(method: Method<Req, Res>, response: Res): void {
    prefixMappingFor(method).stripPrefix?.(response, this.prefix);
  }
}

/** Returns the key as stored, including the namespace prefix of `calls` if it has one. */
export function fullKey(calls: Calls, key: Bytes): Bytes {
  return calls instanceof NamespacedCalls ? concat(calls.prefix, key) : key;
}

export function prefixMappingFor<Req, Res>({ path }: Pick<Method<Req, Res>, "path">): PrefixMapping<Req, Res> {
  // The cast is safe because each entry is registered under the path of the method whose message types it handles.
  return (prefixMappings.get(path) ?? {}) as unknown as PrefixMapping<Req, Res>;
}

/** Rejects an empty key, as a server would. The server cannot make this check, because the prefix makes the key non-empty. */
function rejectEmptyKey(key: Bytes): void {
  if (key.length > 0) return;
  const { code, message } = status.EmptyKey;
  throw new EtcdError(message, { code: "EmptyKey", grpcStatus: code, outcome: "not-applied" });
}

function prefixKey<T extends { readonly key: Bytes }>(request: T, prefix: Bytes): T {
  rejectEmptyKey(request.key);
  return { ...request, key: concat(prefix, request.key) };
}

function prefixName<T extends { readonly name: Bytes }>(request: T, prefix: Bytes): T {
  return { ...request, name: concat(prefix, request.name) };
}

function prefixRange<T extends { readonly key: Bytes; readonly rangeEnd: Bytes }>(request: T, prefix: Bytes): T {
  rejectEmptyKey(request.key);
  return { ...request, ...rangeInside(prefix, request) };
}

function prefixTxn({ compare, success, failure }: rpc.TxnRequest, prefix: Bytes): rpc.TxnRequest {
  const prefixOp = ({ request }: rpc.RequestOp): rpc.RequestOp => ({ request: prefixBranch(request, prefix) });
  return {
    compare: compare.map((each) => prefixRange(each, prefix)),
    success: success.map(prefixOp),
    failure: failure.map(prefixOp),
  };
}

function prefixBranch(request: rpc.RequestOp["request"], prefix: Bytes): rpc.RequestOp["request"] {
  if (request === undefined) return undefined;
  switch (request.$case) {
    case "requestRange":
      return { $case: request.$case, value: prefixRange(request.value, prefix) };
    case "requestPut":
      return { $case: request.$case, value: prefixKey(request.value, prefix) };
    case "requestDeleteRange":
      return { $case: request.$case, value: prefixRange(request.value, prefix) };
    case "requestTxn":
      return { $case: request.$case, value: prefixTxn(request.value, prefix) };
  }
}

/** Adds the prefix to a watch request. Servers treat an empty watch key as "\0", so an empty key is replaced by "\0" first. */
export function prefixWatch(create: rpc.WatchCreateRequest, prefix: Bytes): rpc.WatchCreateRequest {
  return prefixRange({ ...create, key: create.key.length > 0 ? create.key : Uint8Array.of(0) }, prefix);
}

function prefixLeader<T extends { leader?: { name: Bytes; key: Bytes } | undefined }>(request: T, prefix: Bytes): T {
  const { leader } = request;
  if (leader === undefined) return request;
  return { ...request, leader: { ...leader, name: concat(prefix, leader.name), key: concat(prefix, leader.key) } };
}

/** Strips the prefix from a key. A key without the prefix is a server bug, since only prefixed keys were requested. */
function stripKey(key: Bytes, prefix: Bytes): Bytes {
  if (startsWith(key, prefix)) return key.subarray(prefix.length);
  throw new TypeError("the server returned a key outside the namespace");
}

function stripKv(kv: wire.KeyValue | undefined, prefix: Bytes): void {
  if (kv !== undefined) kv.key = stripKey(kv.key, prefix);
}

function stripKvs(kvs: readonly wire.KeyValue[], prefix: Bytes): void {
  for (const kv of kvs) stripKv(kv, prefix);
}

function stripTxn({ responses }: rpc.TxnResponse, prefix: Bytes): void {
  for (const { response } of responses) stripBranch(response, prefix);
}

function stripBranch(response: rpc.ResponseOp["response"], prefix: Bytes): void {
  if (response === undefined) return;
  switch (response.$case) {
    case "responseRange":
      return stripKvs(response.value.kvs, prefix);
    case "responsePut":
      return stripKv(response.value.prevKv, prefix);
    case "responseDeleteRange":
      return stripKvs(response.value.prevKvs, prefix);
    case "responseTxn":
      return stripTxn(response.value, prefix);
  }
}

export function stripEvents({ events }: rpc.WatchResponse, prefix: Bytes): void {
  for (const { kv, prevKv } of events) {
    stripKv(kv, prefix);
    stripKv(prevKv, prefix);
  }
}

/** Omits the lease's keys that are outside the namespace. */
function stripLease(response: rpc.LeaseTimeToLiveResponse, prefix: Bytes): void {
  const own = response.keys.filter((key) => startsWith(key, prefix));
  response.keys = own.map((key) => key.subarray(prefix.length));
}

function mappingEntry<Req, Res>(
  method: Method<Req, Res>,
  mapping: PrefixMapping<Req, Res>,
): [string, PrefixMapping<never, never>] {
  // See the cast in `prefixMappingFor`.
  return [method.path, mapping as unknown as PrefixMapping<never, never>];
}

/**
 * The prefix mapping of every method whose messages contain keys, indexed by gRPC path. Permission methods are excluded because permissions
 * are global.
 */
const prefixMappings = new Map<string, PrefixMapping<never, never>>([
  mappingEntry(kvMethods.range, { addPrefix: prefixRange, stripPrefix: ({ kvs }, prefix) => stripKvs(kvs, prefix) }),
  mappingEntry(kvMethods.put, { addPrefix: prefixKey, stripPrefix: ({ prevKv }, prefix) => stripKv(prevKv, prefix) }),
  mappingEntry(kvMethods.deleteRange, {
    addPrefix: prefixRange,
    stripPrefix: ({ prevKvs }, prefix) => stripKvs(prevKvs, prefix),
  }),
  mappingEntry(kvMethods.txn, { addPrefix: prefixTxn, stripPrefix: stripTxn }),
  mappingEntry(streamMethods.rangeStream, {
    addPrefix: prefixRange,
    stripPrefix: ({ rangeResponse }, prefix) => stripKvs(rangeResponse?.kvs ?? [], prefix),
  }),
  mappingEntry(timesMethods.moments, { addPrefix: prefixRange }),
  mappingEntry(leaseMethods.leaseTimeToLive, { stripPrefix: stripLease }),
  mappingEntry(lockMethods.lock, {
    addPrefix: prefixName,
    stripPrefix: (response, prefix) => {
      response.key = stripKey(response.key, prefix);
    },
  }),
  mappingEntry(lockMethods.unlock, { addPrefix: prefixKey }),
  mappingEntry(electionMethods.campaign, {
    addPrefix: prefixName,
    stripPrefix: ({ leader }, prefix) => {
      if (leader === undefined) return;
      leader.name = stripKey(leader.name, prefix);
      leader.key = stripKey(leader.key, prefix);
    },
  }),
  mappingEntry(electionMethods.proclaim, { addPrefix: prefixLeader }),
  mappingEntry(electionMethods.leader, { addPrefix: prefixName, stripPrefix: ({ kv }, prefix) => stripKv(kv, prefix) }),
  mappingEntry(electionMethods.resign, { addPrefix: prefixLeader }),
  mappingEntry(streamMethods.observe, { addPrefix: prefixName, stripPrefix: ({ kv }, prefix) => stripKv(kv, prefix) }),
]);
