/** Decides which keys a revert must skip. A key with a lease is a claim by a running client, such as a lock, and may have any name. */
import type { KeyChange } from "./compare-and-swap.js";

/**
 * The reason to skip a key:
 *
 * - "released": the deleted key had a lease. Its owner has ended or has given up the claim, and would not release it again.
 * - "held": the key has a lease. Deleting it would let a second client acquire a lock while the owner is still running.
 * - "taken": the key is attached to a different lease than before. This happens when a lock with a fixed key changes owner. Restoring the
 *   old value would wrongly name the previous owner.
 */
export type Skipped = "released" | "held" | "taken";

/** Returns the reason to skip a change, or undefined if it can be applied. */
export function skipReason({ before, after, lease, restoresLease }: KeyChange): Skipped | undefined {
  if (before === undefined) return lease === undefined ? undefined : "released";
  if (before.lease === undefined) return restoresLease === true && lease !== undefined ? "released" : undefined;
  if (after === undefined) return "held";
  return lease === undefined || lease === before.lease ? undefined : "taken";
}
