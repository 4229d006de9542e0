/** Compare-and-swap writes to one key, and `update`, which retries on conflict. */
import type * as rpc from "../../proto/gen/etcd/rpc.js";
import { linkSignals, sleep } from "../base/abort.js";
import { keyText } from "../base/keys.js";
import { conflictBackoffMs } from "../base/timers.js";
import { type Key, keyBytes } from "./bytes.js";
import type { AttemptOptions } from "./calls/failover.js";
import type { CallOptions } from "./calls/options.js";
import { txnAs } from "./calls/rpc-table.js";
import type { Calls } from "./calls/send-rpc.js";
import { bytes, type Codec } from "./codecs.js";
import {
  deleteRequest,
  putRequest,
  rangeRequest,
  toDeleteResult,
  toHeader,
  toKeyValue,
  toPutResult,
} from "./convert.js";
import { ConflictError } from "./errors.js";
import type { KeyValue } from "./key-value.js";
import { leasesInPuts, writeWithLeases } from "./lease/leased-writes.js";
import { fullKey } from "./namespace.js";
import { checkKey } from "./ranges.js";
import { readRange } from "./read.js";
import type { DeleteOptions, DeleteResult, PutResult, UpdateOptions } from "./read-write-types.js";
import { cmp, wireCompares } from "./txn.js";
import type { UpdateQueues } from "./update-queue.js";

/** The RPC sender and value codec of a client or namespace. */
export interface View<V> {
  readonly calls: Calls;
  readonly codec: Codec<V>;
}

type StoredKey = rpc.RangeResponse["kvs"][number];

const attemptsMaxDefault = 100;

/** Rejects with a ConflictError unless the key's mod revision equals `revision`. */
export async function conditionalPut<V>(
  { calls, codec }: View<V>,
  { put, revision }: { readonly put: rpc.PutRequest; readonly revision: bigint },
  options: CallOptions,
): Promise<PutResult<V>> {
  const write = { $case: "requestPut", value: put } as const;
  const { opResponse, header } = await compareAndWrite(
    calls,
    { key: put.key, revision, write, called: put.ignoreValue ? "bind" : "put" },
    options,
  );
  if (opResponse?.$case === "responsePut") return toPutResult(opResponse.value, header, codec);
  throw conflict(currentEntry(opResponse));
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

interface Update<V> {
  readonly key: Key;
  readonly change: (old: V | undefined) => V | undefined | Promise<V | undefined>;
  readonly queues: UpdateQueues;
}

/**
 * Implements `Kv.update`. Waits for the client's earlier updates of the key, reads the key, and writes the result of `change` if the key is
 * still unchanged. On conflict, backs off and starts again.
 *
 * If the write's response is lost, the update fails with the outcome "unknown". Reading the key would not show whether the write was
 * applied, because another client may have written the same value.
 */
export async function update<V>(
  { calls, codec }: View<V>,
  { key, change, queues }: Update<V>,
  { maxAttempts = attemptsMaxDefault, lease, ...given }: UpdateOptions,
): Promise<KeyValue<V> | undefined> {
  checkKey(key, "update() takes a single key, not a range");
  const { settings, closing } = calls.context;
  const totalMs = given.timeoutMs ?? settings.timeoutMs;
  const startedMs = settings.clock.now();
  const endMs = startedMs + totalMs;
  const whole = { ...given, timeoutMs: totalMs };
  const leftMs = (): number => Math.max(0, endMs - settings.clock.now());
  const bounds = (): AttemptOptions => ({ ...given, retry: "safe", totalMs, timeoutMs: leftMs() });
  const binding = lease === undefined ? {} : { lease };
  const held = leasesInPuts([{ options: binding }]);
  const slot = await queues.enter(keyText(fullKey(calls, keyBytes(key))), whole);
  const stop = linkSignals(closing, given.signal);
  try {
    for (let attempts = 1; ; attempts++) {
      // Read the key on every attempt. A failed transaction does return the current value, but on a busy key that value is stale after the
      // backoff.
      const [current] = (await readRange(calls, rangeRequest(key, {}), bounds(), "update")).kvs;
      const old = current === undefined ? undefined : toKeyValue(current, codec);
      const next = await slot.run(() => queues.awaitCallback(change(old?.value), whole, startedMs));
      if (next === undefined) return old;
      const keepLease = old === undefined ? {} : ({ lease: "keep" } as const);
      const put = putRequest(key, codec.encode(next), { ...keepLease, ...binding });
      const write = { $case: "requestPut", value: put } as const;
      const revision = current?.modRevision ?? 0n;
      const { opResponse, header } = await writeWithLeases(held, bounds(), (bound) =>
        compareAndWrite(calls, { key, revision, write, called: "update" }, bound),
      );
      if (opResponse?.$case === "responsePut") return toKeyValue(entryAfterPut(put, current, header.revision), codec);
      if (attempts >= maxAttempts) throw conflict(currentEntry(opResponse), attempts);
      await sleep(Math.min(conflictBackoffMs(attempts), leftMs()), stop.signal);
    }
  } finally {
    stop.dispose();
    slot.release();
  }
}

/** Computes the key's entry after the put. */
function entryAfterPut(put: rpc.PutRequest, before: StoredKey | undefined, revision: bigint): StoredKey {
  return {
    key: put.key,
    value: put.value,
    createRevision: before?.createRevision ?? revision,
    modRevision: revision,
    version: (before?.version ?? 0n) + 1n,
    lease: put.ignoreLease ? (before?.lease ?? 0n) : put.lease,
  };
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

function conflict(current: StoredKey | undefined, attempts = 1): ConflictError {
  const kv = current === undefined ? undefined : toKeyValue(current, bytes);
  if (attempts === 1) return new ConflictError("the key does not satisfy the ifRevision or ifAbsent condition", kv);
  return new ConflictError(`another write changed the key during each of the ${attempts} update attempts`, kv, {
    attempts,
    retryable: true,
  });
}
