/**
 * Reuses the leases of puts with a `ttl`, so that refreshing a key does not leave an empty lease behind each time.
 *
 * A key's previous lease cannot be revoked safely: any client can read its ID and attach another key to it, and etcd has no "revoke if
 * empty". Renewing the key's current lease would extend the life of the old value if the put then failed. A key therefore alternates
 * between two leases: a put renews the empty one and moves the key to it. If another client attaches a key to that lease between the check
 * and the renewal, that key expires one `ttl` later, but is never deleted early.
 */
import { createHash } from "node:crypto";
import type { Bytes } from "../bytes.js";
import { Calls } from "../calls/call.js";
import type { ClientContext } from "../calls/context.js";
import { leaseMethods } from "../calls/methods.js";
import type { CallOptions } from "../calls/options.js";
import { isEtcdError } from "../errors.js";
import { keepAliveOnce, type Renewals } from "./renewals.js";

/** Maximum number of leases tracked per client. Leases of the least recently written keys are evicted first. */
const leasesMax = 20_000;
/** Timeout for checking and renewing a lease, after which the put grants a new one. */
const reuseMsMax = 1_000;

/** Identifies the writes that may reuse each other's leases: those of the same full keys with the same `ttl`. */
export function leaseGroup(ttl: number, keys: readonly Bytes[]): string {
  const hash = createHash("sha256").update(`${ttl}`);
  for (const key of keys.toSorted((one, other) => Buffer.compare(one, other))) {
    hash.update(` ${key.length} `).update(key);
  }
  return hash.digest("base64");
}

export class SpareLeases {
  /** Has no namespace, because a namespace would hide the lease's keys outside it. */
  private readonly calls: Calls;
  private readonly renewals: Renewals;
  /** Lease IDs by group. Groups and leases are both ordered by last write, and a group's last lease holds its keys. */
  private readonly groups = new Map<string, bigint[]>();
  private count = 0;

  constructor(context: ClientContext, renewals: Renewals) {
    this.calls = new Calls(context);
    this.renewals = renewals;
  }

  /** Returns a freshly renewed empty lease for the caller's exclusive use, or undefined if the caller must grant one. */
  async take(group: string, { signal, metadata, timeoutMs = Infinity }: CallOptions): Promise<bigint | undefined> {
    const leases = this.groups.get(group) ?? [];
    const ID = leases.length > 1 ? leases.shift() : undefined;
    if (ID === undefined) return undefined;
    this.count--;
    // The two calls together use at most half of the put's timeout, leaving the rest for the grant and the write.
    const options = { signal, metadata, timeoutMs: Math.min(reuseMsMax, timeoutMs / 2) / 2 };
    try {
      const { TTL, keys } = await this.calls.unary(leaseMethods.leaseTimeToLive, { ID, keys: true }, options);
      if (TTL < 0n || keys.length > 0) return undefined;
      const { response } = await keepAliveOnce(this.calls, this.renewals, ID, options);
      return response.TTL > 0n ? ID : undefined;
    } catch (cause) {
      if (!isEtcdError(cause)) throw cause;
      // The grant that follows reports an outage, an abort or a closed client.
      this.calls.context.settings.log({
        level: "debug",
        message: "could not reuse a lease; granting a new one",
        cause,
      });
      return undefined;
    }
  }

  /** Records a lease after a write with a known outcome. "used" means that the group's keys are attached to it. */
  add(group: string, id: bigint, state: "used" | "empty"): void {
    const leases = this.groups.get(group) ?? [];
    if (state === "used") leases.push(id);
    else leases.unshift(id);
    this.count++;
    this.groups.delete(group);
    this.groups.set(group, leases);
    for (const [oldest, forgotten] of this.groups) {
      if (this.count <= leasesMax) break;
      this.groups.delete(oldest);
      this.count -= forgotten.length;
    }
  }
}
