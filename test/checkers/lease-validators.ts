/**
 * Checks the lease guarantees: no lease expires early, every lease eventually expires, and renewing an ended lease fails. Times are in ms
 * on the observer's clock.
 */

export interface LeaseFinding {
  readonly problem: "early" | "late" | "undead" | "ttl";
  readonly detail: string;
}

export interface LeaseTolerance {
  /** Maximum rate of a member's clock relative to the observer's: 1.05 for 5% faster. */
  readonly rateMax: number;
  /** Maximum time that a healthy cluster may take to revoke an expired lease. */
  readonly lateMs: number;
}

interface LeaseRecord {
  readonly ttlMs: number;
  /** Request time of the last successful renewal. The lease must not expire before this time plus its TTL. */
  renewedMs: number;
  endedMs: number | undefined;
}

/** Tracks all leases of a run. */
export class LeaseValidator {
  readonly findings: LeaseFinding[] = [];
  private readonly tolerance: LeaseTolerance;
  private readonly leases = new Map<bigint, LeaseRecord>();

  constructor(tolerance: LeaseTolerance) {
    this.tolerance = tolerance;
  }

  /** Records that some member applied the grant. */
  granted(id: bigint, ttlSeconds: number, nowMs: number): void {
    this.leases.set(id, { ttlMs: ttlSeconds * 1000, renewedMs: nowMs, endedMs: undefined });
  }

  /** Records the response to a renewal that was requested at `requestedMs`. */
  renewed(id: bigint, ttlSeconds: number, requestedMs: number): void {
    const lease = this.leases.get(id);
    if (ttlSeconds === 0 || lease === undefined) return;
    if (ttlSeconds * 1000 !== lease.ttlMs)
      this.report("ttl", `lease ${id} was renewed for ${ttlSeconds} s, not ${lease.ttlMs} ms`);
    if (lease.endedMs !== undefined && lease.endedMs < requestedMs) {
      this.report(
        "undead",
        `lease ${id} ended at ${lease.endedMs}, but a renewal requested at ${requestedMs} succeeded`,
      );
    }
    lease.renewedMs = Math.max(lease.renewedMs, requestedMs);
  }

  /** Records the first time that a revocation is applied, whether by expiry or at a client's request. */
  revoked(id: bigint, why: "expired" | "asked", nowMs: number): void {
    const lease = this.leases.get(id);
    if (lease === undefined || lease.endedMs !== undefined) return;
    lease.endedMs = nowMs;
    if (why === "asked") return;
    const earliestMs = lease.renewedMs + lease.ttlMs / this.tolerance.rateMax;
    if (nowMs < earliestMs) {
      const earlyBy = (earliestMs - nowMs).toFixed(0);
      this.report("early", `lease ${id} of ${lease.ttlMs} ms ended ${earlyBy} ms early, at ${nowMs.toFixed(0)}`);
    }
  }

  /** Checks that every lease that is due has expired, given that the cluster has been healthy since `sinceMs`. */
  settled(sinceMs: number, nowMs: number): void {
    for (const [id, lease] of this.leases) {
      if (lease.endedMs !== undefined) continue;
      const latestMs =
        Math.max(lease.renewedMs, sinceMs) + lease.ttlMs * this.tolerance.rateMax + this.tolerance.lateMs;
      if (nowMs > latestMs)
        this.report(
          "late",
          `lease ${id} should have expired by ${latestMs.toFixed(0)}, but is alive at ${nowMs.toFixed(0)}`,
        );
    }
  }

  /** Leases that have not ended. */
  get alive(): readonly bigint[] {
    return [...this.leases].filter(([, { endedMs }]) => endedMs === undefined).map(([id]) => id);
  }

  private report(problem: LeaseFinding["problem"], detail: string): void {
    this.findings.push({ problem, detail });
  }
}
