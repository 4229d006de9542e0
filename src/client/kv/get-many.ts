/**
 * Implements `getMany`. The keys are read in transactions of up to 128 keys. The first transaction determines the revision at which the
 * others read.
 */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { isError } from "../../base/error-values.js";
import { keyText } from "../../base/keys/keys.js";
import { type Bytes, describeType, type Key, keyBytes } from "../bytes.js";
import { sharedDeadline } from "../calls/call-deadline.js";
import { txnAs } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { isEtcdError, parseOversizeError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import { checkKey } from "../ranges.js";
import { rememberKeys } from "../watch/stream/restore-detection.js";
import type { StoredKey, View } from "./conditional-writes.js";
import { rangeRequest, toKeyValue } from "./convert.js";
import { readWith } from "./read.js";
import type { GetManyResult, ReadOptions } from "./read-write-types.js";
import { resolveAtOption } from "./revision-times.js";

/** The default of the server flag --max-txn-ops. */
const txnKeysMax = 128;
/** How often the whole read is tried if a compaction removes its revision between two transactions. */
const attemptsMax = 3;

interface Found {
  readonly revision: bigint;
  /** The existing keys, by `keyText`. */
  readonly entries: ReadonlyMap<string, StoredKey>;
}

export async function getMany<V>(
  { calls, codec }: View<V>,
  keys: readonly Key[],
  options: ReadOptions,
): Promise<GetManyResult<V>> {
  const wanted = checkedKeys(keys);
  const distinct = [...new Map(wanted.map((key) => [keyText(key), key])).values()];
  const deadline = sharedDeadline(calls.context, options);
  const { revision: given } = await resolveAtOption(calls, options);
  const request = rangeRequest(new Uint8Array(), { revision: given, consistency: options.consistency });
  for (let attempts = 1; ; attempts++) {
    try {
      const { revision, entries } = await readAll(calls, distinct, request, deadline);
      const kvs = wanted.map((key) => {
        const entry = entries.get(keyText(key));
        return entry === undefined ? undefined : toKeyValue(entry, codec);
      });
      return withJson({ revision, kvs });
    } catch (error) {
      if (!isEtcdError(error, "Compacted") || request.revision > 0n || attempts >= attemptsMax) throw error;
    }
  }
}

function checkedKeys(keys: readonly Key[]): Bytes[] {
  if (!Array.isArray(keys)) throw new TypeError(`getMany() takes an array of keys, not ${describeType(keys)}`);
  return Array.from(keys, (key: Key) => {
    checkKey(key, "getMany() takes single keys; use list() to read a range");
    return keyBytes(key);
  });
}

/** Reads the keys with the settings of `first`. Sends a transaction even if there are no keys, to get the revision. */
async function readAll(
  calls: Calls,
  keys: readonly Bytes[],
  first: rpc.RangeRequest,
  bounds: () => ReadOptions,
): Promise<Found> {
  const entries = new Map<string, StoredKey>();
  let request = first;
  let keysMax = txnKeysMax;
  for (let from = 0; ; ) {
    const chunk = keys.slice(from, from + keysMax);
    let response: rpc.TxnResponse;
    try {
      response = await readChunk(calls, chunk, request, bounds);
    } catch (error) {
      // The client knows neither the server's limits nor the sizes of the values, so it adapts to the errors.
      if (chunk.length > 1 && exceedsLimit(error)) keysMax = Math.ceil(chunk.length / 2);
      // A lagging member may not have the revision yet. A linearizable read waits for the member to catch up.
      else if (request.serializable && isEtcdError(error, "FutureRev")) request = { ...request, serializable: false };
      else throw error;
      continue;
    }
    const current = response.header?.revision ?? 0n;
    const kvs = response.responses.flatMap(({ response: each }) =>
      each?.$case === "responseRange" ? each.value.kvs : [],
    );
    rememberKeys(calls, { revision: current }, kvs);
    for (const kv of kvs) entries.set(keyText(kv.key), kv);
    if (request.revision <= 0n) request = { ...request, revision: current };
    from += chunk.length;
    if (from >= keys.length) return { revision: request.revision, entries };
  }
}

function readChunk(
  calls: Calls,
  keys: readonly Bytes[],
  request: rpc.RangeRequest,
  bounds: () => ReadOptions,
): Promise<rpc.TxnResponse> {
  const send = (range: rpc.RangeRequest): Promise<rpc.TxnResponse> => {
    const success = keys.map((key) => ({ request: { $case: "requestRange", value: { ...range, key } } }) as const);
    return calls.unary(txnAs.getMany, { success }, bounds());
  };
  return readWith(calls, { ...request, key: keys[0] ?? request.key }, bounds(), send);
}

/** Whether the request had too many operations, or the request or its response had too many bytes. */
function exceedsLimit(error: unknown): boolean {
  if (!isEtcdError(error)) return false;
  if (error.code === "TooManyOps" || error.code === "RequestTooLarge" || error.code === "ResponseTooLarge") return true;
  return isError(error.cause) && parseOversizeError(error.cause.message) !== undefined;
}
