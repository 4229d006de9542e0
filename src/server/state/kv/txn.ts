/**
 * Executes transactions: evaluates the compares, validates the operations of the chosen branches, and then runs those operations. A
 * transaction that returns an error changes nothing.
 *
 * Only the member whose client waits runs the ranges of a write transaction. Every member validates them, because a range at a compacted or
 * future revision fails the whole transaction.
 */
import type { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import {
  type Compare,
  Compare_CompareResult,
  Compare_CompareTarget,
  type PutRequest,
  type RangeResponse,
  type RequestOp,
  type ResponseHeader,
  type ResponseOp,
  type TxnRequest,
  type TxnResponse,
} from "../../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../../proto/status.js";
import { keyText } from "../../../base/keys/keys.js";
import type { StateSource } from "../file/state-tables.js";
import type { RangeResult } from "../types.js";
import { liveKeys, livePairs } from "./key-pages.js";
import { noBytes } from "./key-value-codec.js";
import { assertReadable, contains, type ReadableRevisions, range, toKeyInterval } from "./range.js";
import type { Interval, KeyOnly } from "./range-scan.js";
import type { ResponseBudget } from "./response-budget.js";
import { revisionOf } from "./revision-table.js";
import {
  assertChangesFit,
  assertExists,
  assertLease,
  deleteRange,
  deletionsMax,
  type Operations,
  put,
  reusesExisting,
} from "./writes.js";

/** The branches that a transaction and its nested transactions take. All branches are chosen before any operation runs. */
interface ExecutionPath {
  readonly succeeded: boolean;
  readonly steps: readonly Step[];
}

type Step =
  | { readonly kind: "operation"; readonly operation: RequestOp }
  | { readonly kind: "txn"; readonly path: ExecutionPath };

/** Runs a transaction. If a WireError is thrown, nothing has changed. The responses are incomplete if the budget is exceeded. */
export function txn(operations: Operations, request: TxnRequest): TxnResponse {
  const { store, writer, compactRevision, skips } = operations;
  const path = choosePath(store, request);
  assertRunnable(store, path, { revision: writer.revision, compactRevision, skips });
  // A put always creates the next revision, so all puts without a previous pair have the same response.
  const barePut = putResponse(writer.revision + 1, undefined);
  return run(path, (operation) => perform(operations, operation, barePut));
}

/** Runs a read-only transaction. Throws WireError for a revision that cannot be read, and ResponseTooLarge. */
export function readOnlyTxn(
  store: StateSource,
  readable: ReadableRevisions,
  request: TxnRequest,
  budget: ResponseBudget,
): TxnResponse {
  const path = choosePath(store, request);
  assertRanges(flatten(path), readable);
  return run(path, ({ request: operation }) => {
    if (operation?.$case !== "requestRange") throw new WireError(status.KeyNotFound);
    const result = range(store, readable, operation.value, budget);
    if (budget.isExceeded) throw new WireError(status.ResponseTooLarge);
    return rangeResponse(result);
  });
}

/** Whether both branches of a transaction contain only range operations. A nested transaction counts as a write. */
export function isReadOnly({ success, failure }: TxnRequest): boolean {
  return [...success, ...failure].every(({ request }) => request?.$case === "requestRange");
}

function choosePath(store: StateSource, { compare, success, failure }: TxnRequest): ExecutionPath {
  const succeeded = byRange(compare).every((compares) => evaluateCompares(store, compares));
  const steps = (succeeded ? success : failure).map((operation): Step => {
    const { request } = operation;
    return request?.$case === "requestTxn"
      ? { kind: "txn", path: choosePath(store, request.value) }
      : { kind: "operation", operation };
  });
  return { succeeded, steps };
}

/** Returns the operations of a path, with those of nested transactions inlined. */
function flatten({ steps }: ExecutionPath, operations: RequestOp[] = []): RequestOp[] {
  for (const step of steps) {
    if (step.kind === "txn") flatten(step.path, operations);
    else operations.push(step.operation);
  }
  return operations;
}

/** Detects every possible failure before the first change. Checks puts first and then ranges, as etcd does. */
function assertRunnable(store: StateSource, path: ExecutionPath, readable: ReadableRevisions): void {
  const operations = flatten(path);
  const deleted: Interval[] = [];
  let changesMax = 0;
  for (const { request } of operations) {
    if (request?.$case === "requestPut") {
      assertPut(store, request.value, deleted);
      // Count one change for the put, and another in case a later step deletes the key.
      changesMax += 2;
    } else if (request?.$case === "requestDeleteRange") {
      deleted.push(toKeyInterval(request.value));
      changesMax += deletionsMax(store, request.value);
    }
  }
  assertRanges(operations, readable);
  assertChangesFit(changesMax);
}

/**
 * Checks that every range can be read. As in etcd, a negative revision that is less than the compact revision fails with the "compacted"
 * error. This applies only inside a transaction; elsewhere, a negative revision always means the latest revision.
 */
function assertRanges(operations: readonly RequestOp[], readable: ReadableRevisions): void {
  for (const { request } of operations) {
    if (request === undefined) throw new WireError(status.KeyNotFound);
    if (request.$case !== "requestRange") continue;
    const { revision } = request.value;
    if (revision < 0n && revision < BigInt(readable.compactRevision)) throw new WireError(status.Compacted);
    assertReadable(revision, readable);
  }
}

/**
 * Checks that a put can run. `deleted` lists the intervals that earlier steps delete. Keys in those intervals still exist during
 * validation, but will be gone when the put runs.
 */
function assertPut(store: StateSource, request: PutRequest, deleted: readonly Interval[]): void {
  if (reusesExisting(request)) {
    if (deleted.some((interval) => contains(interval, request.key))) throw new WireError(status.KeyNotFound);
    assertExists(store, request.key);
  }
  assertLease(store, request);
}

function run({ succeeded, steps }: ExecutionPath, execute: (operation: RequestOp) => ResponseOp): TxnResponse {
  const responses = steps.map((step): ResponseOp => {
    if (step.kind === "operation") return execute(step.operation);
    const inner = { ...run(step.path, execute), header: emptyHeader() };
    return { response: { $case: "responseTxn", value: inner } };
  });
  return { header: undefined, succeeded, responses };
}

function perform(operations: Operations, { request }: RequestOp, barePut: ResponseOp): ResponseOp {
  const { store, writer, compactRevision, budget } = operations;
  switch (request?.$case) {
    case "requestRange":
      if (budget.isExceeded) return { response: undefined };
      // The changes that the transaction has made so far are visible as the latest revision.
      return rangeResponse(range(store, { revision: writer.revision, compactRevision }, request.value, budget));
    case "requestPut": {
      const prevKv = put(operations, request.value);
      return prevKv === undefined ? barePut : putResponse(writer.revision, prevKv);
    }
    case "requestDeleteRange": {
      const { deleted, previous } = deleteRange(operations, request.value);
      const value = { header: headerInTxn(writer.revision), deleted: BigInt(deleted), prevKvs: previous };
      return { response: { $case: "responseDeleteRange", value } };
    }
    case "requestTxn":
    case undefined:
      throw new Error("a transaction step must be a range, a put or a delete");
  }
}

function putResponse(revision: number, prevKv: KeyValue | undefined): ResponseOp {
  return { response: { $case: "responsePut", value: { header: headerInTxn(revision), prevKv } } };
}

function rangeResponse({ kvs, count, more, revision }: RangeResult): ResponseOp {
  const value: RangeResponse = { header: headerInTxn(revision), kvs: [...kvs], more, count: BigInt(count) };
  return { response: { $case: "responseRange", value } };
}

/** Headers inside a transaction carry only the revision. */
export function headerInTxn(revision: number): ResponseHeader {
  return { clusterId: 0n, memberId: 0n, revision: BigInt(revision), raftTerm: 0n };
}

function emptyHeader(): ResponseHeader {
  return headerInTxn(0);
}

type SameRange = [Compare, ...Compare[]];

/** Groups the compares of each range of several keys, so that the range is scanned once. */
function byRange(compares: readonly Compare[]): readonly SameRange[] {
  if (compares.length < 2) return compares.map((compare) => [compare]);
  const groups = new Map<string | Compare, SameRange>();
  for (const compare of compares) {
    const { key, rangeEnd } = compare;
    const id = rangeEnd.length === 0 ? compare : `${key.length} ${keyText(key)}${keyText(rangeEnd)}`;
    if (groups.get(id)?.push(compare) === undefined) groups.set(id, [compare]);
  }
  return [...groups.values()];
}

/** Whether the compares hold for every key in their range in the current state. */
function evaluateCompares(store: StateSource, compares: SameRange): boolean {
  const loadsValues = compares.some(({ target }) => target === Compare_CompareTarget.VALUE);
  let isEmpty = true;
  for (const pair of (loadsValues ? livePairs : withoutValues)(store, toKeyInterval(compares[0]))) {
    store.onProgress?.();
    for (const compare of compares) if (!matches(compare, pair)) return false;
    isEmpty = false;
  }
  // If the range contains no keys, evaluate the compares as for a key that does not exist.
  return !isEmpty || (!loadsValues && compares.every((compare) => matches(compare, undefined)));
}

function* withoutValues(store: StateSource, interval: Interval): Iterable<Compared> {
  for (const { id, createRevision, version, lease } of liveKeys(store, interval))
    yield { createRevision, modRevision: BigInt(revisionOf(id)), version, lease, value: noBytes };
}

/** The fields that a compare can test. */
interface Compared extends Omit<KeyOnly, "key"> {
  /** Loaded only for a value compare, because values are in another table. */
  readonly value: Uint8Array;
}

function matches(compare: Compare, pair: Compared | undefined): boolean {
  const difference = compareToOperand(compare, pair);
  switch (compare.result) {
    case Compare_CompareResult.EQUAL:
      return difference === 0;
    case Compare_CompareResult.NOT_EQUAL:
      return difference !== 0;
    case Compare_CompareResult.GREATER:
      return difference > 0;
    case Compare_CompareResult.LESS:
      return difference < 0;
  }
}

/**
 * Returns the sign of the stored value minus the compare's operand. If the operand's type does not match the compare's target, the operand
 * counts as zero or empty.
 */
function compareToOperand({ target, targetUnion }: Compare, pair: Compared | undefined): number {
  switch (target) {
    case Compare_CompareTarget.VERSION:
      return sign(pair?.version, targetUnion?.$case === "version" ? targetUnion.value : 0n);
    case Compare_CompareTarget.CREATE:
      return sign(pair?.createRevision, targetUnion?.$case === "createRevision" ? targetUnion.value : 0n);
    case Compare_CompareTarget.MOD:
      return sign(pair?.modRevision, targetUnion?.$case === "modRevision" ? targetUnion.value : 0n);
    case Compare_CompareTarget.LEASE:
      return sign(pair?.lease, targetUnion?.$case === "lease" ? targetUnion.value : 0n);
    case Compare_CompareTarget.VALUE:
      return Buffer.compare(pair?.value ?? noBytes, targetUnion?.$case === "value" ? targetUnion.value : noBytes);
  }
}

function sign(stored: bigint | undefined, given: bigint): number {
  const value = stored ?? 0n;
  if (value === given) return 0;
  return value > given ? 1 : -1;
}
