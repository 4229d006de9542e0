/** Lists and revokes leases. Also lists the wait queues of locks and elections, which are derived from the leased keys. */

import { createHash } from "node:crypto";
import { readLockQueue } from "../../../admin/keys/lock-queues.js";
import { mapConcurrently } from "../../../base/async/map-concurrently.js";
import { byteText, InputError, parseInteger } from "../../../base/go/go-formats.js";
import { contains, keyText, prefixInterval } from "../../../base/keys/keys.js";
import { parseClaim } from "../../../base/keys/recipe-keys.js";
import { leaseId } from "../../../base/text/format-numbers.js";
import { isEtcdError } from "../../../client/index.js";
import type { ApiRequest, ApiResponse, LeasesResponse, LeaseView, RevokeResponse, WaitQueue } from "../../messages.js";
import { previewValue } from "../format-values.js";
import { asKeyText, type RequestContext, readableBelow } from "../request-context.js";
import { LeaseReader, type VisibleLease } from "./lease-reader.js";

const leasesMax = 1_000;
/** Each lease takes one request. */
const readLeasesMax = 100_000;
const keysMax = 20;
const queuesMax = 200;

export async function listLeases(context: RequestContext): Promise<LeasesResponse> {
  const reader = new LeaseReader(context);
  const ids = await reader.list();
  const infos = await mapConcurrently(ids.slice(0, readLeasesMax), (id) => reader.read(id));
  const alive = infos.filter((info) => info !== undefined).toSorted((one, other) => one.ttl - other.ttl);
  const claims = alive.flatMap(({ id, keys }) => keys.flatMap((key) => parseClaim(byteText(key), id) ?? []));
  const names = [...new Set(claims.map(({ name }) => name))].toSorted();
  const lines = await mapConcurrently(names.slice(0, queuesMax), (name) => readQueue(context, name));
  const notes = [
    reader.note,
    ids.length > readLeasesMax &&
      `Only the first ${readLeasesMax.toLocaleString("en")} leases were searched for locks.`,
    names.length > queuesMax && `Only the first ${queuesMax} of ${names.length} locks and elections are shown.`,
  ];
  return {
    leases: alive.slice(0, leasesMax).map((info) => toLeaseView(info, keysMax)),
    count: ids.length,
    lines: lines.filter((line) => line.claims.length > 0),
    note: notes.filter(Boolean).join(" ") || undefined,
  };
}

/** Throws InputError for an invalid lease id. */
export async function getLease(context: RequestContext, { id }: ApiRequest<"lease">): Promise<ApiResponse<"lease">> {
  const reader = new LeaseReader(context);
  const info = await reader.read(parseLeaseId(id));
  const { writable } = context.scope;
  const isWritable = (key: Uint8Array): boolean => writable.some((interval) => contains(interval, keyText(key)));
  // The user cannot confirm the deletion of keys that are hidden.
  const canRevoke = writable.length > 0 && info?.keys.every(isWritable) === true && info.hasHiddenKeys !== true;
  return { lease: info && toLeaseView(info, info.keys.length), canRevoke, note: reader.note };
}

/** Throws InputError for an invalid lease id, or for too many. */
export async function getTtls(
  { client, options }: RequestContext,
  { ids }: ApiRequest<"ttls">,
): Promise<ApiResponse<"ttls">> {
  if (ids.length > leasesMax) throw new InputError(`too many leases in one request: the maximum is ${leasesMax}`);
  const infos = await mapConcurrently(ids, (id) => client.leases.timeToLive(parseLeaseId(id), options));
  return {
    ttls: Object.fromEntries(infos.flatMap((info) => (info === undefined ? [] : [[leaseId(info.id), info.ttl]]))),
  };
}

/**
 * Revokes a lease if it still has the keys that the user confirmed. etcd's API has no conditional revoke, so a key that is attached right
 * after the check is deleted too. Throws InputError unless the request has exactly one of `keysDigest` and `force: true`.
 */
export async function revokeLease(
  { client, options }: RequestContext,
  request: ApiRequest<"revoke">,
): Promise<RevokeResponse> {
  const { keysDigest, force }: { readonly id: string; readonly keysDigest?: unknown; readonly force?: unknown } =
    request;
  const isValid = force === undefined ? typeof keysDigest === "string" : force === true && keysDigest === undefined;
  if (!isValid) throw new InputError('a revoke request must have either "keysDigest" or "force": true');
  const id = parseLeaseId(request.id);
  const info = await client.leases.timeToLive(id, { ...options, keys: true });
  if (info === undefined) return { kind: "gone" };
  const lease = toLeaseView(info, info.keys.length);
  if (force === undefined && lease.keysDigest !== keysDigest) return { kind: "conflict", lease };
  try {
    await client.leases.revoke(id, options);
    return { kind: "done", keys: lease.keyCount };
  } catch (error) {
    if (!isEtcdError(error, "LeaseNotFound")) throw error;
    return { kind: "gone" };
  }
}

function parseLeaseId(id: string): bigint {
  return parseInteger(
    id,
    { base: 16, sign: "signed" },
    () => new InputError("a lease ID has up to 16 hexadecimal digits"),
  );
}

/**
 * Converts a lease to the form that the page displays. Sorts the lease's keys, because servers return them in a different order each time.
 */
function toLeaseView({ id, ttl, grantedTtl, keys, hasHiddenKeys }: VisibleLease, listedMax: number): LeaseView {
  const sorted = keys.toSorted((one, other) => Buffer.compare(one, other));
  const hash = createHash("sha256");
  for (const key of sorted) hash.update(`${key.length}:`).update(key);
  const listed = sorted.slice(0, listedMax).map(byteText);
  return {
    id: leaseId(id),
    ttl,
    grantedTtl,
    keys: listed,
    keyCount: keys.length,
    keysDigest: hash.digest("hex"),
    ...(hasHiddenKeys && { hasHiddenKeys }),
  };
}

async function readQueue({ scope, client, options }: RequestContext, name: string): Promise<WaitQueue> {
  const { start, end } = prefixInterval(asKeyText(`${name}/`));
  const isReadable = readableBelow(scope, start).some((part) => part.start === start && part.end === end);
  if (!isReadable) return { name, claims: [], more: 0 };
  const queue = await readLockQueue(client, name, options);
  const claims = queue.claims.map(({ kv: { keyBytes, lease = 0n, value }, state }) => {
    const key = byteText(keyBytes);
    return { key, lease: leaseId(lease), state, ...previewValue(key, value) };
  });
  return { name, claims, more: queue.more };
}
