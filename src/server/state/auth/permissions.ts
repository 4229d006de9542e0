/**
 * Permission checks for commands and reads. The time of the check depends on the operation:
 *
 * - A command carries its caller and is authorized when it is applied, so every member reaches the same result.
 * - A read is authorized against the same SQLite commit that it reads, so the data is never newer than the permissions.
 * - A member-local operation (defragment, snapshot, hash, move-leader) is authorized by the member that receives the request.
 * - A watch is authorized when it is created, and is cancelled if the permission or the user is removed later.
 */

import {
  AlarmRequest_AlarmAction as Action,
  type DeleteRangeRequest,
  type PutRequest,
  type RequestOp,
  type TxnRequest,
} from "../../../../proto/gen/etcd/rpc.js";
import { WireError } from "../../../../proto/status.js";
import { isOpenEnd, keyBytesAfter } from "../../../base/keys/keys.js";
import type { StateSource } from "../file/state-tables.js";
import { noBytes } from "../kv/key-value-codec.js";
import type { CommandBody } from "../types.js";
import type { Access, AccessRequest, AccessType, AuthView, Caller, KeyRange } from "./auth-types.js";

/** The state that permission checks read. */
export interface AuthorizeParts {
  readonly store: StateSource;
  readonly auth: AuthView;
}

/** Throws WireError UserEmpty, AuthOldRevision, UserNotFound or PermissionDenied if the caller may not run the command. */
export function authorize({ store, auth }: AuthorizeParts, caller: Caller, body: CommandBody): void {
  if (!auth.isEnforcedFor(caller)) return;
  switch (body.$case) {
    case "put":
      return new PermissionChecker(store, auth.access(caller)).put(body.value);
    case "deleteRange":
      return new PermissionChecker(store, auth.access(caller)).deleteRange(body.value);
    case "txn":
      return new PermissionChecker(store, auth.access(caller)).txn(body.value);
    case "leaseGrant":
      return auth.assertUser(caller);
    case "leaseRevoke":
      return authorizeLeases({ store, auth }, { caller, accessType: "write" }, [body.value]);
    case "alarm":
      return body.value.action === Action.GET ? auth.assertUser(caller) : auth.assertAdmin(caller);
    case "auth":
      // Issuing a token needs no permission, because the command is proposed only after the password has been verified.
      if (body.value.op?.$case !== "tokenAssign") auth.assertAdmin(caller);
      return;
    case "compact":
    case "downgrade":
    case "moved":
      return auth.assertAdmin(caller);
    // Only members propose these commands, and never on behalf of a client.
    case "memberPublish":
    case "clusterVersionSet":
    case "skipRevisions":
    case "timeMark":
    case "trustSet":
    case "leaseCheckpoint":
    // A membership change takes effect in Raft before it is applied, so it is too late to reject it here. The member that received the
    // request checked the permission instead.
    case "memberAdd":
    case "memberRemove":
    case "memberUpdate":
    case "memberPromote":
      return;
  }
}

/** Like `authorize`, for a transaction that is read-only or only measured, and therefore does not go through the Raft log. */
export function authorizeReads({ store, auth }: AuthorizeParts, caller: Caller, request: TxnRequest): void {
  if (auth.isEnforcedFor(caller)) new PermissionChecker(store, auth.access(caller)).txn(request);
}

/** Whether {@link authorizeReads} accepts the transaction. */
export function isAllowed(parts: AuthorizeParts, caller: Caller, request: TxnRequest): boolean {
  try {
    authorizeReads(parts, caller, request);
    return true;
  } catch (error) {
    if (error instanceof WireError) return false;
    throw error;
  }
}

/**
 * Throws WireError unless the caller is a user with permission for every key attached to the leases. As in etcd, the caller's auth revision
 * is checked only if some key is attached and the caller is not an administrator.
 */
export function authorizeLeases(
  { store, auth }: AuthorizeParts,
  { caller, accessType }: AccessRequest,
  leases: readonly { readonly id: bigint }[],
): void {
  if (auth.isAdmin(caller)) return;
  const isCurrent = caller.kind === "user" && caller.authRevision >= auth.revision;
  if (!isCurrent && !leases.some(({ id }) => store.tables.keys.hasKeysOfLease(id))) return auth.assertUser(caller);
  const access = auth.access(caller);
  for (const { id } of leases) assertLeaseKeys(store, access, accessType, id);
}

/**
 * Throws WireError unless the caller has permission for every key of a lease. Looks for a lease key in the gaps between the caller's
 * permitted ranges. This takes at most one index seek per gap, however many keys the lease has.
 */
function assertLeaseKeys({ tables: { keys } }: StateSource, access: Access, accessType: AccessType, id: bigint): void {
  for (let from = access.firstDenied(accessType, noBytes); from !== undefined; ) {
    const key = keys.leaseCandidate(id, from);
    if (key === undefined) return;
    if (keys.get(key)?.lease === id) access.assert(accessType, { key, rangeEnd: noBytes });
    from = access.firstDenied(accessType, keyBytesAfter(key));
  }
}

