/**
 * Validates KV requests before anything is read or proposed. The checks run in etcd's order and throw etcd's errors. Unknown enum values
 * are rejected here, so that they never reach the Raft log and cause a failure when the entry is applied.
 */
import type {
  CompactionRequest,
  Compare,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import { IntervalTree } from "../../base/keys/interval-tree.js";
import { type Interval, isEmpty, type KeyText, keyText, rangeToInterval } from "../../base/keys/keys.js";

/** Highest value of each API enum. All of them start at 0 and have no gaps. */
const enumMax = { sortOrder: 2, sortTarget: 4, compareResult: 3, compareTarget: 4 } as const;

export function validateRange(request: RangeRequest): void {
  require(request.key.length > 0, status.EmptyKey);
  require(isEnumValue(request.sortOrder, enumMax.sortOrder), status.InvalidSortOption);
  require(isEnumValue(request.sortTarget, enumMax.sortTarget), status.InvalidSortOption);
}

export function validatePut(request: PutRequest): void {
  require(request.key.length > 0, status.EmptyKey);
  require(!request.ignoreValue || request.value.length === 0, status.ValueProvided);
  require(!request.ignoreLease || request.lease === 0n, status.LeaseProvided);
}

export function validateDeleteRange(request: DeleteRangeRequest): void {
  require(request.key.length > 0, status.EmptyKey);
}

/** Rejects a revision below 1 as already compacted, since such a revision never existed. */
export function validateCompaction(request: CompactionRequest): void {
  require(request.revision > 0n, status.Compacted);
}

/**
 * Validates a transaction. Its size is the length of its longest list (compare, success or failure), and must not exceed `opsMax`. For a
 * nested transaction, the sizes of the enclosing transactions also count toward that limit.
 */
export function validateTxn(request: TxnRequest, opsMax: number): void {
  for (const steps = txnChecks(request, opsMax); steps.next().done !== true; );
}

/** Incremental version of {@link validateTxn}. Yields the number of writes checked in each step. */
export function* txnChecks(request: TxnRequest, opsMax: number): Generator<number, void> {
  validateTxnOps(request, opsMax);
  yield* collectWrites(request.success);
  yield* collectWrites(request.failure);
}

/** Counts the compares and the operations of both branches, including nested ones. */
export function operationCount({ compare, success, failure }: TxnRequest): number {
  let count = compare.length;
  for (const branch of [success, failure]) {
    for (const { request } of branch) count += request?.$case === "requestTxn" ? 1 + operationCount(request.value) : 1;
  }
  return count;
}

/** Whether a transaction can be served from local state: it has at least one operation, and all are serializable reads. */
export function isSerializable({ success, failure }: TxnRequest): boolean {
  const ops = [...success, ...failure];
  return ops.length > 0 && ops.every(({ request }) => request?.$case === "requestRange" && request.value.serializable);
}

function validateTxnOps({ compare, success, failure }: TxnRequest, opsMax: number): void {
  const used = Math.max(compare.length, success.length, failure.length);
  require(used <= opsMax, status.TooManyOps);
  for (const one of compare) validateCompare(one);
  for (const op of [...success, ...failure]) validateOp(op, opsMax - used);
}

function validateCompare(compare: Compare): void {
  require(compare.key.length > 0, status.EmptyKey);
  require(isEnumValue(compare.result, enumMax.compareResult), status.InvalidCompare);
  require(isEnumValue(compare.target, enumMax.compareTarget), status.InvalidCompare);
}

function validateOp({ request }: RequestOp, opsMaxBelow: number): void {
  switch (request?.$case) {
    case "requestRange":
      return validateRange(request.value);
    case "requestPut":
      return validatePut(request.value);
    case "requestDeleteRange":
      return validateDeleteRange(request.value);
    case "requestTxn":
      return validateTxnOps(request.value, opsMaxBelow);
    case undefined:
      throw new WireError(status.KeyNotFound);
  }
}

/** The keys and ranges that a list of operations may write, including writes in nested transactions. */
interface Writes {
  readonly puts: Set<KeyText>;
  readonly deletes: Interval[];
}

/**
 * Collects the writes of a list of operations. Throws DuplicateKey if the order of two writes would matter: two puts of the same key, or a
 * put within a deleted range.
 *
 * The two branches of a nested transaction may put the same key, since only one branch runs. A nested put is checked against the deletes in
 * the enclosing list and in earlier nested transactions of that list. As in etcd, deletes in later nested transactions are not considered.
 */
function* collectWrites(ops: readonly RequestOp[]): Generator<number, Writes> {
  const puts = new Set<KeyText>();
  const deletes = new DeletedKeys();
  for (const { request } of ops) {
    if (request?.$case === "requestDeleteRange")
      deletes.add(rangeToInterval(request.value.key, request.value.rangeEnd));
  }
  const add = (key: KeyText, alsoAllowed?: ReadonlySet<KeyText>): void => {
    require(!puts.has(key) || alsoAllowed?.has(key) === true, status.DuplicateKey);
    require(!deletes.has(key), status.DuplicateKey);
    puts.add(key);
  };
  for (const { request } of ops) {
    if (request?.$case !== "requestTxn") continue;
    const branches = [
      yield* collectWrites(request.value.success),
      yield* collectWrites(request.value.failure),
    ] as const;
    for (const key of branches[0].puts) add(key);
    for (const key of branches[1].puts) add(key, branches[0].puts);
    for (const branch of branches) branch.deletes.forEach((interval) => deletes.add(interval));
    yield branches.reduce((sum, branch) => sum + branch.puts.size + branch.deletes.length, 0);
  }
  for (const { request } of ops) if (request?.$case === "requestPut") add(keyText(request.value.key));
  return { puts, deletes: deletes.intervals };
}

class DeletedKeys {
  readonly intervals: Interval[] = [];
  private readonly tree = new IntervalTree<true>();

  add(interval: Interval): void {
    if (isEmpty(interval) || this.tree.get(interval) === true) return;
    this.tree.insert(interval, true);
    this.intervals.push(interval);
  }

  has(key: KeyText): boolean {
    return this.tree.holds(key);
  }
}

function isEnumValue(value: number, max: number): boolean {
  return Number.isInteger(value) && value >= 0 && value <= max;
}

function require(condition: boolean, otherwise: WireStatus): void {
  if (!condition) throw new WireError(otherwise);
}
