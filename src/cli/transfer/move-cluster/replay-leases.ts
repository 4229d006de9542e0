/**
 * The leases of a mirror that keeps revisions. The end of a lease with keys is a revision, so no copy may expire, and a copy is revoked only
 * after the deletions of its keys have been replayed.
 */
import { ignoreError } from "../../../admin/ignore-error.js";
import { hexId } from "../../../base/text/format-numbers.js";
import { ExitCode, Failure } from "../../failure.js";
import { forEach, LeaseMirror } from "../mirror-leases.js";
import { retryUntilDone } from "../mirror-writer.js";
import type { Move } from "./moving-cluster.js";

/** The TTL for a lease that had already ended at the source when its first key arrived. */
const placeholderTtl = 86_399;

export class ReplayLeases extends LeaseMirror {
  private readonly move: Move;
  /** The copies whose TTL is known to be the source's. */
  private readonly matching = new Set<bigint>();
  /** The destination's leases that the source was never seen to have. Only a cutover revokes them, in case the addresses were swapped. */
  private readonly unseen = new Set<bigint>();

  constructor(move: Move) {
    super({ source: move.source.session.client, destination: move.destination.session.client }, new Uint8Array());
    this.move = move;
  }

  /** Gives these copies their full TTL. Returns the shortest TTL in seconds, which is Infinity if no copy exists. */
  async renew(ids: readonly bigint[]): Promise<number> {
    let shortest = Infinity;
    await forEach(ids, async (id) => {
      const copy = await ignoreError(this.destination.leases.attach(id, this.move.destination.call()), "LeaseNotFound");
      copy?.release();
      shortest = Math.min(shortest, copy?.ttl ?? Infinity);
    });
    return shortest;
  }

  /** Starts or stops renewing a copy. Returns whether it is being renewed. */
  async keep(id: bigint, isWanted: boolean): Promise<boolean> {
    const copy = await this.copies.get(id)?.catch(() => undefined);
    if (isWanted) return (copy ?? (await this.findAgain(id))) !== undefined;
    this.copies.delete(id);
    copy?.release();
    return false;
  }

  /** Renews exactly these copies, as far as they exist. */
  async keepOnly(ids: readonly bigint[]): Promise<void> {
    const wanted = new Set(ids);
    await forEach(
      [...new Set([...ids, ...this.copies.keys()])],
      async (id) => void (await this.keep(id, wanted.has(id))),
    );
  }

  /** Starts renewing exactly the leases that the destination has. */
  async adopt(): Promise<void> {
    const existing = new Set(await this.move.destination.leases());
    for (const [id, found] of this.copies) {
      const copy = await found;
      if (copy !== undefined && existing.delete(id)) continue;
      this.copies.delete(id);
      this.matching.delete(id);
      copy?.release();
    }
    for (const id of existing) this.unseen.add(id);
    await forEach([...existing], async (id) => void (await this.findAgain(id)));
  }

  /** Ignores 0n. */
  override async grant(ids: readonly bigint[]): Promise<void> {
    const missing = [...new Set(ids)].filter((id) => id !== 0n && !this.copies.has(id));
    await forEach(missing, async (id) => this.create(id, await this.ttlAtSource(id)));
  }

  /** Copies new leases and revokes ended ones. Must not run during a write. */
  override async sync(): Promise<void> {
    await this.reconcile(true);
  }

  /**
   * Like `sync` after `adopt`, but throws Failure for a lease that cannot get its TTL. Before the fence, it looks up every TTL, and revokes
   * nothing, because a mirror in another process may be about to attach a key.
   */
  async settle(when: "before the fence" | "under the fence"): Promise<void> {
    if (when === "before the fence") this.matching.clear();
    else this.unseen.clear();
    const [id] = await this.reconcile(when === "under the fence");
    if (id === undefined) return;
    const problem = `lease ${hexId(id)} was granted again with another TTL, and already has keys at the destination`;
    throw new Failure(
      ExitCode.Error,
      `${problem}: wait until the lease ends, or restore the destination from a new snapshot`,
    );
  }

  /** Returns the leases that have keys and the wrong TTL. */
  private async reconcile(revokes: boolean): Promise<readonly bigint[]> {
    const alive = new Set(await this.move.source.leases());
    const wrong: bigint[] = [];
    await forEach([...this.copies.keys()], async (id) => {
      if (alive.has(id)) this.unseen.delete(id);
      if (alive.has(id) ? this.matching.has(id) : this.unseen.has(id)) return;
      const [ttl, copy] = [await this.ttlAtSource(id), await this.copies.get(id)];
      if (ttl !== undefined && copy !== undefined && (await this.isGrantedAs(ttl, copy.ttl)))
        return void this.matching.add(id);
      this.matching.delete(id);
      const { keys } = await this.destination.raw.lease.leaseTimeToLive(
        { ID: id, keys: true },
        this.move.destination.call(),
      );
      if (keys.length === 0 && revokes) await this.revoke(id, copy);
      if (keys.length > 0 && ttl !== undefined) wrong.push(id);
    });
    await forEach(
      [...alive].filter((id) => !this.copies.has(id)),
      async (id) => {
        const ttl = await this.ttlAtSource(id);
        if (ttl !== undefined) await this.create(id, ttl);
      },
    );
    return wrong;
  }

  private async create(id: bigint, ttl: number | undefined): Promise<void> {
    const granted = await ignoreError(
      this.destination.leases.grant(ttl ?? placeholderTtl, { ...retryUntilDone, id }),
      "LeaseExist",
    );
    if (granted === undefined) return void (await this.findAgain(id));
    this.hold(granted);
    if (ttl !== undefined) this.matching.add(id);
  }

  /** Whether the destination grants a request for `ttl` as `granted`. It lengthens a TTL below its minimum, which no call reports. */
  private async isGrantedAs(ttl: number, granted: number): Promise<boolean> {
    if (granted <= ttl || granted === placeholderTtl) return granted === ttl;
    const { destination } = this.move;
    const { ID, TTL } = await destination.raw.lease.leaseGrant({ TTL: BigInt(ttl) }, destination.call());
    await ignoreError(destination.raw.lease.leaseRevoke({ ID }, destination.call()), "LeaseNotFound");
    return Number(TTL) === granted;
  }
}