class PermissionChecker {
  readonly #store: StateSource;
  readonly #access: Access;
  /** A transaction can name one lease thousands of times. */
  #checkedLeases: Set<bigint> | undefined;

  constructor(store: StateSource, access: Access) {
    this.#store = store;
    this.#access = access;
  }

  /**
   * Attaching a key to a lease also requires write permission on the lease's other keys, because revoking the lease deletes all of its
   * keys.
   */
  put({ key, lease, prevKv }: PutRequest): void {
    const range: KeyRange = { key, rangeEnd: noBytes };
    this.#access.assert("write", range);
    if (prevKv) this.#access.assert("read", range);
    if (lease === 0n || this.#checkedLeases?.has(lease)) return;
    assertLeaseKeys(this.#store, this.#access, "write", lease);
    this.#checkedLeases = (this.#checkedLeases ?? new Set<bigint>()).add(lease);
  }

  deleteRange(request: DeleteRangeRequest): void {
    this.#access.assert("write", request);
    if (request.prevKv) this.#access.assert("read", request);
  }

  /** Checks both branches and all nested transactions, regardless of which branch will run. */
  txn({ compare, success, failure }: TxnRequest): void {
    for (const condition of compare) this.#access.assert("read", condition);
    for (const operation of [...success, ...failure]) this.#operation(operation);
  }

  #operation({ request }: RequestOp): void {
    switch (request?.$case) {
      case "requestRange":
        return this.#access.assert("read", request.value);
      case "requestPut":
        return this.put(request.value);
      case "requestDeleteRange":
        return this.deleteRange(request.value);
      case "requestTxn":
        return this.txn(request.value);
      case undefined:
    }
  }
}

/**
 * Returns the range for which a read or watch needs permission. As in etcd, a range with start >= end requires permission for its start
 * key.
 *
 * Deletes and transactions do not use this rule: they are denied if start >= end. That behaviour must not change, because all litecd
 * versions must get the same result from a log entry.
 */
export function rangeToAuthorize(range: KeyRange): KeyRange {
  return isEmpty(toSpan(range)) ? { key: range.key, rangeEnd: noBytes } : range;
}

/** Whether a permission can be granted on the range. Neither the key nor the range may be empty. */
export function isGrantable(range: KeyRange): boolean {
  return range.key.length > 0 && !isEmpty(toSpan(range));
}

/** The half-open interval [from, to). Unbounded if `to` is undefined. */
interface Span {
  readonly from: Uint8Array;
  readonly to: Uint8Array | undefined;
}

/** A set of keys, such as all keys that a user may read, stored as sorted intervals that neither touch nor overlap. */
export class KeySet {
  readonly #spans: readonly Span[];

  /** Builds the union of the ranges. Ranges with start >= end are ignored. */
  constructor(ranges: readonly KeyRange[]) {
    this.#spans = mergeSpans(ranges.map(toSpan).filter((span) => !isEmpty(span)));
  }

  /** Whether every key of the range is in the set. False for a range with start >= end. */
  covers(range: KeyRange): boolean {
    const span = toSpan(range);
    if (isEmpty(span)) return false;
    const candidate = this.#lastFrom(span.from);
    return candidate !== undefined && compareEnds(span.to, candidate.to) <= 0;
  }

  /** Returns the first key at or after `from` that is not in the set, or undefined if the set contains all keys from `from` on. */
  firstOutside(from: Uint8Array): Uint8Array | undefined {
    const candidate = this.#lastFrom(from);
    return candidate !== undefined && compareEnds(from, candidate.to) < 0 ? candidate.to : from;
  }

  /** Returns the last interval that starts at or before `key`. */
  #lastFrom(key: Uint8Array): Span | undefined {
    let low = 0;
    let high = this.#spans.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const span = this.#spans[middle];
      if (span !== undefined && Buffer.compare(span.from, key) <= 0) low = middle + 1;
      else high = middle;
    }
    return this.#spans[low - 1];
  }
}

function toSpan({ key, rangeEnd }: KeyRange): Span {
  if (rangeEnd.length === 0) return { from: key, to: keyBytesAfter(key) };
  if (isOpenEnd(rangeEnd)) return { from: key, to: undefined };
  return { from: key, to: rangeEnd };
}

function isEmpty({ from, to }: Span): boolean {
  return to !== undefined && Buffer.compare(from, to) >= 0;
}

function mergeSpans(spans: readonly Span[]): readonly Span[] {
  const result: Span[] = [];
  for (const span of spans.toSorted((a, b) => Buffer.compare(a.from, b.from))) {
    const last = result.at(-1);
    // Adjacent intervals are merged too.
    const joins = last !== undefined && compareEnds(span.from, last.to) <= 0;
    if (!joins) result.push(span);
    else if (compareEnds(span.to, last.to) > 0) result[result.length - 1] = { from: last.from, to: span.to };
  }
  return result;
}

/** Compares two interval ends. Undefined sorts last. */
function compareEnds(a: Uint8Array | undefined, b: Uint8Array | undefined): number {
  if (a === undefined) return b === undefined ? 0 : 1;
  return b === undefined ? -1 : Buffer.compare(a, b);
}
