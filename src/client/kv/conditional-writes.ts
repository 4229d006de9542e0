/** Compare-and-swap writes to one key. */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import type { Key } from "../bytes.js";
import type { CallOptions } from "../calls/options.js";
import { txnAs } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { bytes, type Codec } from "../codecs.js";
import { ConflictError } from "../errors.js";
import { deleteRequest, rangeRequest, toDeleteResult, toHeader, toKeyValue } from "./convert.js";
import type { Header } from "./key-value.js";
import type { DeleteOptions, DeleteResult } from "./read-write-types.js";
import { cmp, wireCompares } from "./txn.js";

/** The RPC sender and value codec of a client or namespace. */
export interface View<V> {
  readonly calls: Calls;
  readonly codec: Codec<V>;
}

export type StoredKey = rpc.RangeResponse["kvs"][number];

/** The result of a put. If its condition failed, `current` is the key as read by the same transaction. */
export type PutAttempt =
  | { readonly succeeded: true; readonly header: Header; readonly response: rpc.PutResponse }
  | { readonly succeeded: false; readonly header: Header; readonly current: StoredKey | undefined };

/** Writes the key if its mod revision equals `revision`. */
export async function compareAndPut(
  calls: Calls,
  {
    put,
    revision,
    called,
  }: { readonly put: rpc.PutRequest; readonly revision: bigint; readonly called: keyof typeof txnAs },
  options: CallOptions,
): Promise<PutAttempt> {
  const write = { $case: "requestPut", value: put } as const;
  const { opResponse, header } = await compareAndWrite(calls, { key: put.key, revision, write, called }, options);
  if (opResponse?.$case === "responsePut") return { succeeded: true, header, response: opResponse.value };
  return { succeeded: false, header, current: currentEntry(opResponse) };
}

/** Rejects with a ConflictError unless the key's mod revision equals `revision`. */
export async function conditionalDelete<V>(
  { calls, codec }: View<V>,
  { key, revision }: { readonly key: Key; readonly revision: bigint },
  options: DeleteOptions,
): Promise<DeleteResult<V>> {
  const write = { $case: "requestDeleteRange", value: deleteRequest(key, options) } as const;
  const { opResponse, header } = await compareAndWrite(calls, { key, revision, write, called: "delete" }, options);
  if (opResponse?.$case === "responseDeleteRange") return toDeleteResult(opResponse.value, header, codec);
  throw conflict(currentEntry(opResponse));
}

/** Compares and writes in one transaction. Returns the write's response or, if the compare failed, a read of the key. */
async function compareAndWrite(
  calls: Calls,
  wanted: {
    readonly key: Key;
    readonly revision: bigint;
    readonly write: NonNullable<rpc.RequestOp["request"]>;
    readonly called: keyof typeof txnAs;
  },
  options: CallOptions,
) {
  const { key, revision, write, called } = wanted;
  const compare = revision === 0n ? cmp.absent(key) : cmp.modRevision(key).equal(revision);
  const request: rpc.TxnRequest = {
    compare: wireCompares([compare]),
    success: [{ request: write }],
    failure: [{ request: { $case: "requestRange", value: rangeRequest(key, {}) } }],
  };
  const response = await calls.unary(txnAs[called], request, options);
  return { opResponse: response.responses[0]?.response, header: toHeader(response.header) };
}

function currentEntry(opResponse: rpc.ResponseOp["response"]): StoredKey | undefined {
  return opResponse?.$case === "responseRange" ? opResponse.value.kvs[0] : undefined;
}

export function conflict(current: StoredKey | undefined, attempts = 1, called = "update"): ConflictError {
  const kv = current === undefined ? undefined : toKeyValue(current, bytes);
  if (attempts === 1) return new ConflictError("the key does not satisfy the ifRevision or ifAbsent condition", kv);
  return new ConflictError(`another write changed the key during each of the ${attempts} ${called} attempts`, kv, {
    attempts,
    retryable: true,
  });
}
