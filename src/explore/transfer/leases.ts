/** Brings leases to a cluster, under the ids that they had. */
import { createHash } from "node:crypto";
import { isEtcdError, type Lease } from "../../client/index.js";
import type { ClusterCalls } from "../reached-cluster.js";
import type { LeaseRecord } from "./export-file.js";

/**
 * The time that a lease gets at the destination. "granted": all that it had at first, which its holder renews. "remaining": what was
 * left of it, so that its keys end when they would have ended. "none": keys are imported without their leases.
 */
export type LeaseTime = "granted" | "remaining" | "none";

/** Leases of up to this time are renewed during the import, or their first keys could end before the last ones are written. */
const renewedSecondsMax = 3_600;

const grantsAtOnce = 128;

/** A lease of the source, and its id at the destination once that is known. */
interface LeaseMove {
  readonly record: LeaseRecord;
  id: Promise<bigint> | undefined;
}

interface LeaseMoveOptions {
  readonly time: LeaseTime;
  /** "look" finds out which ids there would be, and grants nothing. */
  readonly mode: "look" | "write";
}

/**
 * Which lease at the destination stands for which of the source. A lease keeps its id if that is free, or if a lease with the same
 * time has it, which an earlier import has left.
 */
export class LeaseMoves implements Disposable {
  private readonly cluster: ClusterCalls;
  private readonly options: LeaseMoveOptions;
  private readonly moves = new Map<bigint, LeaseMove>();
  private readonly held: Lease[] = [];

  constructor(cluster: ClusterCalls, options: LeaseMoveOptions) {
    this.cluster = cluster;
    this.options = options;
  }

  /** How many leases have an id at the destination. */
  get count(): number {
    return [...this.moves.values()].filter(({ id }) => id !== undefined).length;
  }

  add(record: LeaseRecord): void {
    this.moves.set(record.id, { record, id: undefined });
  }

  /**
   * The id at the destination, or 0n for a key that is to have no lease. "gone" means that the lease had ended when it was exported,
   * "unknown" that it was not added. Grants the lease at its first use.
   */
  idOf(source: bigint): Promise<bigint> | 0n | "gone" | "unknown" {
    if (source === 0n || this.options.time === "none") return 0n;
    const move = this.moves.get(source);
    if (move === undefined) return "unknown";
    if (move.record.remainingTtl === 0) return "gone";
    if (move.id === undefined) {
      move.id = this.resolve(move.record);
      move.id.catch(() => {}); // the callers await it, but perhaps later
    }
    return move.id;
  }

  /** Grants the leases that no key has used: their holders may be about to put some. */
  async addIdle(): Promise<void> {
    if (this.options.time === "none") return;
    const idle = [...this.moves].filter(([, { id }]) => id === undefined).map(([source]) => source);
    for (let at = 0; at < idle.length; at += grantsAtOnce) {
      await Promise.all(idle.slice(at, at + grantsAtOnce).map(async (source) => this.idOf(source)));
    }
  }

  /** Ends the renewals. The leases run out then, unless their holders renew them. */
  [Symbol.dispose](): void {
    for (const lease of this.held) lease.release();
  }

  private async resolve({ id: source, grantedTtl, remainingTtl }: LeaseRecord): Promise<bigint> {
    const ttl = this.options.time === "remaining" ? remainingTtl : grantedTtl;
    for (let attempt = 0; ; attempt++) {
      const id = attempt === 0 ? source : otherId(source, attempt);
      if (this.options.mode === "write" && (await this.grant(id, ttl))) return id;
      const there = await this.cluster.client.leases.timeToLive(id, this.cluster.longDeadline());
      if (this.options.mode === "look" && there === undefined) return id;
      if (there?.grantedTtl === ttl) {
        if (this.options.mode === "write") await this.hold(id, ttl);
        return id;
      }
    }
  }

  /** False if another lease has the id. */
  private async grant(id: bigint, ttl: number): Promise<boolean> {
    const { client } = this.cluster;
    const options = this.cluster.longDeadline();
    try {
      if (ttl <= renewedSecondsMax) this.held.push(await client.leases.grant(ttl, { ...options, id }));
      else await client.raw.lease.leaseGrant({ ID: id, TTL: BigInt(ttl) }, options);
      return true;
    } catch (error) {
      if (isEtcdError(error, "LeaseExist")) return false;
      throw error;
    }
  }

  private async hold(id: bigint, ttl: number): Promise<void> {
    if (ttl <= renewedSecondsMax)
      this.held.push(await this.cluster.client.leases.attach(id, this.cluster.longDeadline()));
  }
}

/** The same each time for one lease and attempt, so that an import that is repeated finds the leases of the first one. */
function otherId(source: bigint, attempt: number): bigint {
  const digest = createHash("sha256").update(`${source}/${attempt}`).digest();
  return BigInt.asUintN(63, digest.readBigUInt64BE()) || 1n;
}
