/**
 * Which rights each command needs. The caller travels in the command; what it may do is decided when the command is applied, the
 * same on every member. A read is checked against the rights of the very commit that it reads, so no member serves data that is
 * newer than the rights it knows. What a member does for itself (defragment, snapshot, hash, move-leader) is checked by the
 * member that is asked. A watch is checked when it is made: as in etcd, it goes on when the right or the user is gone.
 */
import {
  AlarmRequest_AlarmAction as Action,
  type DeleteRangeRequest,
  type PutRequest,
  type RequestOp,
  type TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import type { Access, AuthView, Caller, Right } from "./auth-types.js";
import { noBytes } from "./key-value.js";
import type { StateSource } from "./store.js";
import type { CommandBody } from "./types.js";

/** The state that rights are looked up in. */
export interface AuthorizeParts {
  readonly store: StateSource;
  readonly auth: AuthView;
}

/** Throws WireError UserEmpty, AuthOldRevision, UserNotFound or PermissionDenied if the caller may not. */
export function authorize({ store, auth }: AuthorizeParts, caller: Caller, body: CommandBody): void {
  if (!auth.guards(caller)) return;
  switch (body.$case) {
    case "put":
      return new Checker(store, auth.access(caller)).put(body.value);
    case "deleteRange":
      return new Checker(store, auth.access(caller)).deleteRange(body.value);
    case "txn":
      return new Checker(store, auth.access(caller)).txn(body.value);
    case "leaseGrant":
      return auth.assertUser(caller);
    case "leaseRevoke":
      return authorizeLeases({ store, auth }, { caller, right: "write" }, [body.value]);
    case "alarm":
      return body.value.action === Action.GET ? auth.assertUser(caller) : auth.assertAdmin(caller);
    case "auth":
      // A token is asked for only after the password was found right.
      if (body.value.op?.$case !== "tokenAssign") auth.assertAdmin(caller);
      return;
    case "compact":
    case "downgrade":
      return auth.assertAdmin(caller);
    // Proposed by members only, never for a client.
    case "memberPublish":
    case "clusterVersionSet":
    case "timeMark":
    case "leaseCheckpoint":
    // Checked by the member that was asked: a change of the membership is in force before it is applied.
    case "memberAdd":
    case "memberRemove":
    case "memberUpdate":
    case "memberPromote":
      return;
  }
}

/** The same for a transaction that only reads, and does not go through the log. */
export function authorizeReads({ store, auth }: AuthorizeParts, caller: Caller, request: TxnRequest): void {
  if (auth.guards(caller)) new Checker(store, auth.access(caller)).txn(request);
}

/** A caller, and the right that it needs. */
export interface Demand {
  readonly caller: Caller;
  readonly right: Right;
}

/**
 * Throws WireError unless the caller is a user who has the right to every key that is attached to the leases. As in etcd the
 * age of the credentials matters only where there is a key, and not to administrators.
 */
export function authorizeLeases(
  { store, auth }: AuthorizeParts,
  { caller, right }: Demand,
  leases: readonly { readonly id: bigint }[],
): void {
  if (auth.isAdmin(caller)) return;
  const attached = leases.filter(({ id }) => store.tables.keys.firstOfLease(id, noBytes) !== undefined);
  if (attached.length === 0) return auth.assertUser(caller);
  const access = auth.access(caller);
  for (const { id } of attached) assertLeaseKeys(store, access, right, id);
}

/** Skips the permitted ranges: at most one index seek per gap between them, however many keys the lease has. */
function assertLeaseKeys(store: StateSource, access: Access, right: Right, id: bigint): void {
  for (let from = access.firstDenied(right, noBytes); from !== undefined; ) {
    const key = store.tables.keys.firstOfLease(id, from);
    if (key === undefined) return;
    access.assert(right, { key, rangeEnd: noBytes });
    from = access.firstDenied(right, key);
  }
}

class Checker {
  readonly #store: StateSource;
  readonly #access: Access;

  constructor(store: StateSource, access: Access) {
    this.#store = store;
    this.#access = access;
  }

  /** A lease deletes all its keys when it ends: to attach one takes the right to write the others. */
  put({ key, lease, prevKv }: PutRequest): void {
    const range: KeyRange = { key, rangeEnd: noBytes };
    this.#access.assert("write", range);
    if (prevKv) this.#access.assert("read", range);
    if (lease !== 0n) assertLeaseKeys(this.#store, this.#access, "write", lease);
  }

  deleteRange(request: DeleteRangeRequest): void {
    this.#access.assert("write", request);
    if (request.prevKv) this.#access.assert("read", request);
  }

  /** Both branches, at any depth, whichever is taken. */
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

/** What `key` and `rangeEnd` of a request or a permission say: see `intervalOf`. */
export interface KeyRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/**
 * The range for which a read or a watch needs permission. As in etcd, an empty range needs it for its start key. Deletes and
 * transactions are denied an empty range instead: members of all versions must apply a log entry with the same result.
 */
export function rangeToAuthorize(range: KeyRange): KeyRange {
  return isEmpty(spanOf(range)) ? { key: range.key, rangeEnd: noBytes } : range;
}

/** From `from` on, up to and without `to`; without an end if `to` is undefined. */
interface Span {
  readonly from: Uint8Array;
  readonly to: Uint8Array | undefined;
}

/** A set of keys, as intervals that neither touch nor overlap, in order: what a user may read or write in all. */
export class KeySet {
  readonly #spans: readonly Span[];

  /** All keys of all ranges. A range that holds no key adds nothing. */
  constructor(ranges: readonly KeyRange[]) {
    this.#spans = merged(ranges.map(spanOf).filter((span) => !isEmpty(span)));
  }

  /** Whether every key of the range is in the set. A range that holds no key is in no set. */
  covers(range: KeyRange): boolean {
    const span = spanOf(range);
    if (isEmpty(span)) return false;
    const holder = this.#lastFrom(span.from);
    return holder !== undefined && compareEnds(span.to, holder.to) <= 0;
  }

  /** The first key at or after `from` that is not in the set; undefined if the set holds all of them. */
  firstOutside(from: Uint8Array): Uint8Array | undefined {
    const holder = this.#lastFrom(from);
    return holder !== undefined && compareEnds(from, holder.to) < 0 ? holder.to : from;
  }

  /** The last interval that begins at `key` or before it. */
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

/** The smallest key after another one. */
const zero = Buffer.alloc(1);

function spanOf({ key, rangeEnd }: KeyRange): Span {
  if (rangeEnd.length === 0) return { from: key, to: Buffer.concat([key, zero]) };
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return { from: key, to: undefined };
  return { from: key, to: rangeEnd };
}

function isEmpty({ from, to }: Span): boolean {
  return to !== undefined && Buffer.compare(from, to) >= 0;
}

function merged(spans: readonly Span[]): readonly Span[] {
  const result: Span[] = [];
  for (const span of spans.toSorted((a, b) => Buffer.compare(a.from, b.from))) {
    const last = result.at(-1);
    // One that begins where the last one ends goes on with it.
    const joins = last !== undefined && compareEnds(span.from, last.to) <= 0;
    if (!joins) result.push(span);
    else if (compareEnds(span.to, last.to) > 0) result[result.length - 1] = { from: last.from, to: span.to };
  }
  return result;
}

/** Order of two ends; undefined is behind all others. */
function compareEnds(a: Uint8Array | undefined, b: Uint8Array | undefined): number {
  if (a === undefined) return b === undefined ? 0 : 1;
  return b === undefined ? -1 : Buffer.compare(a, b);
}
