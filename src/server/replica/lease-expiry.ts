/**
 * When leases run out, as the leader counts it: a heap of deadlines in active milliseconds, which stand still while the
 * process is paused. An expired lease is revoked by a command in the log; followers never expire anything.
 */
import TinyQueue from "tinyqueue";
import { status, WireError } from "../../../proto/status.js";
import type { Lease, LeaseChange } from "../state/types.js";

/** Leases that one scan takes for expired at most, and revocations under way at once; as in etcd. */
const expiredPerScanMax = 500;
const revocationsInFlightMax = 16;
/** A new leader with so many leases spreads their ends, to at most so many a second; as in etcd. */
const spreadLeasesMin = 1000;
const endsPerSecondMax = 750;

interface Deadline {
  readonly id: bigint;
  readonly atMs: number;
}

interface Waiter {
  readonly resolve: (ttlSeconds: number) => void;
  readonly reject: (error: WireError) => void;
}

interface Running {
  readonly ttlSeconds: number;
  deadlineMs: number;
  /** When the heap will name it: never after its deadline. */
  queuedMs: number;
  /** Checkpoints proposed, the stored one included, and how many of them a later entry took back. */
  checkpoints: number;
  takenBack: number;
  /** Renewals that came in time and wait until this member is sure that it leads. */
  arrived: number;
  /** Renewals that wait until the expired lease is gone. */
  readonly waiters: Waiter[];
}

export interface LeaseExpiryOptions {
  /** Proposes a revocation that holds only in the term of this leader. Settles when it is applied or has failed. */
  readonly revoke: (id: bigint) => Promise<void>;
  /** The clock that deadlines are counted in. */
  readonly nowMs: () => number;
  /** Time added after a leader change, milliseconds. */
  readonly extendMs: number;
}

export class LeaseExpiry {
  private readonly options: LeaseExpiryOptions;
  private readonly running = new Map<bigint, Running>();
  private heap = new TinyQueue<Deadline>([], (a, b) => a.atMs - b.atMs);
  /** Expired and not yet gone: these cannot be renewed any more. */
  private readonly expired = new Set<bigint>();
  private readonly revoking = new Set<bigint>();
  private leading = false;

  constructor(options: LeaseExpiryOptions) {
    this.options = options;
  }

  get primary(): boolean {
    return this.leading;
  }

  /**
   * This member leads and has applied everything of earlier terms: every lease starts anew, with what the last
   * checkpoint left of it or else with its full TTL, and one election timeout more.
   */
  promote(leases: readonly Lease[]): void {
    this.demote();
    this.leading = true;
    const startMs = this.options.nowMs() + this.options.extendMs;
    const deadlines = leases.map((lease) => ({ lease, atMs: startMs + leftSeconds(lease) * 1000 }));
    for (const { lease, atMs } of spread(deadlines)) {
      this.start(lease, atMs, lease.remainingSeconds > 0 ? 1 : 0);
    }
  }

  /** This member no longer leads: it does not know when leases end, and cannot renew them. */
  demote(): void {
    this.leading = false;
    for (const { waiters } of this.running.values()) {
      for (const { reject } of waiters) reject(new WireError(status.NotPrimaryLessor));
    }
    this.running.clear();
    this.expired.clear();
    this.heap = new TinyQueue<Deadline>([], (a, b) => a.atMs - b.atMs);
  }

  /** Follows what was applied. */
  follow(changes: readonly LeaseChange[]): void {
    if (!this.leading) return;
    for (const change of changes) {
      switch (change.kind) {
        case "granted":
          this.start(change, this.options.nowMs() + change.ttlSeconds * 1000, 0);
          break;
        case "revoked":
          this.forget(change.id);
          break;
        case "checkpointed":
        // Counted when it was proposed.
      }
    }
  }

  /**
   * A renewal has come in, and this member still has to confirm that it leads. The lease does not expire until the
   * returned function is called: a slow server is not its client's fault. Does nothing for a lease that has expired.
   */
  arrive(id: bigint): () => void {
    const lease = this.running.get(id);
    if (lease === undefined || this.isExpired(lease)) return () => undefined;
    lease.arrived += 1;
    return () => {
      lease.arrived -= 1;
    };
  }

  /**
   * Restarts the time of a lease: its full TTL in seconds, 0 once an expired one is gone, undefined if unknown. Rejects
   * with NotPrimaryLessor if this member stops leading meanwhile.
   */
  renew(id: bigint): Promise<number> | number | undefined {
    const lease = this.running.get(id);
    if (lease === undefined || !this.isExpired(lease)) return this.renewRunning(id);
    return new Promise((resolve, reject) => lease.waiters.push({ resolve, reject }));
  }

  /** The same for a lease that has time left; undefined for any other, and for all on a member that does not lead. */
  renewRunning(id: bigint): number | undefined {
    const lease = this.running.get(id);
    if (lease === undefined || this.isExpired(lease)) return undefined;
    lease.deadlineMs = this.options.nowMs() + lease.ttlSeconds * 1000;
    // The end that a new leader gives may lie further away than that of a renewal.
    if (lease.deadlineMs < lease.queuedMs) this.queue(id, lease, lease.deadlineMs);
    return lease.ttlSeconds;
  }

