/** Lists leases with their keys. Also lists the wait queues of locks and elections, which are derived from the leased keys. */

import { leaseId } from "../../../base/format-numbers.js";
import { byteText, byteTextToBytes, parseInteger } from "../../../base/go-formats.js";
import { prefixInterval } from "../../../base/keys.js";
import { mapConcurrently } from "../../../base/map-concurrently.js";
import { bytes, type LeaseInfo } from "../../../client/index.js";
import type { ApiRequest, ApiResponse, LeasesResponse, LeaseView, WaitQueue } from "../../messages.js";
import { previewValue } from "../format-values.js";
import { asKeyText, type RequestContext, readableBelow } from "../request-context.js";

const leasesMax = 1_000;
const keysMax = 20;
const queuesMax = 200;
const claimsMax = 200;

export async function listLeases(context: RequestContext): Promise<LeasesResponse> {
  const { client, options } = context;
  const ids = await client.leases.list(options);
  const infos = await mapConcurrently(ids.slice(0, leasesMax), (id) =>
    client.leases.timeToLive(id, { ...options, keys: true }),
  );
  const alive = infos.filter((info) => info !== undefined);
  const names = [...new Set(alive.flatMap(queueNames))].toSorted().slice(0, queuesMax);
  const lines = await mapConcurrently(names, (name) => readQueue(context, name));
  return {
    leases: alive.toSorted((one, other) => one.ttl - other.ttl).map((info) => toLeaseView(info, keysMax)),
    count: ids.length,
    lines: lines.filter(({ claims }) => claims.length > 0),
  };
}

/** Throws InputError for an invalid lease id. */
export async function getLease(
  { client, options }: RequestContext,
  { id }: ApiRequest<"lease">,
): Promise<ApiResponse<"lease">> {
  const info = await client.leases.timeToLive(parseInteger(id, { base: 16, sign: "signed" }), {
    ...options,
    keys: true,
  });
  return { lease: info && toLeaseView(info, info.keys.length) };
}

/**
 * Converts a lease to the form that the page displays. Sorts the lease's keys, because servers return them in a different order each time.
 */
function toLeaseView({ id, ttl, grantedTtl, keys }: LeaseInfo, listedMax: number): LeaseView {
  const listed = keys.toSorted((one, other) => Buffer.compare(one, other)).slice(0, listedMax);
  return { id: leaseId(id), ttl, grantedTtl, keys: listed.map(byteText), keyCount: keys.length };
}

/** Returns the names of the locks and elections that use this lease. Their keys have the form `<name>/<lease id in hex>`. */
function queueNames({ id, keys }: LeaseInfo): readonly string[] {
  const end = `/${id.toString(16)}`;
  return keys.map(byteText).flatMap((key) => (key.endsWith(end) ? [key.slice(0, -end.length)] : []));
}

/** Returns the wait queue of a lock or election, ordered by create revision. The first entry is the holder or leader. */
async function readQueue({ scope, client, options }: RequestContext, name: string): Promise<WaitQueue> {
  const { start, end } = prefixInterval(asKeyText(`${name}/`));
  const isReadable = readableBelow(scope, start).some((part) => part.start === start && part.end === end);
  if (!isReadable) return { name, claims: [] };
  const oldest = { ...options, sort: { by: "create" }, limit: claimsMax } as const;
  const { kvs } = await client.as(bytes).list({ prefix: byteTextToBytes(`${name}/`) }, oldest);
  const claims = kvs.filter(({ keyBytes, lease }) => byteText(keyBytes) === `${name}/${lease?.toString(16)}`);
  return {
    name,
    claims: claims.map(({ keyBytes, lease = 0n, value }) => {
      return { key: byteText(keyBytes), lease: leaseId(lease), value: previewValue(value) };
    }),
  };
}
