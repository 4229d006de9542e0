/** Decides whether a key that had a lease may get an earlier value back, and under which lease. */
import { forEach } from "../../base/concurrently.js";
import { type CallOptions, type EtcdClient, formatId } from "../../client/index.js";
import type { KeyChange } from "./key-change.js";

/**
 * Why a key is not restored. "expired": its lease has ended, so nothing would ever remove it. "lock": it was a place in the queue of
 * a lock or an election, which its owner no longer claims and would not release.
 */
export type Skipped = "expired" | "lock";

/** For each change, the reason to skip it, or undefined. Rejects with what a call throws. */
export async function skipReasons(
  client: EtcdClient,
  changes: readonly KeyChange[],
  options: CallOptions,
): Promise<readonly (Skipped | undefined)[]> {
  // A lease that the key still has needs no request: if it ends, the key is deleted and the guard of the write fails.
  const leases = [...new Set(changes.flatMap(({ before, lease }) => (lease === before?.lease ? [] : (lease ?? []))))];
  const times = await forEach(leases, (id) => client.leases.timeToLive(id, options));
  const ended = new Set(leases.filter((_, at) => times[at] === undefined));
  return changes.map(({ key, before, lease }) => {
    if (lease === undefined) return undefined;
    if (ended.has(lease)) return "expired";
    return before === undefined && isNamedAfter(key, lease) ? "lock" : undefined;
  });
}

/** Locks and elections, ours and etcd's, end a key with the id of its lease in hex; shared locks and barriers add a suffix. */
function isNamedAfter(key: Uint8Array, lease: bigint): boolean {
  const [, id] = /\/0*(-?[0-9a-f]+)(?:-[^/]*)?$/.exec(Buffer.from(key).toString("latin1")) ?? [];
  return id === lease.toString(16) || id === formatId(lease);
}