  remainingSeconds(id: bigint): number | undefined {
    const lease = this.running.get(id);
    if (lease === undefined) return undefined;
    return Math.max(0, Math.floor((lease.deadlineMs - this.options.nowMs()) / 1000));
  }

  ordered(): readonly bigint[] {
    // Sorts positions by a typed array: several times faster than sorting the entries, and this blocks the event loop.
    const ids = [...this.running.keys()];
    const deadlines = new Float64Array([...this.running.values()].map(({ deadlineMs }) => deadlineMs));
    const positions = ids.map((_, at) => at).toSorted((a, b) => (deadlines[a] ?? 0) - (deadlines[b] ?? 0));
    return positions.map((at) => ids[at] ?? 0n);
  }

  /** Leases that have more than so much time left, with that time rounded up; each is counted as checkpointed. */
  checkpoint(moreThanSeconds: number): readonly { readonly id: bigint; readonly remainingSeconds: number }[] {
    const nowMs = this.options.nowMs();
    const long = [...this.running.entries()].filter(([, lease]) => lease.deadlineMs - nowMs > moreThanSeconds * 1000);
    return long.map(([id, lease]) => {
      lease.checkpoints += 1;
      return { id, remainingSeconds: Math.ceil((lease.deadlineMs - nowMs) / 1000) };
    });
  }

  /** Checkpoints of the lease that hold; a renewal must take them back, or the next leader would shorten the lease. */
  standingCheckpoints(id: bigint): number | undefined {
    const lease = this.running.get(id);
    return lease === undefined || lease.takenBack >= lease.checkpoints ? undefined : lease.checkpoints;
  }

  /** An entry that takes back the first `checkpoints` of the lease is applied. */
  tookBack(id: bigint, checkpoints: number): void {
    const lease = this.running.get(id);
    if (lease !== undefined) lease.takenBack = Math.max(lease.takenBack, checkpoints);
  }

  /** Finds what has expired, within the limit, and revokes it; called twice a second. */
  scan(): void {
    if (!this.leading) return;
    const nowMs = this.options.nowMs();
    for (let expired = 0; expired < expiredPerScanMax; ) {
      const next = this.heap.peek();
      if (next === undefined || next.atMs > nowMs) break;
      this.heap.pop();
      const lease = this.running.get(next.id);
      if (lease?.queuedMs !== next.atMs) continue;
      if (this.isExpired(lease)) {
        this.expired.add(next.id);
        expired += 1;
        continue;
      }
      // Renewed since, or about to be: looked at again, whatever that comes to.
      this.queue(next.id, lease, Math.max(lease.deadlineMs, nowMs + 1));
    }
    this.revokeExpired();
  }

  private revokeExpired(): void {
    for (const id of this.expired) {
      if (this.revoking.size >= revocationsInFlightMax) return;
      if (!this.revoking.has(id)) this.revoke(id);
    }
  }

  private revoke(id: bigint): void {
    this.revoking.add(id);
    const settled = (): void => {
      this.revoking.delete(id);
    };
    // A lease that is still here after a failure stays in the expired set: the next scan takes it up again.
    this.options.revoke(id).then(() => {
      settled();
      this.revokeExpired();
    }, settled);
  }

  private isExpired(lease: Running): boolean {
    return lease.arrived === 0 && lease.deadlineMs <= this.options.nowMs();
  }

  private start({ id, ttlSeconds }: Pick<Lease, "id" | "ttlSeconds">, deadlineMs: number, checkpoints: number): void {
    const lease = { ttlSeconds, deadlineMs, queuedMs: deadlineMs, checkpoints, takenBack: 0, arrived: 0, waiters: [] };
    this.running.set(id, lease);
    this.queue(id, lease, deadlineMs);
  }

  private queue(id: bigint, lease: Running, atMs: number): void {
    lease.queuedMs = atMs;
    this.heap.push({ id, atMs });
  }

  private forget(id: bigint): void {
    const lease = this.running.get(id);
    this.running.delete(id);
    this.expired.delete(id);
    for (const { resolve } of lease?.waiters ?? []) resolve(0);
  }
}

function leftSeconds({ ttlSeconds, remainingSeconds }: Lease): number {
  return remainingSeconds > 0 ? remainingSeconds : ttlSeconds;
}

/** Moves ends later, never earlier, so that no second holds more than can be revoked in it. */
function spread<T extends { readonly atMs: number }>(deadlines: readonly T[]): readonly T[] {
  if (deadlines.length < spreadLeasesMin) return deadlines;
  const ordered: T[] = [];
  for (const deadline of deadlines.toSorted((a, b) => a.atMs - b.atMs)) {
    const secondBefore = ordered[ordered.length - endsPerSecondMax];
    const atMs = Math.max(deadline.atMs, secondBefore === undefined ? 0 : secondBefore.atMs + 1000);
    ordered.push({ ...deadline, atMs });
  }
  return ordered;
}
