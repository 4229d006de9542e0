/** Shows who holds locks and who waits for them. */

import { ignoreError } from "../../admin/ignore-error.js";
import { readLockQueue } from "../../admin/keys/lock-queues.js";
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { parseClaimKey } from "../../base/keys/recipe-keys.js";
import { leaseId } from "../../base/text/format-numbers.js";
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

/** Returns ": <holder>", or "" if the holder has no name or cannot be read. */
export async function describeHolder(session: Session, name: Uint8Array): Promise<string> {
  const queue = await readLockQueue(session.client, byteText(name), session.deadline()).catch(() => undefined);
  const [first] = queue?.claims ?? [];
  return first?.state === "holder" && first.kv.value.length > 0 ? `: ${shown(first.kv.value)}` : "";
}
