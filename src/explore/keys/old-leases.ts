/** Decides which keys a revert must leave alone because of their leases. */
import { forEach } from "../../base/concurrently.js";
import { type CallOptions, type EtcdClient, formatId } from "../../client/index.js";
import type { KeyChange } from "./key-change.js";

/**
 * Why a key is skipped. "expired": it was deleted and its lease has ended, so nothing would ever remove it again. "lock": it was a
 * place in the queue of a lock or an election, which its owner no longer claims and would not release. "held": it is such a place
 * now, and deleting it would let a second client in while its owner carries on. "taken": it has passed from one lease to another,
 * like a lock with a fixed name, and its earlier value would name the earlier owner.
 */
export type Skipped = "expired" | "lock" | "held" | "taken";

/** For each change, the reason to skip it, or undefined. Rejects with what a call throws. */
export async function skipReasons(
  client: EtcdClient,
  changes: readonly KeyChange[],
  options: CallOptions,
): Promise<readonly (Skipped | undefined)[]> {
  // A key that exists keeps its present lease, so it does not matter whether its earlier one has ended.
  const leases = [...new Set(changes.flatMap(({ before, lease }) => (before === undefined ? (lease ?? []) : [])))];
  const times = await forEach(leases, (id) => client.leases.timeToLive(id, options));
  const ended = new Set(leases.filter((_, at) => times[at] === undefined));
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

/** Locks and elections, ours and etcd's, end a key with the id of its lease in hex; shared locks and barriers add a suffix. */
function isNamedAfter(key: Uint8Array, lease: bigint): boolean {
  const [, id] = /\/0*(-?[0-9a-f]+)(?:-[^/]*)?$/.exec(Buffer.from(key).toString("latin1")) ?? [];
  return id === lease.toString(16) || id === formatId(lease);
}
