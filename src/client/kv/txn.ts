/** The `op` and `cmp` builders, and the conversion of transactions to and from etcd messages. */
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { noOptions } from "../../base/option-names.js";
import { describeType, isBytes, type Key, valueBytes } from "../bytes.js";
import type { Codec } from "../codecs.js";
import type { LeaseFor } from "../lease/put-with-ttl.js";
import type { Binding, Lease } from "../lease/types.js";
import { known } from "../option-names.js";
import { type KeyRange, wireRange } from "../ranges.js";
import {
  deleteRequest,
  putRequest,
  rangeRequest,
  toDeleteResult,
  toHeader,
  toPutResult,
  toRangeResult,
} from "./convert.js";
import type { Header, RevisionInput } from "./key-value.js";
import type {
  Compare,
  CompareBuilders,
  Comparison,
  Op,
  OpBuilders,
  OpDeleteOptions,
  OpGetOptions,
  OpPutOptions,
  ResultsOf,
  TxnResult,
  TxnSpec,
} from "./txn-types.js";

/** Builders for the operations of a transaction. A value is a string or bytes. To apply a codec, use the `op` of a view. */
export const op: OpBuilders = {
  get: (range: KeyRange, options: OpGetOptions = {}, ...extra: unknown[]): Op<"range"> => {
    known.opGet.check(options, extra);
    return { kind: "range", range, options };
  },
  put: (key: Key, value: Key, options: OpPutOptions = {}, ...extra: unknown[]): Op<"put"> => {
    // `valueBytes` throws for undefined. Without this check, a put of undefined would silently keep the key's current value.
    if (value === undefined) valueBytes(value);
    known.opPut.check(options, extra);
    return { kind: "put", key, value, options };
  },
  bind: (key: Key, lease: Binding, options: Pick<OpPutOptions, "previous"> = {}, ...extra: unknown[]): Op<"put"> => {
    known.opBind.check(options, extra);
    return { kind: "put", key, value: undefined, options: lease === "none" ? options : { ...options, lease } };
  },
  delete: (range: KeyRange, options: OpDeleteOptions = {}, ...extra: unknown[]): Op<"delete"> => {
    known.opDelete.check(options, extra);
    return { kind: "delete", range, options };
  },
  txn: <const T extends readonly Op[], const E extends readonly Op[] = []>(spec: TxnSpec<T, E>): Op<"txn", T, E> => {
    known.txnSpec.check(spec);
    return { kind: "txn", spec };
  },
};

/**
 * Builders for the compares of a transaction. A compare on a range is true if it is true for every key in the range. If the key is missing
 * or the range contains no keys, numeric fields count as 0, and `cmp.value` is always false. To apply a codec, use the `cmp` of a view.
 */
export const cmp: CompareBuilders = {
  version: withoutOptions(
    "version",
    (range: KeyRange): Comparison<RevisionInput> => numberComparison("version", range),
  ),
  createRevision: withoutOptions(
    "createRevision",
    (range: KeyRange): Comparison<RevisionInput> => numberComparison("createRevision", range),
  ),
  modRevision: withoutOptions(
    "modRevision",
    (range: KeyRange): Comparison<RevisionInput> => numberComparison("modRevision", range),
  ),
  lease: withoutOptions(
    "lease",
    (range: KeyRange): Comparison<Lease | RevisionInput> => numberComparison("lease", range),
  ),
  value: withoutOptions("value", valueComparison),
  exists: withoutOptions("exists", (key: Key): Compare => numberComparison("createRevision", key).greater(0n)),
  absent: withoutOptions("absent", (key: Key): Compare => numberComparison("createRevision", key).equal(0n)),
};

/**
 * Wraps a compare builder so that it throws a TypeError for a second argument such as `{ prefix: true }`. Compares take no options, so the
 * argument would otherwise be ignored.
 */
function withoutOptions<Make extends (range: never) => unknown>(name: string, make: Make): Make {
  return ((range: never, stray?: object, ...extra: unknown[]) => {
    noOptions.check(stray, extra, `cmp.${name}`);
    return make(range);
  }) as Make;
}

type NumberTarget = Exclude<Compare["target"], "value">;

function numberComparison(target: NumberTarget, range: KeyRange): Comparison<Lease | RevisionInput> {
  const make =
    (result: Compare["result"]) =>
    (operand: Lease | RevisionInput): Compare => ({
      target,
      result,
      range,
      operand: toNumericOperand(operand),
    });
  return { equal: make("equal"), notEqual: make("notEqual"), greater: make("greater"), less: make("less") };
}

/** Converts a number or a lease to a bigint. Throws a TypeError for any other object, which would otherwise be compared as 0. */
function toNumericOperand(operand: Lease | RevisionInput): bigint {
  if (typeof operand !== "object") return BigInt(operand);
  const id: unknown = operand?.id;
  if (typeof id === "bigint") return id;
  throw new TypeError(`a comparison operand must be a number or a lease, not ${describeType(operand)}`);
}

/** Compares raw bytes. No codec is applied. */
function valueComparison(range: KeyRange): Comparison<Key> {
  const make =
    (result: Compare["result"]) =>
    (operand: Key): Compare => ({ target: "value", result, range, operand });
  return { equal: make("equal"), notEqual: make("notEqual"), greater: make("greater"), less: make("less") };
}

