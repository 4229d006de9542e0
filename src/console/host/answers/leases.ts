/** Lists leases with their keys, and the wait queues of locks and elections, which are derived from leased keys. */

import { forEach } from "../../../base/concurrently.js";
import { bytesOf, byteText, parseInteger } from "../../../base/go.js";
import { intervalBelow } from "../../../base/keys.js";
import { leaseId } from "../../../base/shown-numbers.js";
import { bytes, type LeaseInfo } from "../../../client/index.js";
import type { Answer, Asked, LeasesAnswer, LeaseView, Line } from "../../messages.js";
import { type Asking, asKeyText, readableBelow } from "../question.js";
import { beginningOf } from "../values.js";

const leasesMax = 1_000;
const keysMax = 20;
const linesMax = 200;
const claimsMax = 200;

export async function leasesOf(asking: Asking): Promise<LeasesAnswer> {
  const { client, options } = asking;
  const ids = await client.leases.list(options);
  const infos = await forEach(ids.slice(0, leasesMax), (id) =>
    client.leases.timeToLive(id, { ...options, keys: true }),
  );
  const living = infos.filter((info) => info !== undefined);
  const names = [...new Set(living.flatMap(namesOf))].toSorted().slice(0, linesMax);
  const lines = await forEach(names, (name) => lineOf(asking, name));
  return {
    leases: living.toSorted((one, other) => one.ttl - other.ttl).map((info) => viewOf(info, keysMax)),
    count: ids.length,
    lines: lines.filter(({ claims }) => claims.length > 0),
  };
}

/** Throws InputError for an invalid lease id. */
export async function leaseOf({ client, options }: Asking, { id }: Asked<"lease">): Promise<Answer<"lease">> {
  const info = await client.leases.timeToLive(parseInteger(id, { base: 16, sign: "signed" }), {
    ...options,
    keys: true,
  });
  return { lease: info && viewOf(info, info.keys.length) };
}

/** Sorts the keys, because servers return them in a different order each time. */
function viewOf({ id, ttl, grantedTtl, keys }: LeaseInfo, toldMax: number): LeaseView {
  const told = keys.toSorted((one, other) => Buffer.compare(one, other)).slice(0, toldMax);
  return { id: leaseId(id), ttl, grantedTtl, keys: told.map(byteText), keyCount: keys.length };
}

/** Returns the names of the locks and elections that use this lease. Their keys have the form `<name>/<lease id in hex>`. */
function namesOf({ id, keys }: LeaseInfo): readonly string[] {
  const end = `/${id.toString(16)}`;
  return keys.map(byteText).flatMap((key) => (key.endsWith(end) ? [key.slice(0, -end.length)] : []));
}

/** Returns the wait queue of a lock or election, by create revision. The first entry is the holder or leader. */
async function lineOf({ scope, client, options }: Asking, name: string): Promise<Line> {
  const { start, end } = intervalBelow(asKeyText(`${name}/`));
  const isReadable = readableBelow(scope, start).some((part) => part.start === start && part.end === end);
  if (!isReadable) return { name, claims: [] };
  const oldest = { ...options, sort: { by: "create" }, limit: claimsMax } as const;
  const { kvs } = await client.as(bytes).list({ prefix: bytesOf(`${name}/`) }, oldest);
  const claims = kvs.filter(({ keyBytes, lease }) => byteText(keyBytes) === `${name}/${lease?.toString(16)}`);
  return {
    name,
    claims: claims.map(({ keyBytes, lease = 0n, value }) => {
      return { key: byteText(keyBytes), lease: leaseId(lease), value: beginningOf(value) };
    }),
  };
}
