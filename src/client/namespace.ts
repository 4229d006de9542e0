/**
 * Namespaces, which present the keys under a prefix as a separate key space. The call layer adds the prefix to requests and strips it from
 * responses, so reads, transactions, watches, leases and the raw client need no namespace code of their own. Revisions, leases, members,
 * users and permissions remain global.
 */
import type * as wire from "../../proto/gen/etcd/kv.js";
import type * as rpc from "../../proto/gen/etcd/rpc.js";
import { status } from "../../proto/status.js";
import { type Bytes, type Key, keyBytes } from "./bytes.js";
import { Calls, type Timed } from "./calls/call.js";
import { electionMethods, kvMethods, leaseMethods, lockMethods, streamMethods, timesMethods } from "./calls/methods.js";
import type { CallOptions } from "./calls/options.js";
import { EtcdError } from "./errors.js";
import { concat, rangeInside, startsWith } from "./ranges.js";
import type { Method } from "./transport/transport.js";

/** Adds and strips the prefix in one method's messages. Responses are freshly decoded, so they are modified in place. */
export interface Border<Req, Res> {
  readonly enter?: (request: Req, prefix: Bytes) => Req;
  readonly leave?: (response: Res, prefix: Bytes) => void;
}

/** Calls restricted to the keys under a prefix. */
export class NamespacedCalls extends Calls {
  readonly prefix: Bytes;

  /** Creates a namespace nested in `outer`, and shares everything except the prefix with it. */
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
    const response = await super.unary(this.entering(method), request, options);
    this.leaving(method, response);
    return response;
  }

  override async timed<Req, Res>(
    method: Method<Req, Res>,
    request: rpc.DeepPartial<Req>,
    options: CallOptions = {},
  ): Promise<Timed<Res>> {
    const timed = await super.timed(this.entering(method), request, options);
    this.leaving(method, timed.response);
    return timed;
  }

  override async *serverStream<Req, Res>(
    method: Method<Req, Res>,
    request: rpc.DeepPartial<Req>,
    options: CallOptions = {},
  ): AsyncGenerator<Res> {
    for await (const response of super.serverStream(this.entering(method), request, options)) {
      this.leaving(method, response);
      yield response;
    }
  }

  override watchOutwards(create: rpc.WatchCreateRequest): rpc.WatchCreateRequest {
    return enterWatch(create, this.prefix);
  }

  override watchInwards(response: rpc.WatchResponse): void {
    leaveEvents(response, this.prefix);
  }

  /** Adds the prefix while the request is built, so that an invalid key is rejected before anything is sent. */
  private entering<Req, Res>(method: Method<Req, Res>): Method<Req, Res> {
    const { enter } = borderOf<Req, Res>(method);
    if (enter === undefined) return method;
    return { ...method, fromPartial: (partial) => enter(method.fromPartial(partial), this.prefix) };
  }

  /** Strips the prefix only after the call has finished, because resolving a lost response needs the full keys. */
  private leaving<Req, Res>(method: Method<Req, Res>, response: Res): void {
    borderOf(method).leave?.(response, this.prefix);
  }
}

/** Returns the key as stored, including the namespace prefix of `calls` if it has one. */
export function fullKey(calls: Calls, key: Bytes): Bytes {
  return calls instanceof NamespacedCalls ? concat(calls.prefix, key) : key;
}

export function borderOf<Req, Res>({ path }: Pick<Method<Req, Res>, "path">): Border<Req, Res> {
  // The cast is safe because each entry is registered under the path of the method whose message types it handles.
  return (borders.get(path) ?? {}) as unknown as Border<Req, Res>;
}

/** An empty key would map to the prefix itself, which a response could not represent. */
function refuseEmpty(key: Bytes): void {
  if (key.length > 0) return;
  const { code, message } = status.EmptyKey;
  throw new EtcdError(message, { code: "EmptyKey", grpcStatus: code, outcome: "not-applied" });
}

function enterKey<T extends { readonly key: Bytes }>(request: T, prefix: Bytes): T {
  refuseEmpty(request.key);
  return { ...request, key: concat(prefix, request.key) };
}

function enterName<T extends { readonly name: Bytes }>(request: T, prefix: Bytes): T {
  return { ...request, name: concat(prefix, request.name) };
}

function enterRange<T extends { readonly key: Bytes; readonly rangeEnd: Bytes }>(request: T, prefix: Bytes): T {
  refuseEmpty(request.key);
  return { ...request, ...rangeInside(prefix, request) };
}

function enterTxn({ compare, success, failure }: rpc.TxnRequest, prefix: Bytes): rpc.TxnRequest {
  const enterOp = ({ request }: rpc.RequestOp): rpc.RequestOp => ({ request: enterBranch(request, prefix) });
  return {
    compare: compare.map((each) => enterRange(each, prefix)),
    success: success.map(enterOp),
    failure: failure.map(enterOp),
  };
}

