/**
 * Lease expiry on the leader. Deadlines are stored in a heap and use a clock that stops while the process is suspended. The leader revokes
 * an expired lease by proposing a command. Followers never expire leases.
 *
 * A checkpoint is a log entry that records the remaining time of a lease, so that a new leader does not restart the full TTL.
 */
import TinyQueue from "tinyqueue";
import { status, WireError } from "../../../../proto/status.js";
import type { Lease, LeaseChange } from "../../state/types.js";

/** Maximum leases expired per scan, and maximum revocations in flight, as in etcd. */
const expiredPerScanMax = 500;
const revocationsInFlightMax = 16;
/**
 * As in etcd, a new leader with at least `spreadLeasesMin` leases postpones their deadlines, so that at most `expiriesPerSecondMax` leases
 * expire per second.
 */
const spreadLeasesMin = 1000;
const expiriesPerSecondMax = 750;

interface Deadline {
  readonly id: bigint;
  readonly atMs: number;
}

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: WireError) => void;
}

interface TrackedLease {
  readonly ttlSeconds: number;
  deadlineMs: number;
  /** The time at which the heap schedules this lease's next expiry check. Never later than `deadlineMs`. */
  queuedMs: number;
  /**
   * `checkpoints` counts the checkpoints proposed for this lease. A checkpoint inherited from an earlier leader counts as one.
   * `clearedCheckpoints` counts how many of those checkpoints were cleared by renewals.
   */
  checkpoints: number;
  clearedCheckpoints: number;
  /** The shortest remaining time in a checkpoint that is not cleared, or the TTL. Every later leader grants at least this much. */
  guaranteedSeconds: number;
  /** Number of renewals that arrived before the deadline and are waiting for a quorum to confirm this member's leadership. */
  pendingRenewals: number;
  /** Callers that are waiting for the expired lease to be revoked. */
  readonly waiters: Waiter[];
}

export interface LeaseExpiryOptions {
  /** Proposes a revocation that is valid only in the current term. Settles when it is applied or has failed. */
  readonly revoke: (id: bigint) => Promise<void>;
  /** The clock for deadlines. */
  readonly nowMs: () => number;
  /** Time added to every lease after a leader change, in ms. */
  readonly extendMs: number;
}

export class LeaseExpiry {
  private readonly options: LeaseExpiryOptions;
  private readonly running = new Map<bigint, TrackedLease>();
  private heap = new TinyQueue<Deadline>([], (a, b) => a.atMs - b.atMs);
  /** Leases that have expired but are not revoked yet. They cannot be renewed. */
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
   * Called once this member is the leader and has applied all entries of earlier terms. Gives every lease a new deadline: its checkpointed
   * remaining time, or its full TTL if it has no checkpoint. One election timeout is added in both cases.
   */
  promote(leases: readonly Lease[]): void {
    this.demote();
    this.leading = true;
    const startMs = this.options.nowMs() + this.options.extendMs;
    const deadlines = leases.map((lease) => ({ lease, atMs: startMs + getRemainingSeconds(lease) * 1000 }));
    for (const { lease, atMs } of spreadDeadlines(deadlines)) {
      this.start(lease, atMs, lease.remainingSeconds);
    }
  }

  /** Called when this member loses leadership. Discards all deadlines and rejects waiting renewals. */
  demote(): void {
    this.leading = false;
    for (const { waiters } of this.running.values()) {
      for (const { reject } of waiters) reject(new WireError(status.NotPrimaryLessor));
    }
    this.running.clear();
    this.expired.clear();
    this.heap = new TinyQueue<Deadline>([], (a, b) => a.atMs - b.atMs);
  }

