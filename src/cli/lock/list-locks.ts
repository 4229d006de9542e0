/** Shows who holds locks and who waits for them. */

import { ignoreError } from "../../admin/ignore-error.js";
import { readLockQueue } from "../../admin/keys/lock-queues.js";
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { parseClaim, parseClaimKey } from "../../base/keys/recipe-keys.js";
import { leaseId } from "../../base/text/format-numbers.js";
import { oldestClaim } from "../../client/concurrency/wait-queue.js";
import { bytes } from "../../client/index.js";
import { listReport, shown } from "../output/list-report.js";
import { findNames } from "../session/find-names.js";
import type { Session } from "../session/session.js";

export async function printLocks(session: Session, prefix: string): Promise<void> {
  // etcd 3.7 omits the leases from a list of keys, so take a key's lease from its name, unless that lease does not exist.
  const leases = await ignoreError(session.client.leases.list(session.deadline()), "PermissionDenied");
  const ids = leases && new Set(leases.map((id) => id.toString(16)));
  const names = await findNames(session, prefix, (key) => {
    const claim = parseClaimKey(key);
    return claim !== undefined && ids?.has(claim.lease) !== false ? claim.name : undefined;
  });
  const queues = await mapConcurrently(names, async (name) => {
    const { claims, more } = await readLockQueue(session.client, name, session.deadline());
    const listed = claims.map(({ kv: { keyBytes: key, value, lease = 0n }, state }) => {
      return { state, who: state === "in the way" ? "" : value, key, lease: leaseId(lease) };
    });
    return { name: byteTextToBytes(name), claims: listed, more };
  });
  const locks = queues.filter(({ claims }) => claims.some(({ state }) => state !== "in the way"));
  const rows = locks.flatMap(({ name, claims, more }) => [
    ...claims.map(({ state, who, key }) => [shown(name), state, shown(who), shown(key)]),
    ...(more > 0 ? [[shown(name), `and ${more} more`, "", ""]] : []),
  ]);
  await session.print(listReport(["NAME", "STATE", "WHO", "KEY"], rows, { locks }));
}

/** Returns why a lock could not be acquired, and what to do. */
export async function describeBusyLock(session: Session, name: Uint8Array): Promise<string> {
  const first = await oldestClaim(session.client.as(bytes), name, session.deadline()).catch(() => undefined);
  if (first !== undefined && parseClaim(byteText(first.keyBytes), first.lease)?.name !== byteText(name))
    return `the lock is blocked by the key ${shown(first.keyBytes)}, which is no claim; use a name with no other keys below it`;
  const holder = first === undefined || first.value.length === 0 ? "" : `: ${shown(first.value)}`;
  return `the lock is held by another client${holder}; raise --wait to wait longer`;
}
