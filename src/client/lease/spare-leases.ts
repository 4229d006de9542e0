/**
 * Reuses the leases of puts with a `ttl`, so that refreshing a key does not leave an empty lease behind each time.
 *
 * A key alternates between two leases. The lease that the key is not attached to is the spare. Each put checks that the spare has no keys,
 * renews it, and moves the key to it. Two simpler approaches would be unsafe:
 *
 * - Revoking the key's previous lease could delete a key that another client has attached to it. etcd has no "revoke if empty".
 * - Renewing the key's current lease would extend the life of the old value if the put then failed.
 *
 * Another client may attach a key to the spare lease between the check and the renewal. That key then expires up to one `ttl` late, but
 * never early.
 */
import { nodeCrypto } from "../../base/lazy-builtins.js";
import type { Bytes } from "../bytes.js";
import type { ClientContext } from "../calls/client-context.js";
import type { CallOptions } from "../calls/options.js";
import { leaseMethods } from "../calls/rpc-table.js";
import { Calls } from "../calls/send-rpc.js";
import { isEtcdError } from "../errors.js";
import { keepAliveOnce, registerPendingLease } from "./keep-alive-calls.js";
import { type Renewals } from "./renewals.js";

/** Maximum number of leases tracked per client. Leases of the least recently written keys are evicted first. */
const leasesMax = 20_000;
/** Timeout for checking and renewing a spare lease. On timeout, the put grants a new lease. */
const reuseMsMax = 1_000;

/**
 * Returns the ID of a lease group. Writes that put the same keys with the same `ttl` form a group and may reuse each other's leases. `keys`
 * must include the namespace prefix.
 */
export function leaseGroup(ttl: number, keys: readonly Bytes[]): string {
  const hash = nodeCrypto().createHash("sha256").update(`${ttl}`);
  for (const key of keys.toSorted((one, other) => Buffer.compare(one, other))) {
    hash.update(` ${key.length} `).update(key);
  }
  return hash.digest("base64");
}

export class SpareLeases {
  /** Sends calls without a namespace, because the check for an empty lease must see keys in all namespaces. */
  private readonly calls: Calls;
  private readonly renewals: Renewals;
  /**
   * Lease IDs by group (see `leaseGroup`). The least recently written group comes first. The last ID in each list is the lease that the
   * group's keys are attached to.
   */
  private readonly groups = new Map<string, bigint[]>();
  private count = 0;

  constructor(context: ClientContext, renewals: Renewals) {
    this.calls = new Calls(context);
    this.renewals = renewals;
  }

  /** Returns a freshly renewed empty lease for the caller's exclusive use, or undefined if the caller must grant one. */
  async take(group: string, options: CallOptions): Promise<bigint | undefined> {
    const leases = this.groups.get(group) ?? [];
    const ID = leases.length > 1 ? leases.shift() : undefined;
    if (ID === undefined) return undefined;
    this.count--;
    const unregister = registerPendingLease(this.calls, ID);
    try {
      const isEmpty = await this.check(options, async (bounds) => {
        const { TTL, keys } = await this.calls.unary(leaseMethods.leaseTimeToLive, { ID, keys: true }, bounds);
        return TTL >= 0n && keys.length === 0;
      });
      return isEmpty && (await this.renew(ID, options)) ? ID : undefined;
    } finally {
      unregister();
    }
  }

  /** Renews an empty lease. Returns false if the lease has expired or the renewal failed. The caller must then grant a lease. */
  renew(id: bigint, options: CallOptions): Promise<boolean> {
    return this.check(
      options,
      async (bounds) => (await keepAliveOnce(this.calls, this.renewals, id, bounds)).response.TTL > 0n,
    );
  }

  /** Runs one call with a short timeout. Returns false if the call fails. */
  private async check(
    { signal, metadata, timeoutMs = Infinity }: CallOptions,
    call: (bounds: CallOptions) => Promise<boolean>,
  ): Promise<boolean> {
    try {
      // Two calls together use at most half of the put's timeout, leaving the rest for the grant and the write.
      return await call({ signal, metadata, timeoutMs: Math.min(reuseMsMax, timeoutMs / 2) / 2 });
    } catch (cause) {
      if (!isEtcdError(cause)) throw cause;
      // Do not throw. If the cause is an outage, an abort or a closed client, the caller's next step (granting a lease) also fails and
      // reports it.
      this.calls.context.settings.log({
        level: "debug",
        message: "failed to reuse a lease for a put with a ttl; granting a new lease",
        cause,
      });
      return false;
    }
  }

  /** Records a lease after a write with a known outcome. "used" means that the write attached the group's keys to the lease. */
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
