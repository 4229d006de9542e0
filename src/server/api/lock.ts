/**
 * The Lock service, and the wait queue that both locks and elections use. Each waiter creates a key under the lock's name, and the waiter
 * with the oldest key holds the lock. The service calls the KV and Lease handlers in-process, with the caller's permissions and limits.
 */

import { type Event, Event_EventType, type KeyValue } from "../../../proto/gen/etcd/kv.js";
import type { LockRequest, LockResponse } from "../../../proto/gen/etcd/lock.js";
import {
  Compare,
  Compare_CompareTarget,
  PutRequest,
  RangeRequest,
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
  type RequestOp,
  type ResponseHeader,
  type TxnResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { Code, status, WireError, type WireStatus } from "../../../proto/status.js";
import { abortError } from "../../base/async/cancellation.js";
import { errorMessage } from "../../base/error-values.js";
import { invariant } from "../../base/invariant.js";
import { prefixEnd, rangeToInterval } from "../../base/keys/keys.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { GuardedDependencies } from "./dependencies.js";
import { assertNotMoved } from "./move.js";
import type { KvHandlers, LeaseHandlers, LockHandlers } from "./types.js";
import { WatchFeed } from "./watch.js";

export function createLock(deps: LockDependencies): LockHandlers {
  return {
    lock: (request, context) => withWrappedErrors(context, () => lock(deps, request, context)),
    unlock: ({ key }, context) =>
      withWrappedErrors(context, async () => {
        const { header } = await deps.kv.deleteRange({ key, rangeEnd: new Uint8Array(), prevKv: false }, context);
        return { header };
      }),
  };
}

async function lock(deps: LockDependencies, request: LockRequest, context: CallContext): Promise<LockResponse> {
  const lease = await ensureLease(deps, request.lease, context);
  const entry = await enqueue(deps, { name: request.name, lease, value: new Uint8Array() }, context);
  if (entry.oldestCreateRevision === entry.createRevision) return { header: entry.header, key: entry.key };
  try {
    await waitForOlderKeys(deps, queuePrefix(request.name), entry, context);
    return { header: await assertKeyExists(deps, entry, status.MutexSessionExpired, context), key: entry.key };
  } catch (error) {
    // After an expiry, a key of the same name would belong to a later call.
    if (errorMessage(error) !== status.MutexSessionExpired.message) await leaveQueue(deps, entry, context);
    throw error;
  }
}

/** Throws `lost` if the caller's key is gone, as when its lease expired during the wait. Returns the header of the read. */
export async function assertKeyExists(
  deps: LockDependencies,
  entry: QueueEntry,
  lost: WireStatus,
  context: CallContext,
): Promise<ResponseHeader | undefined> {
  const { header, kvs } = await deps.kv.range(RangeRequest.create({ key: entry.key }), context);
  if (kvs[0]?.createRevision !== entry.createRevision) throw new WireError(lost);
  return header;
}

/** Deletes the key of a caller that stopped waiting. Ignores the caller's signal, which may already be aborted. */
export async function leaveQueue(deps: LockDependencies, entry: QueueEntry, context: CallContext): Promise<void> {
  const request = { key: entry.key, rangeEnd: new Uint8Array(), prevKv: false };
  // Copy each field explicitly. Some fields, including the credentials, are class getters, which a spread would not copy.
  const { metadata, certificateName, access, remote } = context;
  const { signal } = new AbortController();
  await deps.kv.deleteRange(request, { metadata, certificateName, access, remote, signal });
}

/**
 * Runs a Lock or Election call. As in etcd, an error from an underlying KV or Lease call reaches the client with code UNKNOWN and its
 * original message.
 */
export async function withWrappedErrors<T>(context: CallContext, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    throw wrapError(error, context);
  }
}

export function wrapError(error: unknown, { signal }: CallContext): unknown {
  if (signal.aborted) return abortError(signal);
  return error instanceof WireError
    ? new WireError({ code: Code.UNKNOWN, message: error.message }, { cause: error })
    : error;
}

/** Dependencies of the Lock and Election services. */
export interface LockDependencies extends Pick<GuardedDependencies, "hub" | "clock" | "guard" | "replica"> {
  readonly kv: KvHandlers;
  readonly lease: LeaseHandlers;
}

/** TTL of the lease that is granted when the caller supplies none. That lease is not renewed. */
const defaultLeaseSeconds = 60n;

/** Returns the caller's lease, or grants a new one if the id is 0. */
export async function ensureLease(deps: LockDependencies, lease: bigint, context: CallContext): Promise<bigint> {
  if (lease !== 0n) return lease;
  return (await deps.lease.leaseGrant({ ID: 0n, TTL: defaultLeaseSeconds }, context)).ID;
}

/** Returns the key prefix of a queue: its name followed by a slash. */
export function queuePrefix(name: Uint8Array): Uint8Array {
  return Buffer.concat([name, Buffer.from("/")]);
}

/** Returns the key of a queue entry: the queue's prefix followed by the lease id in lowercase hex. */
function entryKey(name: Uint8Array, lease: bigint): Uint8Array {
  return Buffer.concat([queuePrefix(name), Buffer.from(lease.toString(16))]);
}

export interface QueueEntry {
  readonly key: Uint8Array;
  readonly createRevision: bigint;
  readonly header: ResponseHeader;
  /** The key-value pair, if the key existed before this call. */
  readonly found: KeyValue | undefined;
  /** Create revision of the oldest key in the queue when this entry was added. */
  readonly oldestCreateRevision: bigint | undefined;
}

export interface Candidate {
  readonly name: Uint8Array;
  readonly lease: bigint;
  readonly value: Uint8Array;
}

