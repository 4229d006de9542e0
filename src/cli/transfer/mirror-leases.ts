/** `make-mirror --leases`: grants the source's leases at the destination, and renews them for as long as the source has them. */

import type { ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import { ignoreError } from "../../admin/ignore-error.js";
import { moveMetadata } from "../../admin/transfer/fence-calls.js";
import { hexId } from "../../base/text/format-numbers.js";
import { type CallOptions, type EtcdClient, isEtcdError, type Lease } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import { retryUntilDone } from "./mirror-writer.js";

const concurrentCallsMax = 128;
const readsMax = 8;

/**
 * Copies leases to the destination and renews the copies. A copy has the same ID and TTL as its original, so that the lease holder can
 * switch to the destination. Renewals stop when the client is closed.
 */
export class LeaseMirror {
  protected readonly source: EtcdClient;
  protected readonly destination: EtcdClient;
  private readonly prefix: Uint8Array;
  /** Whether to also copy leases that have no mirrored keys, because their holders may be about to attach keys. */
  private readonly withIdle: boolean;
  /**
   * The copied leases by ID. When the client reports a copy as lost, its entry is replaced by a lookup at the destination. The lookup
   * resolves to undefined if the copy has really expired.
   */
  protected readonly copies = new Map<bigint, Promise<Lease | undefined>>();

  /** `prefix` is that of the mirrored keys. */
  constructor(
    { source, destination }: { readonly source: EtcdClient; readonly destination: EtcdClient },
    prefix: Uint8Array,
  ) {
    this.source = source;
    this.destination = destination;
    this.prefix = prefix;
    this.withIdle = prefix.length === 0;
  }

  get count(): number {
    return this.copies.size;
  }

  has(id: bigint): boolean {
    return this.copies.has(id);
  }

  /** Copies the given leases, unless they are already copied or no longer exist at the source. Ignores 0n. */
  async grant(ids: readonly bigint[]): Promise<void> {
    const missing = [...new Set(ids)].filter((id) => id !== 0n && !this.copies.has(id));
    await forEach(missing, async (id) => {
      const ttl = await this.ttlAtSource(id);
      if (ttl !== undefined) this.hold(await this.copy(id, ttl));
    });
  }

  /**
   * Revokes the copies of leases that have ended at the source. With `withIdle`, also copies leases without keys. Throws Failure if a copy
   * has expired but its original has not.
   */
  async sync(): Promise<void> {
    const listed = await this.source.leases.list(noDeadline).catch((error: unknown) => {
      // etcd denies LeaseLeases unless the user can read the keys of every lease. Fall back to looking up each lease individually.
      if (this.withIdle || !isEtcdError(error, "PermissionDenied")) throw error;
      return [];
    });
    const alive = new Set(listed);
    await forEach([...this.copies.keys()], async (id) => {
      const copy = await this.copies.get(id);
      if (copy !== undefined && alive.has(id)) return;
      // The list may come from a lagging member, so confirm with a LeaseTimeToLive request, which the leader serves.
      if ((await this.ttlAtSource(id)) === undefined) return await this.revoke(id, copy);
      if (copy !== undefined) return;
      const problem = `lease ${hexId(id)} expired or was revoked at the destination, so its keys were deleted there`;
      throw new Failure(ExitCode.Error, `${problem}: empty the destination and start the mirror again`);
    });
    if (this.withIdle) await this.grant(listed);
  }

  /** Returns the granted TTL, or undefined if the lease has ended. */
  protected async ttlAtSource(id: bigint): Promise<number | undefined> {
    const { source, prefix } = this;
    const options = { ...noDeadline, target: "leader", metadata: moveMetadata } as const;
    const lookUp = () => source.raw.lease.leaseTimeToLive({ ID: id }, options);
    // A leader that has just woken up from a freeze does not know the newest leases.
    const first = await lookUp();
    const { grantedTTL } = first.grantedTTL > 0n ? first : await atCurrentMember(source, lookUp, options, prefix);
    return grantedTTL > 0n ? Number(grantedTTL) : undefined;
  }

  private async copy(id: bigint, ttl: number): Promise<Lease> {
    const granted = await ignoreError(this.destination.leases.grant(ttl, { ...retryUntilDone, id }), "LeaseExist");
    if (granted !== undefined) return granted;
    // The lease already exists at the destination. It was granted by an earlier mirror or import, or by an attempt whose response was lost.
    const lease = await this.destination.leases.attach(id, noDeadline);
    if (lease.ttl === ttl) return lease;
    const problem = `lease ${hexId(id)} has a TTL of ${ttl}s at the source, but ${lease.ttl}s at the destination`;
    throw new Failure(ExitCode.Error, `${problem}: revoke the lease at the destination and start the mirror again`);
  }

  /**
   * Tracks a copied lease. The client reports a lease as lost after one TTL without a successful renewal. Servers extend leases after a
   * restart or an election, so a lost lease may still exist and is looked up again.
   */
  protected hold(lease: Lease): Lease {
    this.copies.set(lease.id, Promise.resolve(lease));
    void lease.lost.then(({ reason }) => {
      if (reason === "closed" || !this.copies.has(lease.id)) return;
      const found = this.findAgain(lease.id);
      found.catch(() => {}); // `sync` awaits it later
      this.copies.set(lease.id, found);
    });
    return lease;
  }

  protected async findAgain(id: bigint): Promise<Lease | undefined> {
    const lease = await ignoreError(this.destination.leases.attach(id, noDeadline), "LeaseNotFound");
    return lease && this.hold(lease);
  }

  protected async revoke(id: bigint, copy: Lease | undefined): Promise<void> {
    this.copies.delete(id);
    if (copy !== undefined) await ignoreError(copy.revoke(retryUntilDone), "LeaseNotFound");
  }
}

/**
 * Makes a call that etcd serves from a member's own state. Only the response of a member that has just served a linearizable read counts.
 * The user must be permitted to read `key`, unless it is empty.
 */
export async function atCurrentMember<Response extends { readonly header: ResponseHeader | undefined }>(
  { raw }: EtcdClient,
  call: () => Promise<Response>,
  options: CallOptions,
  key: Uint8Array = new Uint8Array(),
): Promise<Response> {
  const read = { key: key.length > 0 ? key : Uint8Array.of(0), countOnly: true };
  const current = new Set<bigint | undefined>();
  for (let reads = 1; reads <= readsMax; reads++) {
    for (let done = 0; done < reads; done++) current.add((await raw.kv.range(read, options)).header?.memberId);
    const response = await call();
    if (current.has(response.header?.memberId)) return response;
  }
  throw new Failure(
    ExitCode.Error,
    "cannot read the leases, because every call reaches another member: give the leader's address",
  );
}

export async function forEach(ids: readonly bigint[], work: (id: bigint) => Promise<void>): Promise<void> {
  for (let at = 0; at < ids.length; at += concurrentCallsMax)
    await Promise.all(ids.slice(at, at + concurrentCallsMax).map(work));
}
