/** Writes to one key that hold only if nobody else has written it meanwhile, and updates that are tried until they do. */
import type * as rpc from "../../proto/gen/etcd/rpc.js";
import { sleep } from "../base/abort.js";
import { conflictPauseMs } from "../base/timers.js";
import type { Key } from "./bytes.js";
import type { AttemptOptions } from "./calls/attempts.js";
import type { Calls } from "./calls/call.js";
import { txnAs } from "./calls/methods.js";
import type { CallOptions } from "./calls/options.js";
import { bytes, type Codec } from "./codecs.js";
import {
  deleteRequest,
  deleteResultOf,
  headerOf,
  keyValueOf,
  putRequest,
  putResultOf,
  rangeRequest,
} from "./convert.js";
import { ConflictError } from "./errors.js";
import type { KeyValue } from "./key-value.js";
import { leasesOf, underLeases } from "./lease/bound-writes.js";
import { checkKey } from "./ranges.js";
import { readRange } from "./read.js";
import type { DeleteOptions, DeleteResult, PutResult, UpdateOptions } from "./read-write-types.js";
import { cmp, wireCompares } from "./txn.js";

/** Keys with the values of one codec. */
export interface View<V> {
  readonly calls: Calls;
  readonly codec: Codec<V>;
}

type StoredKey = rpc.RangeResponse["kvs"][number];

const attemptsMaxDefault = 100;

/** Rejects with a ConflictError if the key is not at the revision. */
export async function guardedPut<V>(
  { calls, codec }: View<V>,
  { put, revision }: { readonly put: rpc.PutRequest; readonly revision: bigint },
  options: CallOptions,
): Promise<PutResult<V>> {
  const write = { $case: "requestPut", value: put } as const;
  const { answer, header } = await guarded(
    calls,
    { key: put.key, revision, write, called: put.ignoreValue ? "bind" : "put" },
    options,
  );
  if (answer?.$case === "responsePut") return putResultOf(answer.value, header, codec);
  throw conflict(currentIn(answer));
}

/** Rejects with a ConflictError if the key is not at the revision. */
export async function guardedDelete<V>(
  { calls, codec }: View<V>,
  { key, revision }: { readonly key: Key; readonly revision: bigint },
  options: DeleteOptions,
): Promise<DeleteResult<V>> {
  const write = { $case: "requestDeleteRange", value: deleteRequest(key, options) } as const;
  const { answer, header } = await guarded(calls, { key, revision, write, called: "delete" }, options);
  if (answer?.$case === "responseDeleteRange") return deleteResultOf(answer.value, header, codec);
  throw conflict(currentIn(answer));
}

/**
 * Reads the key, lets `change` make its next value, and writes that if the key is still as it was read; else again with what the
 * failed guard has shown. A write without an answer is not repeated: its error says that the outcome is unknown, since a value
 * like ours that stands there may be somebody else's.
 */
export async function update<V>(
  { calls, codec }: View<V>,
  {
    key,
    change,
  }: { readonly key: Key; readonly change: (old: V | undefined) => V | undefined | Promise<V | undefined> },
  { maxAttempts = attemptsMaxDefault, lease, ...given }: UpdateOptions,
): Promise<KeyValue<V> | undefined> {
  checkKey(key, "update changes one key, not a range");
  const { clock, timeoutMs } = calls.context.settings;
  const totalMs = given.timeoutMs ?? timeoutMs;
  const endMs = clock.now() + totalMs;
  const bounds = (): AttemptOptions => ({
    ...given,
    retry: "safe",
    totalMs,
    timeoutMs: Math.max(0, endMs - clock.now()),
  });
  const binding = lease === undefined ? {} : { lease };
  const held = leasesOf([{ options: binding }]);
  let [current] = (await readRange(calls, rangeRequest(key, {}), bounds(), "update")).kvs;
  for (let attempts = 1; ; attempts++) {
    const old = current === undefined ? undefined : keyValueOf(current, codec);
    const next = await change(old?.value);
    if (next === undefined) return old;
    const kept = old === undefined ? {} : ({ lease: "keep" } as const);
    const put = putRequest(key, codec.encode(next), { ...kept, ...binding });
    const write = { $case: "requestPut", value: put } as const;
    const revision = current?.modRevision ?? 0n;
    const { answer, header } = await underLeases(held, bounds(), (bound) =>
      guarded(calls, { key, revision, write, called: "update" }, bound),
    );
    if (answer?.$case === "responsePut") return keyValueOf(stored(put, current, header.revision), codec);
    current = currentIn(answer);
    if (attempts >= maxAttempts) throw conflict(current, attempts);
    await sleep(conflictPauseMs(attempts), given.signal ?? calls.context.closing);
  }
}

/** The key as this put has left it. */
function stored(put: rpc.PutRequest, before: StoredKey | undefined, revision: bigint): StoredKey {
  return {
    key: put.key,
    value: put.value,
    createRevision: before?.createRevision ?? revision,
    modRevision: revision,
    version: (before?.version ?? 0n) + 1n,
    lease: put.ignoreLease ? (before?.lease ?? 0n) : put.lease,
  };
}

/** Checks and writes in one transaction. The answer is that to the write, or the key as it is if the guard failed. */
async function guarded(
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
  const guard = revision === 0n ? cmp.absent(key) : cmp.modRevision(key).equal(revision);
  const request: rpc.TxnRequest = {
    compare: wireCompares([guard]),
    success: [{ request: write }],
    failure: [{ request: { $case: "requestRange", value: rangeRequest(key, {}) } }],
  };
  const response = await calls.unary(txnAs[called], request, options);
  return { answer: response.responses[0]?.response, header: headerOf(response.header) };
}

function currentIn(answer: rpc.ResponseOp["response"]): StoredKey | undefined {
  return answer?.$case === "responseRange" ? answer.value.kvs[0] : undefined;
}

function conflict(current: StoredKey | undefined, attempts = 1): ConflictError {
  const kv = current === undefined ? undefined : keyValueOf(current, bytes);
  if (attempts === 1) return new ConflictError("the key is not as the guard demands", kv);
  return new ConflictError(`the key was changed by others in each of ${attempts} attempts`, kv, {
    attempts,
    retryable: true,
  });
}