function enterBranch(request: rpc.RequestOp["request"], prefix: Bytes): rpc.RequestOp["request"] {
  if (request === undefined) return undefined;
  switch (request.$case) {
    case "requestRange":
      return { $case: request.$case, value: enterRange(request.value, prefix) };
    case "requestPut":
      return { $case: request.$case, value: enterKey(request.value, prefix) };
    case "requestDeleteRange":
      return { $case: request.$case, value: enterRange(request.value, prefix) };
    case "requestTxn":
      return { $case: request.$case, value: enterTxn(request.value, prefix) };
  }
}

/** Servers treat an empty watch key as the smallest possible key. */
export function enterWatch(create: rpc.WatchCreateRequest, prefix: Bytes): rpc.WatchCreateRequest {
  return enterRange({ ...create, key: create.key.length > 0 ? create.key : Uint8Array.of(0) }, prefix);
}

function enterLeader<T extends { leader?: { name: Bytes; key: Bytes } | undefined }>(request: T, prefix: Bytes): T {
  const { leader } = request;
  if (leader === undefined) return request;
  return { ...request, leader: { ...leader, name: concat(prefix, leader.name), key: concat(prefix, leader.key) } };
}

/** Strips the prefix from a key. A key without the prefix is a server bug, since only prefixed keys were requested. */
function leaveBytes(key: Bytes, prefix: Bytes): Bytes {
  if (startsWith(key, prefix)) return key.subarray(prefix.length);
  throw new TypeError("the server returned a key outside the namespace");
}

function leaveKv(kv: wire.KeyValue | undefined, prefix: Bytes): void {
  if (kv !== undefined) kv.key = leaveBytes(kv.key, prefix);
}

function leaveKvs(kvs: readonly wire.KeyValue[], prefix: Bytes): void {
  for (const kv of kvs) leaveKv(kv, prefix);
}

function leaveTxn({ responses }: rpc.TxnResponse, prefix: Bytes): void {
  for (const { response } of responses) leaveBranch(response, prefix);
}

function leaveBranch(response: rpc.ResponseOp["response"], prefix: Bytes): void {
  if (response === undefined) return;
  switch (response.$case) {
    case "responseRange":
      return leaveKvs(response.value.kvs, prefix);
    case "responsePut":
      return leaveKv(response.value.prevKv, prefix);
    case "responseDeleteRange":
      return leaveKvs(response.value.prevKvs, prefix);
    case "responseTxn":
      return leaveTxn(response.value, prefix);
  }
}

export function leaveEvents({ events }: rpc.WatchResponse, prefix: Bytes): void {
  for (const { kv, prevKv } of events) {
    leaveKv(kv, prefix);
    leaveKv(prevKv, prefix);
  }
}

/** Omits the lease's keys that are outside the namespace. */
function leaveLease(response: rpc.LeaseTimeToLiveResponse, prefix: Bytes): void {
  const own = response.keys.filter((key) => startsWith(key, prefix));
  response.keys = own.map((key) => key.subarray(prefix.length));
}

function border<Req, Res>(method: Method<Req, Res>, crossing: Border<Req, Res>): [string, Border<never, never>] {
  // See the cast in `borderOf`.
  return [method.path, crossing as unknown as Border<never, never>];
}

/** Every method whose messages contain keys, by path. Permission methods are excluded because permissions are global. */
const borders = new Map<string, Border<never, never>>([
  border(kvMethods.range, { enter: enterRange, leave: ({ kvs }, prefix) => leaveKvs(kvs, prefix) }),
  border(kvMethods.put, { enter: enterKey, leave: ({ prevKv }, prefix) => leaveKv(prevKv, prefix) }),
  border(kvMethods.deleteRange, { enter: enterRange, leave: ({ prevKvs }, prefix) => leaveKvs(prevKvs, prefix) }),
  border(kvMethods.txn, { enter: enterTxn, leave: leaveTxn }),
  border(streamMethods.rangeStream, {
    enter: enterRange,
    leave: ({ rangeResponse }, prefix) => leaveKvs(rangeResponse?.kvs ?? [], prefix),
  }),
  border(timesMethods.moments, { enter: enterRange }),
  border(leaseMethods.leaseTimeToLive, { leave: leaveLease }),
  border(lockMethods.lock, {
    enter: enterName,
    leave: (response, prefix) => {
      response.key = leaveBytes(response.key, prefix);
    },
  }),
  border(lockMethods.unlock, { enter: enterKey }),
  border(electionMethods.campaign, {
    enter: enterName,
    leave: ({ leader }, prefix) => {
      if (leader === undefined) return;
      leader.name = leaveBytes(leader.name, prefix);
      leader.key = leaveBytes(leader.key, prefix);
    },
  }),
  border(electionMethods.proclaim, { enter: enterLeader }),
  border(electionMethods.leader, { enter: enterName, leave: ({ kv }, prefix) => leaveKv(kv, prefix) }),
  border(electionMethods.resign, { enter: enterLeader }),
  border(streamMethods.observe, { enter: enterName, leave: ({ kv }, prefix) => leaveKv(kv, prefix) }),
]);
