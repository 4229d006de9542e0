/**
 * Puts whose keys go by themselves: a lease is granted for them that nobody renews. One to which nothing was bound in the end is
 * revoked, so that guarded puts that are tried over and over leave no pile of leases; where that fails, it runs out.
 */
import type { AttemptOptions } from "../calls/attempts.js";
import type { Calls } from "../calls/call.js";
import { grantAs, leaseMethods } from "../calls/methods.js";
import type { CallOptions } from "../calls/options.js";
import { EtcdError, isEtcdError } from "../errors.js";
import type { Op } from "../txn-types.js";

/** The id of the lease that was granted for so many seconds. */
export type LeaseFor = (ttl: number) => bigint;

/** What the program has called. */
type Called = keyof typeof grantAs;

const none: ReadonlySet<number> = new Set();

/** What the puts among these operations have as `ttl`, those of inner transactions too. */
export function ttlsIn(operations: readonly Op[]): ReadonlySet<number> {
  let found: Set<number> | undefined;
  for (const operation of operations) {
    const inner =
      operation.kind === "txn"
        ? ttlsIn([...operation.spec.then, ...(operation.spec.else ?? [])])
        : operation.kind === "put" && operation.options.ttl !== undefined
          ? [operation.options.ttl]
          : none;
    for (const ttl of inner) found = (found ?? new Set()).add(ttl);
  }
  return found ?? none;
}

/**
 * Makes a write with a lease for each ttl. It says which of them have keys now. `timeoutMs` bounds all calls together. A lease may
 * only be revoked if no key can be under it: if the outcome of the write is unknown, it is left to run out.
 */
export async function underTtls<T>(
  calls: Calls,
  {
    called,
    ttls,
    options,
  }: { readonly called: Called; readonly ttls: ReadonlySet<number>; readonly options: CallOptions },
  write: (
    leaseFor: LeaseFor,
    options: CallOptions,
  ) => Promise<{ readonly done: T; readonly used: ReadonlySet<number> }>,
): Promise<T> {
  const { clock } = calls.context.settings;
  const { timeoutMs: totalMs } = options;
  const endMs = clock.now() + (totalMs ?? 0);
  const bounds = (): AttemptOptions =>
    totalMs === undefined ? options : { ...options, totalMs, timeoutMs: Math.max(0, endMs - clock.now()) };
  const leases = new Map<number, bigint>();
  const leaseFor: LeaseFor = (ttl) => {
    const id = leases.get(ttl);
    if (id === undefined) throw new Error(`no lease was granted for ${ttl} s`);
    return id;
  };
  let used = none;
  try {
    for (const ttl of ttls) leases.set(ttl, await grant(calls, called, ttl, bounds()));
    used = ttls;
    const written = await write(leaseFor, bounds());
    used = written.used;
    return written.done;
  } catch (error) {
    if (isEtcdError(error) && error.outcome === "not-applied") used = none;
    throw error;
  } finally {
    for (const [ttl, id] of leases) if (!used.has(ttl)) await revoke(calls, id, bounds());
  }
}

/** The id is chosen here, so that a grant whose answer was lost can be repeated. */
async function grant(calls: Calls, called: Called, ttl: number, options: CallOptions): Promise<bigint> {
  const ID = randomLeaseId();
  const retry = options.retry ?? "idempotent";
  try {
    await calls.unary(grantAs[called], { ID, TTL: BigInt(ttl) }, { ...options, retry });
  } catch (error) {
    // The first attempt has made it.
    if (isEtcdError(error, "LeaseExist") && error.attempts > 1) return ID;
    if (!isEtcdError(error) || error.outcome === "not-applied") throw error;
    // Whether there is a lease is in doubt, but not whether the key was written.
    const { message, code, grpcStatus, endpoint, attempts, retryable, serverMessage } = error;
    const facts = { code, grpcStatus, endpoint, attempts, retryable, serverMessage, cause: error };
    throw new EtcdError(message, { ...facts, outcome: "not-applied" });
  }
  return ID;
}

async function revoke(calls: Calls, ID: bigint, options: CallOptions): Promise<void> {
  try {
    await calls.unary(leaseMethods.leaseRevoke, { ID }, options);
  } catch (cause) {
    calls.context.settings.log({ level: "debug", message: "a lease without keys is left to run out", cause });
  }
}

/** A positive 63-bit id. */
export function randomLeaseId(): bigint {
  const [random = 0n] = crypto.getRandomValues(new BigUint64Array(1));
  return BigInt.asUintN(63, random) || 1n;
}
