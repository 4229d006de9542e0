/**
 * Implements the `ttl` option of puts. The key is attached to a lease that is not kept alive. That lease is either a spare from an earlier
 * put (see spare-leases.ts) or newly granted. If a newly granted lease ends up unused, for example because a condition failed, it is
 * revoked so that it does not leak. A lease that has ever had a key is never revoked.
 */
import { type Bytes, keyBytes } from "../bytes.js";
import type { AttemptOptions } from "../calls/failover.js";
import type { CallOptions } from "../calls/options.js";
import { grantAs, leaseMethods } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { EtcdError, isEtcdError } from "../errors.js";
import { fullKey } from "../namespace.js";
import { putsIn } from "../txn-puts.js";
import type { Op } from "../txn-types.js";
import { leaseGroup, type SpareLeases } from "./spare-leases.js";

/** Returns the ID of the lease for a TTL in seconds. */
export type LeaseFor = (ttl: number) => bigint;

/** The SDK method that the application called. */
type Called = keyof typeof grantAs;

/** The keys that a write puts, grouped by `ttl`. */
type Ttls = ReadonlyMap<number, readonly Bytes[]>;

export function ttlsIn(operations: readonly Op[]): Ttls {
  const ttls = new Map<number, Bytes[]>();
  for (const { key, options } of putsIn(operations)) {
    if (options.ttl === undefined) continue;
    const keys = ttls.get(options.ttl) ?? [];
    keys.push(keyBytes(key));
    ttls.set(options.ttl, keys);
  }
  return ttls;
}

interface TtlWrite {
  readonly called: Called;
  readonly ttls: Ttls;
  readonly options: CallOptions;
  readonly spareLeases: SpareLeases;
}

/**
 * Runs a write with one lease per TTL. The `write` callback returns `done` (its result) and `used` (the TTLs of the puts that were
 * executed). `timeoutMs` covers the write and all lease calls together. If the write's outcome is unknown, its leases are neither revoked
 * nor reused, since the write may still be applied.
 */
export async function writeWithTtls<T>(
  calls: Calls,
  { called, ttls, options, spareLeases }: TtlWrite,
  write: (leaseFor: LeaseFor, options: CallOptions) => Promise<{ readonly done: T; readonly used: Ttls }>,
): Promise<T> {
  const { clock } = calls.context.settings;
  const { timeoutMs: totalMs } = options;
  const endMs = clock.now() + (totalMs ?? 0);
  const bounds = (): AttemptOptions =>
    totalMs === undefined ? options : { ...options, totalMs, timeoutMs: Math.max(0, endMs - clock.now()) };
  const leases = new Map<number, { readonly id: bigint; readonly group: string; readonly isNew: boolean }>();
  const leaseFor: LeaseFor = (ttl) => {
    const lease = leases.get(ttl);
    if (lease === undefined) throw new Error(`no lease was granted for a ttl of ${ttl} s`);
    return lease.id;
  };
  const releaseLeases = async (used: Ttls): Promise<void> => {
    for (const [ttl, { id, group, isNew }] of leases) {
      if (used.has(ttl)) spareLeases.add(group, id, "used");
      else if (isNew) await revoke(calls, id, bounds());
      else spareLeases.add(group, id, "empty");
    }
  };
  try {
    for (const [ttl, keys] of ttls) {
      const group = leaseGroup(
        ttl,
        keys.map((key) => fullKey(calls, key)),
      );
      const spare = await spareLeases.take(group, bounds());
      leases.set(ttl, { id: spare ?? (await grant(calls, called, ttl, bounds())), group, isNew: spare === undefined });
    }
    const { done, used } = await write(leaseFor, bounds());
    await releaseLeases(used);
    return done;
  } catch (error) {
    if (isEtcdError(error) && error.outcome === "not-applied") await releaseLeases(new Map());
    throw error;
  }
}

/** Grants a lease. The client chooses the ID, so that a grant whose response was lost can be retried. */
async function grant(calls: Calls, called: Called, ttl: number, options: CallOptions): Promise<bigint> {
  const ID = randomLeaseId();
  const retry = options.retry ?? "idempotent";
  try {
    await calls.unary(grantAs[called], { ID, TTL: BigInt(ttl) }, { ...options, retry });
  } catch (error) {
    // An earlier attempt created the lease.
    if (isEtcdError(error, "LeaseExist") && error.attempts > 1) return ID;
    if (!isEtcdError(error) || error.outcome === "not-applied") throw error;
    // The grant's outcome is unknown, but the put was never sent. Report "not-applied" to the caller.
    const { message, code, grpcStatus, endpoint, attempts, retryable, serverMessage } = error;
    const details = { code, grpcStatus, endpoint, attempts, retryable, serverMessage, cause: error };
    throw new EtcdError(message, { ...details, outcome: "not-applied" });
  }
  return ID;
}

async function revoke(calls: Calls, ID: bigint, options: CallOptions): Promise<void> {
  try {
    await calls.unary(leaseMethods.leaseRevoke, { ID }, options);
  } catch (cause) {
    calls.context.settings.log({
      level: "debug",
      message: "failed to revoke an unused lease; leaving it to expire",
      cause,
    });
  }
}

/** Returns a random positive 63-bit lease ID. */
export function randomLeaseId(): bigint {
  const [random = 0n] = crypto.getRandomValues(new BigUint64Array(1));
  return BigInt.asUintN(63, random) || 1n;
}
