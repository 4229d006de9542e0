/** The read-modify-write loop behind `update` and `increment`. */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { linkSignals, sleep } from "../../base/async/abort.js";
import { conflictBackoffMs } from "../../base/async/timers.js";
import { keyText } from "../../base/keys/keys.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { type Bytes, type Key, keyBytes } from "../bytes.js";
import type { AttemptOptions } from "../calls/failover.js";
import type { Codec } from "../codecs.js";
import { DecodeError, EtcdError, errorFacts, isEtcdError } from "../errors.js";
import { leasesInPuts, writeWithLeases } from "../lease/leased-writes.js";
import { TtlLease } from "../lease/put-with-ttl.js";
import type { SpareLeases } from "../lease/spare-leases.js";
import { compareAndPut, conflict, type PutAttempt, type StoredKey, type View } from "./conditional-writes.js";
import { checkTtl, putRequest, rangeRequest, toKeyValue } from "./convert.js";
import type { KeyValue } from "./key-value.js";
import { fullKey } from "./namespace.js";
import { readRange } from "./read.js";
import type { UpdateOptions } from "./read-write-types.js";
import type { UpdateQueues } from "./update-queue.js";

export const attemptsMaxDefault = 100;
/**
 * An increment retries this many conflicts at once, with the value that its failed transaction returned. It is then ahead of the winner's
 * next call, which must read first, so a few clients take turns. With a backoff, the winner would keep winning.
 */
const immediateRetriesMax = 60;

/** The client's state that updates need. */
export interface UpdateState {
  readonly updates: UpdateQueues;
  readonly spareLeases: SpareLeases;
}

interface Update<V> {
  readonly called: "update" | "increment";
  readonly key: Key;
  readonly change: (old: V | undefined) => V | undefined | Promise<V | undefined>;
  /** Called when the latest result of `change` was not written because another write came first. */
  readonly onConflict?: () => void;
  /** The time from which `timeoutMs` counts, on the client's clock. Defaults to the current time. */
  readonly startedMs?: number;
}

/**
 * Waits for the client's earlier updates of the key, reads the key, and writes the result of `change` if the key is still unchanged. On
 * conflict, starts again. The `ttl` of an increment applies only to a key without a lease.
 *
 * If the write's response is lost, the update fails with the outcome "unknown". Reading the key would not show whether the write was
 * applied, because another client may have written the same value.
 */
export async function update<V>(
  { calls, codec }: View<V>,
  { updates, spareLeases }: UpdateState,
  { called, key, change, onConflict, startedMs = calls.context.settings.clock.now() }: Update<V>,
  { maxAttempts = attemptsMaxDefault, lease, ttl, ...given }: UpdateOptions,
): Promise<KeyValue<V> | undefined> {
  if (ttl !== undefined) checkTtl({ ttl, lease });
  const { settings, closing } = calls.context;
  const totalMs = given.timeoutMs ?? settings.timeoutMs;
  const whole = { called, signal: given.signal, timeoutMs: totalMs, startedMs };
  const leftMs = (): number => Math.max(0, startedMs + totalMs - settings.clock.now());
  const bounds = (): AttemptOptions => ({ ...given, totalMs, timeoutMs: leftMs() });
  const safely = (): AttemptOptions => ({ ...bounds(), retry: "safe" });
  const binding = lease === undefined ? {} : { lease };
  const held = leasesInPuts([{ options: binding }]);
  const keys = [keyBytes(key)];
  const expiry = ttl === undefined ? undefined : new TtlLease(calls, { called, ttl, keys, bounds, spareLeases });

  const write = async (value: Bytes, current: StoredKey | undefined): Promise<[rpc.PutRequest, PutAttempt]> => {
    const keepLease = current === undefined ? {} : ({ lease: "keep" } as const);
    const request = putRequest(key, value, { ...keepLease, ...binding });
    const send = (put: rpc.PutRequest): Promise<PutAttempt> =>
      writeWithLeases(held, safely(), (bound) =>
        compareAndPut(calls, { put, revision: current?.modRevision ?? 0n, called }, bound),
      );
    const keepsExpiry = called === "increment" && current !== undefined && current.lease !== 0n;
    if (expiry === undefined || keepsExpiry) return [request, await send(request)];
    const put = { ...request, ignoreLease: false, lease: await expiry.acquire() };
    const attempt = await send(put).catch((error: unknown) => {
      expiry.writeFailed(error);
      throw error;
    });
    if (attempt.succeeded) expiry.markUsed();
    return [put, attempt];
  };

  const slot = await updates.enter(keyText(fullKey(calls, keyBytes(key))), whole);
  const stop = linkSignals(closing, given.signal);
  let attempts = 1;
  try {
    for (let known: readonly (StoredKey | undefined)[] | undefined; ; attempts++) {
      const [current] = known ?? (await readRange(calls, rangeRequest(key, {}), safely(), called)).kvs;
      const old = current === undefined ? undefined : decodeOld(current, codec);
      const rewrite = codec.startRewrite?.();
      rewrite?.read("", current?.value, old?.value);
      const next = await slot.run(() => updates.awaitCallback(change(old?.value), whole));
      const encoded = next === undefined ? undefined : (rewrite?.write("", next) ?? codec.encode(next));
      rewrite?.finish();
      if (encoded === undefined) return old;
      const [put, attempt] = await write(encoded, current);
      if (attempt.succeeded) return toKeyValue(entryAfterPut(put, current, attempt.header.revision), codec);
      onConflict?.();
      if (attempts >= maxAttempts) throw conflict(attempt.current, attempts, called);
      // A failed transaction returns the current value, but on a busy key that value is stale after a backoff.
      known = called === "increment" && attempts <= immediateRetriesMax ? [attempt.current] : undefined;
      if (known === undefined) await sleep(Math.min(conflictBackoffMs(attempts), leftMs()), stop.signal);
      // Renew before the read, so that the renewal does not lengthen the time in which another write can come first.
      await expiry?.renewIfStale();
    }
  } catch (error) {
    throw attempts > 1 && isEtcdError(error, "TimedOut") ? withContention(error, attempts - 1) : error;
  } finally {
    stop.dispose();
    // Release the lease first, so that the next update of the key can reuse its spare.
    await expiry?.release();
    slot.release();
  }
}

/** Adds the number of conflicts to a timeout, since they may be its cause. */
function withContention(error: EtcdError, conflicts: number): EtcdError {
  const why = `after ${formatCount(conflicts, "conflict")} with other writers of the key`;
  return new EtcdError(`${error.message}, ${why}`, errorFacts(error));
}

/** Decodes the entry that an update starts from. Throws a DecodeError with the outcome "not-applied". */
function decodeOld<V>(current: StoredKey, codec: Codec<V>): KeyValue<V> {
  const old = toKeyValue(current, codec);
  try {
    void old.value;
  } catch (error) {
    throw isEtcdError(error, "Decode") ? new DecodeError(old, error.cause, "not-applied") : error;
  }
  return old;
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
