/** Grants imported leases at the destination, preserving their IDs where possible. */
import { createHash } from "node:crypto";
import { isEtcdError, type Lease } from "../../client/index.js";
import type { ClusterCalls } from "../connected-cluster.js";
import type { LeaseRecord } from "./export-format.js";

/**
 * The TTL that a lease gets at the destination:
 *
 * - "granted": its original TTL. This suits a lease whose holder keeps renewing it.
 * - "remaining": the time that was left when the lease was exported.
 * - "none": no lease is granted, and keys are imported without leases.
 */
export type LeaseTime = "granted" | "remaining" | "none";

/**
 * Leases with a TTL of at most this many seconds are renewed during the import. Otherwise a lease could expire before all of its keys are
 * written.
 */
const renewedSecondsMax = 3_600;

const concurrentGrantsMax = 128;

/** A source lease, and its destination ID once that is known. */
interface LeaseMapping {
  readonly record: LeaseRecord;
  id: Promise<bigint> | undefined;
}

interface LeaseImportOptions {
  readonly time: LeaseTime;
  /** "dry-run" computes the IDs but grants nothing. */
  readonly mode: "dry-run" | "write";
}

/**
 * Maps source leases to destination leases. A lease keeps its ID if that ID is free at the destination. If the destination has a lease with
 * the same ID and TTL, that lease is assumed to come from an earlier import and is reused. Otherwise the lease gets a new ID.
 */
export class LeaseImporter implements Disposable {
  private readonly cluster: ClusterCalls;
  private readonly options: LeaseImportOptions;
  private readonly moves = new Map<bigint, LeaseMapping>();
  private readonly held: Lease[] = [];

  constructor(cluster: ClusterCalls, options: LeaseImportOptions) {
    this.cluster = cluster;
    this.options = options;
  }

  /** Number of leases that have a destination ID. */
  get count(): number {
    return [...this.moves.values()].filter(({ id }) => id !== undefined).length;
  }

  add(record: LeaseRecord): void {
    this.moves.set(record.id, { record, id: undefined });
  }

  /**
   * Returns the destination ID, granting the lease on first use. Returns 0n for no lease, and "gone" if the lease had already ended when it
   * was exported. Returns "unknown" if `add` was never called for the lease.
   */
  destinationId(source: bigint): Promise<bigint> | 0n | "gone" | "unknown" {
    if (source === 0n || this.options.time === "none") return 0n;
    const move = this.moves.get(source);
    if (move === undefined) return "unknown";
    if (move.record.remainingTtl === 0) return "gone";
    if (move.id === undefined) {
      move.id = this.resolve(move.record);
      move.id.catch(() => {}); // avoids an unhandled rejection until the caller awaits
    }
    return move.id;
  }

  /** Grants the leases that no key uses, since their holders may be about to attach keys. */
  async addIdle(): Promise<void> {
    if (this.options.time === "none") return;
    const idle = [...this.moves].filter(([, { id }]) => id === undefined).map(([source]) => source);
    for (let at = 0; at < idle.length; at += concurrentGrantsMax) {
      await Promise.all(idle.slice(at, at + concurrentGrantsMax).map(async (source) => this.destinationId(source)));
    }
  }

  /** Stops renewing. The leases then expire unless their holders renew them. */
  [Symbol.dispose](): void {
    for (const lease of this.held) lease.release();
  }

  private async resolve({ id: source, grantedTtl, remainingTtl }: LeaseRecord): Promise<bigint> {
    const ttl = this.options.time === "remaining" ? remainingTtl : grantedTtl;
    for (let attempt = 0; ; attempt++) {
      const id = attempt === 0 ? source : replacementId(source, attempt);
      if (this.options.mode === "write" && (await this.grant(id, ttl))) return id;
      const there = await this.cluster.client.leases.timeToLive(id, this.cluster.longDeadline());
      if (this.options.mode === "dry-run" && there === undefined) return id;
      if (there?.grantedTtl === ttl) {
        if (this.options.mode === "write") await this.hold(id, ttl);
        return id;
      }
    }
  }

  /** Grants a lease with this ID. Returns false if the ID is already in use. */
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

/**
 * Returns a replacement for a lease ID that is taken. The result is deterministic, so that a repeated import finds the leases of the first
 * import.
 */
function replacementId(source: bigint, attempt: number): bigint {
  const digest = createHash("sha256").update(`${source}/${attempt}`).digest();
  return BigInt.asUintN(63, digest.readBigUInt64BE()) || 1n;
}
