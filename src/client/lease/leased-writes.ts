/**
 * Helpers for writes that attach keys to leases held by this process. A write is not sent if its lease is already lost. If the server
 * returns LeaseNotFound, the lease is marked as lost immediately instead of at its next renewal.
 */
import { globalSingleton } from "../../base/global-singleton.js";
import { throwIfAborted } from "../../base/stack-traces.js";
import type { AttemptOptions } from "../calls/failover.js";
import type { CallOptions } from "../calls/options.js";
import { isEtcdError } from "../errors.js";
import type { PutOptions } from "../kv/read-write-types.js";
import type { Op, TxnSpec } from "../kv/txn-types.js";
import type { Lease } from "./types.js";

/**
 * Runs a write that uses `leases`. Rejects with a LeaseLostError if any of the leases is already lost.
 *
 * If there is exactly one lease, two more rules apply. The write is cancelled if the lease is lost before the write is sent. A
 * LeaseNotFound error marks the lease as lost. With several leases, LeaseNotFound does not identify the missing lease, so no lease is
 * marked.
 */
export async function writeWithLeases<T, O extends CallOptions>(
  leases: readonly Lease[],
  options: O,
  write: (options: O & AttemptOptions) => Promise<T>,
): Promise<T> {
  for (const lease of leases) throwIfAborted(lease.signal);
  const [lease] = leases;
  if (lease === undefined || leases.length > 1) return write(options);
  try {
    return await write({ ...options, sendWhile: lease.signal });
  } catch (error) {
    if (isEtcdError(error, "LeaseNotFound")) listeners.get(lease)?.();
    throw error;
  }
}

const listeners = globalSingleton("leaseNotFound", () => new WeakMap<Lease, () => void>());

/** Registers a callback for when a write under the lease fails with LeaseNotFound. */
export function onLeaseNotFound(lease: Lease, callback: () => void): void {
  listeners.set(lease, callback);
}

/** Returns the distinct `Lease` objects that the puts use. Leases given by ID are not held by this process and are skipped. */
export function leasesInPuts(puts: readonly { readonly options: Pick<PutOptions, "lease"> }[]): readonly Lease[] {
  return [...new Set(puts.flatMap(({ options: { lease } }) => (typeof lease === "object" ? [lease] : [])))];
}

/** Like `leasesInPuts`, for all puts in a transaction, including nested ones. */
export function leasesInTxn(transaction: TxnSpec<readonly Op[], readonly Op[]>): readonly Lease[] {
  const operations = [...transaction.then, ...(transaction.else ?? [])];
  const nested = operations.flatMap((operation) => (operation.kind === "txn" ? leasesInTxn(operation.spec) : []));
  const puts = operations.filter((operation) => operation.kind === "put");
  return [...new Set([...leasesInPuts(puts), ...nested])];
}