  /** Starts tracking granted leases and stops tracking revoked leases, once those changes are applied. */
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
        // The checkpoint was already counted when it was proposed.
      }
    }
  }

  /**
   * Registers a renewal that is waiting for a quorum to confirm this member's leadership. The lease does not expire until the returned
   * function is called, so that a client does not lose its lease because the server is slow. Does nothing if the lease has already expired.
   *
   * The returned function restarts the TTL even if the renewal failed, so that the client has time to try again.
   */
  beginRenewal(id: bigint): () => void {
    const lease = this.running.get(id);
    if (lease === undefined || this.isExpired(lease)) return () => undefined;
    lease.pendingRenewals += 1;
    return () => {
      lease.pendingRenewals -= 1;
      lease.deadlineMs = Math.max(lease.deadlineMs, this.options.nowMs() + lease.ttlSeconds * 1000);
    };
  }

  /** Whether the lease has expired and is not revoked yet. */
  isOverdue(id: bigint): boolean {
    const lease = this.running.get(id);
    return lease !== undefined && this.isExpired(lease);
  }

  /**
   * Renews a lease that has not expired. Returns its TTL, or less while a checkpoint could shorten the lease after a leader change. Returns
   * undefined for any other lease, and always on a non-leader.
   */
  renew(id: bigint): number | undefined {
    const lease = this.running.get(id);
    if (lease === undefined || this.isExpired(lease)) return undefined;
    lease.deadlineMs = this.options.nowMs() + lease.ttlSeconds * 1000;
    // A renewal can move the deadline earlier, because it drops the extra time that a new leader adds to every lease. The lease then needs
    // an earlier heap entry.
    if (lease.deadlineMs < lease.queuedMs) this.queue(id, lease, lease.deadlineMs);
    return lease.guaranteedSeconds;
  }

  remainingSeconds(id: bigint): number | undefined {
    const lease = this.running.get(id);
    if (lease === undefined) return undefined;
    return Math.max(0, Math.floor((lease.deadlineMs - this.options.nowMs()) / 1000));
  }

  ordered(): readonly bigint[] {
    // Sort array indexes instead of the leases, and read the deadlines from a typed array. This is several times faster, which matters
    // because the sort blocks the event loop.
    const ids = [...this.running.keys()];
    const deadlines = new Float64Array([...this.running.values()].map(({ deadlineMs }) => deadlineMs));
    const positions = ids.map((_, at) => at).toSorted((a, b) => (deadlines[a] ?? 0) - (deadlines[b] ?? 0));
    return positions.map((at) => ids[at] ?? 0n);
  }

  /**
   * Returns the leases that have more than `moreThanSeconds` left, with their remaining time rounded up. Increments the checkpoint count of
   * each returned lease.
   */
  checkpoint(moreThanSeconds: number): readonly { readonly id: bigint; readonly remainingSeconds: number }[] {
    const nowMs = this.options.nowMs();
    const longLeases = [...this.running.entries()].filter(
      ([, lease]) => lease.deadlineMs - nowMs > moreThanSeconds * 1000,
    );
    return longLeases.map(([id, lease]) => {
      lease.checkpoints += 1;
      const remainingSeconds = Math.ceil((lease.deadlineMs - nowMs) / 1000);
      lease.guaranteedSeconds = Math.min(lease.guaranteedSeconds, remainingSeconds);
      return { id, remainingSeconds };
    });
  }

  /**
   * Returns the lease's checkpoint count if a checkpoint is in effect, otherwise undefined. A renewal must clear the checkpoint, or the
   * next leader would shorten the lease.
   */
  activeCheckpoints(id: bigint): number | undefined {
    const lease = this.running.get(id);
    return lease === undefined || lease.clearedCheckpoints >= lease.checkpoints ? undefined : lease.checkpoints;
  }

  /** Records that the first `checkpoints` checkpoints of the lease are cleared. Called once the entry that clears them is applied. */
  checkpointsCleared(id: bigint, checkpoints: number): void {
    const lease = this.running.get(id);
    if (lease === undefined) return;
    lease.clearedCheckpoints = Math.max(lease.clearedCheckpoints, checkpoints);
    if (lease.clearedCheckpoints >= lease.checkpoints) lease.guaranteedSeconds = lease.ttlSeconds;
  }

  /** Finds up to `expiredPerScanMax` expired leases and revokes them. Called twice a second. */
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
      // The lease was renewed, or a renewal is pending. Check it again later.
      this.queue(next.id, lease, Math.max(lease.deadlineMs, nowMs + 1));
    }
    this.revokeExpired();
  }

  /** Moves the deadlines of these leases `ms` later. */
  postpone(ids: Iterable<bigint>, ms: number): void {
    for (const id of ids) {
      const lease = this.running.get(id);
      if (lease !== undefined) lease.deadlineMs += ms;
    }
  }

  /** Returns the leases that have expired and are not revoked yet, in order of expiry. */
  overdue(): readonly bigint[] {
    return this.ordered().filter((id) => this.isOverdue(id));
  }

  /**
   * Expires a lease without waiting for its deadline or a scan, and resolves when it is revoked. Rejects with NotPrimaryLessor if this
   * member is not the leader, or loses leadership first.
   */
  async expireNow(id: bigint): Promise<void> {
    if (!this.leading) throw new WireError(status.NotPrimaryLessor);
    const lease = this.running.get(id);
    if (lease === undefined) return;
    lease.deadlineMs = Math.min(lease.deadlineMs, this.options.nowMs());
    this.expired.add(id);
    this.revokeExpired();
    await new Promise<void>((resolve, reject) => lease.waiters.push({ resolve, reject }));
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
    // If the revocation fails, the lease stays in `expired` and the next scan retries it.
    this.options.revoke(id).then(() => {
      settled();
      this.revokeExpired();
    }, settled);
  }

  private isExpired(lease: TrackedLease): boolean {
    return lease.pendingRenewals === 0 && lease.deadlineMs <= this.options.nowMs();
  }

  private start(
    { id, ttlSeconds }: Pick<Lease, "id" | "ttlSeconds">,
    deadlineMs: number,
    checkpointSeconds: number,
  ): void {
    const lease = {
      ttlSeconds,
      deadlineMs,
      queuedMs: deadlineMs,
      checkpoints: checkpointSeconds > 0 ? 1 : 0,
      guaranteedSeconds: Math.min(ttlSeconds, checkpointSeconds || ttlSeconds),
      clearedCheckpoints: 0,
      pendingRenewals: 0,
      waiters: [],
    };
    this.running.set(id, lease);
    this.queue(id, lease, deadlineMs);
  }

  private queue(id: bigint, lease: TrackedLease, atMs: number): void {
    lease.queuedMs = atMs;
    this.heap.push({ id, atMs });
  }

  private forget(id: bigint): void {
    const lease = this.running.get(id);
    this.running.delete(id);
    this.expired.delete(id);
    for (const { resolve } of lease?.waiters ?? []) resolve();
  }
}

/** Returns the time that a new leader gives a lease. */
export function getRemainingSeconds({ ttlSeconds, remainingSeconds }: Lease): number {
  return remainingSeconds > 0 ? remainingSeconds : ttlSeconds;
}

/** Postpones deadlines so that at most `expiriesPerSecondMax` leases expire in any second. No deadline is moved earlier. */
function spreadDeadlines<T extends { readonly atMs: number }>(deadlines: readonly T[]): readonly T[] {
  if (deadlines.length < spreadLeasesMin) return deadlines;
  const ordered: T[] = [];
  for (const deadline of deadlines.toSorted((a, b) => a.atMs - b.atMs)) {
    const secondBefore = ordered[ordered.length - expiriesPerSecondMax];
    const atMs = Math.max(deadline.atMs, secondBefore === undefined ? 0 : secondBefore.atMs + 1000);
    ordered.push({ ...deadline, atMs });
  }
  return ordered;
}