/**
 * Creates the caller's key with its lease, unless the key exists. The same transaction also reads the queue, which makes the transaction
 * fail if the caller lacks read permission. This keeps out callers that could neither wait for the lock nor leave the queue.
 */
export async function enqueue(
  { kv }: LockDependencies,
  { name, lease, value }: Candidate,
  context: CallContext,
): Promise<QueueEntry> {
  const key = entryKey(name, lease);
  const queue: RequestOp = {
    request: { $case: "requestRange", value: rangeByCreateRevision(queuePrefix(name), RangeRequest_SortOrder.ASCEND) },
  };
  const response = await kv.txn(
    {
      compare: [createRevisionIs(key, 0n)],
      success: [putOp(key, { lease, value }), queue],
      failure: [{ request: { $case: "requestRange", value: RangeRequest.create({ key }) } }, queue],
    },
    context,
  );
  const header = getHeader(response);
  const found = firstKeyValue(response, 0);
  const createRevision = found?.createRevision ?? header.revision;
  return { key, createRevision, header, found, oldestCreateRevision: firstKeyValue(response, 1)?.createRevision };
}

export function putOp(key: Uint8Array, { lease, value }: Pick<Candidate, "lease" | "value">): RequestOp {
  return { request: { $case: "requestPut", value: PutRequest.create({ key, lease, value }) } };
}

/** Returns a compare that succeeds if the key has this create revision. */
function createRevisionIs(key: Uint8Array, createRevision: bigint): Compare {
  return Compare.create({
    key,
    target: Compare_CompareTarget.CREATE,
    targetUnion: { $case: "createRevision", value: createRevision },
  });
}

/** Runs an operation only if the caller's key still has its original create revision. */
export async function runIfHeld(
  { kv }: LockDependencies,
  entry: { readonly key: Uint8Array; readonly createRevision: bigint },
  op: RequestOp,
  context: CallContext,
): Promise<{ readonly held: boolean; readonly header: ResponseHeader }> {
  const compare = [createRevisionIs(entry.key, entry.createRevision)];
  const response = await kv.txn({ compare, success: [op], failure: [] }, context);
  return { held: response.succeeded, header: getHeader(response) };
}

/** Returns the oldest key-value pair under a prefix, if any. */
export async function readOldestKey(
  { kv }: LockDependencies,
  prefix: Uint8Array,
  context: CallContext,
): Promise<{ readonly kv: KeyValue | undefined; readonly header: ResponseHeader }> {
  const response = await kv.range(rangeByCreateRevision(prefix, RangeRequest_SortOrder.ASCEND), context);
  return { kv: response.kvs[0], header: getHeader(response) };
}

/** Resolves when all older keys in the queue have been deleted. */
export async function waitForOlderKeys(
  deps: LockDependencies,
  prefix: Uint8Array,
  entry: QueueEntry,
  context: CallContext,
): Promise<void> {
  for (;;) {
    const maxCreateRevision = entry.createRevision - 1n;
    // Skip the read, since a `maxCreateRevision` of 0 would mean no limit. No older key can exist: the first write has revision 2.
    if (maxCreateRevision < 1n) return;
    const request = { ...rangeByCreateRevision(prefix, RangeRequest_SortOrder.DESCEND), maxCreateRevision };
    const response = await deps.kv.range(request, context);
    const before = response.kvs[0];
    if (before === undefined) return;
    const watched = { key: before.key, rangeEnd: new Uint8Array(), startRevision: getHeader(response).revision + 1n };
    await waitForEvent(deps, watched, Event_EventType.DELETE, context);
  }
}

interface WatchedRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly startRevision: bigint;
}

/**
 * Yields watch events, beginning at `startRevision`. Ends if a compaction removes events that have not been yielded yet. The caller must
 * then read the keys again. Throws if the caller lacks or loses the permission to read them.
 */
export async function* watchEvents(
  { hub, clock, guard, replica }: LockDependencies,
  watched: WatchedRange,
  context: CallContext,
): AsyncGenerator<Event> {
  const { signal } = context;
  const permission = await guard.watcher(context, watched);
  const check = (): void => assertNotMoved(replica, context);
  const feed = new WatchFeed({ hub, clock, signal, abortStatus: status.Canceled, check });
  try {
    feed.stream.create({
      interval: rangeToInterval(watched.key, watched.rangeEnd),
      startRevision: Number(watched.startRevision),
      watchId: 0n,
      puts: true,
      deletes: true,
      previousKv: false,
      progressNotify: false,
      fragment: false,
      permission,
    });
    for await (const message of feed.messages()) {
      if (message.kind === "events") yield* message.events;
      if (message.kind === "revoked") throw message.error;
      if (message.kind === "compacted") return;
    }
  } finally {
    feed.close();
  }
}

/** Resolves at the first event of this type, or when {@link watchEvents} ends. */
export async function waitForEvent(
  deps: LockDependencies,
  watched: WatchedRange,
  type: Event_EventType,
  context: CallContext,
): Promise<void> {
  for await (const event of watchEvents(deps, watched, context)) if (event.type === type) return;
}

function rangeByCreateRevision(prefix: Uint8Array, sortOrder: RangeRequest_SortOrder): RangeRequest {
  const order = { sortOrder, sortTarget: RangeRequest_SortTarget.CREATE, limit: 1n };
  return { ...RangeRequest.create({ key: prefix, rangeEnd: prefixEnd(prefix) }), ...order };
}

/** Returns the first key-value pair in the transaction's response number `at`, if any. */
function firstKeyValue({ responses }: TxnResponse, at: number): KeyValue | undefined {
  const response = responses[at]?.response;
  return response?.$case === "responseRange" ? response.value.kvs[0] : undefined;
}

function getHeader({ header }: { readonly header: ResponseHeader | undefined }): ResponseHeader {
  invariant(header !== undefined, "a KV response must have a header");
  return header;
}
