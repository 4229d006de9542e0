/** Decides which keys a revert must skip because of their leases. */
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { keyText } from "../../base/keys/keys.js";
import { type CallOptions, type EtcdClient, formatId } from "../../client/index.js";
import type { KeyChange } from "./compare-and-swap.js";

/**
 * The reason to skip a key:
 *
 * - "expired": the key was deleted and its lease has ended. If restored without the lease, the key would never expire.
 * - "lock": the deleted key was a queue entry of a lock or an election. Its owner has left the queue and would never remove the restored
 *   key.
 * - "held": the key is a current queue entry of a lock or an election. Deleting it would let a second client acquire the lock while the
 *   owner is still running.
 * - "taken": the key is attached to a different lease than before. This happens when a lock with a fixed key changes owner. Restoring the
 *   old value would wrongly name the previous owner.
 */
export type Skipped = "expired" | "lock" | "held" | "taken";

/** For each change, returns the reason to skip it, or undefined if it can be applied. Propagates RPC errors. */
export async function skipReasons(
  client: EtcdClient,
  changes: readonly KeyChange[],
  options: CallOptions,
): Promise<readonly (Skipped | undefined)[]> {
  // An existing key keeps its current lease, so it does not matter whether its earlier lease has ended.
  const leases = [...new Set(changes.flatMap(({ before, lease }) => (before === undefined ? (lease ?? []) : [])))];
  const ttls = await mapConcurrently(leases, (id) => client.leases.timeToLive(id, options));
  const ended = new Set(leases.filter((_, at) => ttls[at] === undefined));
  return changes.map(({ key, before, after, lease }) => {
    if (before !== undefined) {
      if (before.lease === undefined) return undefined;
      if (after === undefined) return isNamedAfter(key, before.lease) ? "held" : undefined;
      return lease === undefined || lease === before.lease ? undefined : "taken";
    }
    if (lease === undefined) return undefined;
    if (ended.has(lease)) return "expired";
    return isNamedAfter(key, lease) ? "lock" : undefined;
  });
}

/**
 * Whether the key looks like a lock or election key. In litecd and etcd, such keys end with their lease ID in hex. Shared locks and
 * barriers add a suffix after the ID.
 */
function isNamedAfter(key: Uint8Array, lease: bigint): boolean {
  const [, id] = /\/0*(-?[0-9a-f]+)(?:-[^/]*)?$/.exec(keyText(key)) ?? [];
  return id === lease.toString(16) || id === formatId(lease);
}