/** Converts a transaction to a TxnRequest. `leaseFor` returns the lease for each `ttl` in the transaction. */
export function txnRequest(spec: TxnSpec<readonly Op[], readonly Op[]>, leaseFor: LeaseFor): rpc.TxnRequest {
  if (!Array.isArray(spec.then)) throw new TypeError("txn() needs `then`, an array of operations, which may be empty");
  const toRequestOp = (operation: Op): rpc.RequestOp => requestOp(operation, leaseFor);
  return {
    compare: wireCompares(spec.if ?? []),
    success: spec.then.map(toRequestOp),
    failure: (spec.else ?? []).map(toRequestOp),
  };
}

export function wireCompares(compares: readonly Compare[]): rpc.Compare[] {
  return compares.map(wireCompare);
}

/** Whether a compare failed in the transaction, or in a nested transaction of the branch that ran. */
export function anyCompareFailed({ succeeded, responses }: rpc.TxnResponse): boolean {
  return (
    !succeeded ||
    responses.some(({ response }) => response?.$case === "responseTxn" && anyCompareFailed(response.value))
  );
}

/** Converts the response of the branch that ran to results, in operation order. */
export function toTxnResult<T extends readonly Op[], E extends readonly Op[], V>(
  response: rpc.TxnResponse,
  codec: Codec<V>,
  outer?: Header,
): TxnResult<T, E, V> {
  const header = outer ?? toHeader(response.header);
  return response.succeeded
    ? { succeeded: true, header, results: branchResults<T, V>(response, codec, header) }
    : { succeeded: false, header, results: branchResults<E, V>(response, codec, header) };
}

/** Converts the responses of the branch that ran. `T` is the tuple type of that branch's operations. */
function branchResults<T extends readonly Op[], V>(
  response: rpc.TxnResponse,
  codec: Codec<V>,
  header: Header,
): ResultsOf<T, V> {
  const results: unknown[] = response.responses.map((item) => toOpResult(item, header, codec));
  // Responses are in request order, which is the order of the tuple type.
  return results as ResultsOf<T, V>;
}

function toOpResult<V>({ response }: rpc.ResponseOp, header: Header, codec: Codec<V>): unknown {
  if (response === undefined) return undefined;
  switch (response.$case) {
    case "responseRange":
      return toRangeResult(response.value, header, codec);
    case "responsePut":
      return toPutResult(response.value, header, codec);
    case "responseDeleteRange":
      return toDeleteResult(response.value, header, codec);
    case "responseTxn":
      return toTxnResult(response.value, codec, header);
  }
}

function requestOp(operation: Op, leaseFor: LeaseFor): rpc.RequestOp {
  switch (operation.kind) {
    case "range":
      return { request: { $case: "requestRange", value: rangeRequest(operation.range, operation.options) } };
    case "put": {
      const { key, value, options } = operation;
      const put = putRequest(key, value === undefined ? "" : rawValue(value, "op.put"), options);
      const lease = options.ttl === undefined ? put.lease : leaseFor(options.ttl);
      return { request: { $case: "requestPut", value: { ...put, lease, ignoreValue: value === undefined } } };
    }
    case "delete":
      return { request: { $case: "requestDeleteRange", value: deleteRequest(operation.range, operation.options) } };
    case "txn":
      return { request: { $case: "requestTxn", value: txnRequest(operation.spec, leaseFor) } };
  }
}

/** Converts the value of an untyped builder. Throws a TypeError that points to the typed builder. */
function rawValue(value: unknown, builder: string): Uint8Array {
  if (!["an object", "an array"].includes(describeType(value)) || isBytes(value)) return valueBytes(value);
  const advice = `to encode it with the codec of a view such as client.as(json()), use that view's ${builder}()`;
  throw new TypeError(`a value must be a string or bytes, not ${describeType(value)}: ${advice}`);
}

const results = {
  equal: rpc.Compare_CompareResult.EQUAL,
  notEqual: rpc.Compare_CompareResult.NOT_EQUAL,
  greater: rpc.Compare_CompareResult.GREATER,
  less: rpc.Compare_CompareResult.LESS,
} as const;

function wireCompare(compare: Compare): rpc.Compare {
  const result = results[compare.result];
  const range = wireRange(compare.range);
  const { operand } = compare;
  const number = typeof operand === "bigint" ? operand : 0n;
  const { VERSION, CREATE, MOD, VALUE, LEASE } = rpc.Compare_CompareTarget;
  switch (compare.target) {
    case "version":
      return { ...range, result, target: VERSION, targetUnion: { $case: "version", value: number } };
    case "createRevision":
      return { ...range, result, target: CREATE, targetUnion: { $case: "createRevision", value: number } };
    case "modRevision":
      return { ...range, result, target: MOD, targetUnion: { $case: "modRevision", value: number } };
    case "lease":
      return { ...range, result, target: LEASE, targetUnion: { $case: "lease", value: number } };
    case "value": {
      return {
        ...range,
        result,
        target: VALUE,
        targetUnion: { $case: "value", value: rawValue(operand, "cmp.value") },
      };
    }
  }
}
