/**
 * Handles lease renewal and time-to-live requests, and generates lease ids. The leader confirms its leadership and then serves the requests
 * from the expiry heap, which holds the lease deadlines (see lease-expiry.ts). Other members forward the requests to the leader.
 */
import { movedStatus, status, WireError } from "../../../../proto/status.js";
import type { Clock } from "../../../runtime/clock.js";
import type { Logger } from "../../../runtime/logger.js";
import type { RaftCore } from "../../raft/core.js";
import type { Caller } from "../../state/auth/auth-types.js";
import type { CommandBody, LeaseChange, StateReader } from "../../state/types.js";
import type { AppliedWait } from "../applied-wait.js";
import type { LeaderCalls } from "../leadership/leader-calls.js";
import type { LeadershipWaits } from "../leadership/leadership-waits.js";
import type { ReadStage } from "../linearizable-reads.js";
import type { ReplicaLimits, ReplicaObserver } from "../options.js";
import type { LeaseClock, LeaseTime, WaitOptions } from "../types.js";
import { getRemainingSeconds, LeaseExpiry } from "./lease-expiry.js";
import { PendingLeaseCommands } from "./pending-lease-commands.js";

export interface ReplicaLeasesOptions {
  readonly memberId: bigint;
  readonly core: Pick<
    RaftCore,
    "role" | "term" | "membership" | "appliedIndex" | "commitIndex" | "lastIndex" | "entries"
  >;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: Pick<ReplicaLimits, "heartbeatMs" | "electionMs">;
  readonly state: StateReader;
  /** Whether the remaining time of long leases is periodically written to the log (checkpointed). */
  readonly checkpoint: boolean;
  readonly calls: LeaderCalls;
  readonly leadership: Pick<LeadershipWaits, "during">;
  /** Proposes only while this member is the leader, and only in its current term. */
  readonly proposeAsLeader: (body: CommandBody) => Promise<unknown>;
  readonly linearizableRead: (until?: ReadStage) => Promise<void>;
  readonly appliedWait: Pick<AppliedWait, "reached">;
  readonly observer?: Pick<ReplicaObserver, "leaseExpired"> | undefined;
}

const idCounterBits = 8n;
const idTimeBits = 40n;
const idMemberShift = idCounterBits + idTimeBits;
/**
 * If more than this many heartbeat intervals pass between two ticks, the process has stalled. After a stall, the leader confirms its
 * leadership before it revokes any lease.
 */
const stallHeartbeats = 3;
/** As in etcd, leases with more than 5 minutes left are checkpointed every 5 minutes, with at most 1000 leases per log entry. */
const checkpointIntervalMs = 5 * 60_000;
const checkpointAboveSeconds = 300;
const checkpointLeasesMax = 1000;

export class ReplicaLeases implements LeaseClock {
  readonly ttlSecondsMin: number;
  private readonly options: ReplicaLeasesOptions;
  private readonly active: ActiveClock;
  private readonly expiry: LeaseExpiry;
  private pendingOfTerm: PendingLeaseCommands | undefined;
  /** For how many ticks this member has been the leader, but not the primary. */
  private unpromotedTicks = 0;
  /** The leases for which {@link settle} is running, oldest first. */
  private readonly settling = new Map<bigint, { readonly sinceMs: number; readonly done: Promise<void> }>();
  /** The time and the counter of the last id. */
  private idSuffix = 0n;
  private lastTickMs: number;
  private lastCheckpointMs = 0;
  /** The applied index at the last tick, and for how many ticks committed entries have waited behind it. */
  private applying = { index: 0, ticks: 0 };
  private leadershipCheck: "none" | "stalled" | "asking" = "none";

  constructor(options: ReplicaLeasesOptions) {
    this.options = options;
    const { heartbeatMs, electionMs } = options.limits;
    const electionTicks = Math.floor(electionMs / heartbeatMs);
    this.ttlSecondsMin = minimumTtlSeconds(electionTicks, heartbeatMs);
    this.active = new ActiveClock(options.clock, { tickMs: heartbeatMs });
    this.lastTickMs = options.clock.monotonicMs();
    this.expiry = new LeaseExpiry({
      revoke: (id) => this.revokeExpired(id),
      nowMs: () => this.active.nowMs(),
      extendMs: electionMs,
    });
  }

  /** Whether this member is the leader and has applied the first entry of its term. */
  get primary(): boolean {
    return this.expiry.primary;
  }

  renew(id: bigint, options: WaitOptions): Promise<number> {
    return this.options.calls.run(
      {
        here: () => this.renewAsLeader(id),
        request: { kind: { $case: "leaseRenew", value: { id } } },
        read: (response) => (response.$case === "leaseRenew" ? Number(response.value.ttlSeconds) : undefined),
      },
      options,
    );
  }

  renewAtOnce(id: bigint): number | undefined {
    return this.isSoleVoter && this.expiry.primary && this.isSettled(id) ? this.expiry.renew(id) : undefined;
  }

  async timeToLive(id: bigint, options: WaitOptions): Promise<LeaseTime | undefined> {
    const time = await this.options.calls.run(
      {
        here: () => this.timeToLiveAsLeader(id),
        request: { kind: { $case: "leaseTime", value: { id } } },
        read: (response) => {
          if (response.$case !== "leaseTime") return undefined;
          const { remainingSeconds, grantedSeconds } = response.value;
          return { remainingSeconds: Number(remainingSeconds), grantedSeconds: Number(grantedSeconds) };
        },
      },
      options,
    );
    return time.remainingSeconds < 0 ? undefined : time;
  }

  /**
   * Renews a lease on the leader. Resolves to the TTL in seconds, or to 0 if the lease does not exist. Rejects with NotPrimaryLessor on a
   * non-leader. Waits only briefly for entries to be applied, because a client gives its lease up after one TTL without a response.
   */
  async renewAsLeader(id: bigint): Promise<number> {
    if (this.awaitsPromotion && this.unpromotedTicks > 1) return this.renewBeforePromotion(id);
    const release = this.expiry.beginRenewal(id);
    try {
      await this.whilePrimary(() => this.options.linearizableRead("confirmed"));
      if (!this.isSettled(id)) await this.whilePrimary(() => this.waitBriefly(id));
      if (!this.expiry.primary) throw new WireError(status.NotPrimaryLessor);
      // The follower that has forwarded the renewal may not have applied the move yet.
      const moved = this.options.state.moved();
      if (moved !== undefined) throw new WireError(movedStatus(moved.destination));
      return this.ttlAsCommitted(id, this.expiry.isOverdue(id) ? 0 : this.expiry.renew(id));
    } finally {
      release();
    }
  }

  /**
   * Returns a lease's remaining time on the leader. `remainingSeconds` is -1 if the lease does not exist. Rejects with NotPrimaryLessor on
   * a non-leader.
   */
  async timeToLiveAsLeader(id: bigint): Promise<LeaseTime> {
    await this.confirmPrimary();
    const remainingSeconds = this.expiry.remainingSeconds(id);
    const lease = this.options.state.lease(id);
    if (remainingSeconds === undefined || lease === undefined) return { remainingSeconds: -1, grantedSeconds: 0 };
    return { remainingSeconds, grantedSeconds: lease.ttlSeconds };
  }

  ordered(): readonly bigint[] {
    return this.expiry.ordered();
  }

  /**
   * Returns a positive 63-bit lease id. As in etcd, the id consists of the low 16 bits of the member id, the low 40 bits of the time in ms,
   * and an 8-bit counter. The counter carries into the time, because the ids of grants in flight are not in the state yet.
   */
  nextId(): bigint {
    const next = this.idSuffix + 1n;
    const current = (BigInt(this.options.clock.wallMs()) << idCounterBits) | (next & ((1n << idCounterBits) - 1n));
    this.idSuffix = current > next ? current : next;
    const member = (this.options.memberId & 0xffffn) << idMemberShift;
    const id = (member | (this.idSuffix & ((1n << idMemberShift) - 1n))) & ((1n << 63n) - 1n);
    return id === 0n || this.options.state.lease(id) !== undefined ? this.nextId() : id;
  }

  follow(changes: readonly LeaseChange[]): void {
    this.expiry.follow(changes);
  }

  promote(): void {
    this.leadershipCheck = "none";
    this.lastCheckpointMs = this.active.nowMs();
    this.expiry.promote(this.options.state.leases());
  }

  /** Rejects all blocked renewals and stops expiring leases. */
  demote(): void {
    this.expiry.demote();
  }

  /**
   * Moves the lease clock forward, for `litecd/testing`. The leases in `keptAlive` keep their remaining time. Returns the leases that have
   * expired, in order of expiry.
   */
  skipTime(ms: number, keptAlive: Iterable<bigint>): readonly bigint[] {
    this.active.skip(ms);
    this.expiry.postpone(keptAlive, ms);
    return this.expiry.overdue();
  }

  /** See {@link LeaseExpiry.expireNow}. */
  expireNow(id: bigint): Promise<void> {
    return this.expiry.expireNow(id);
  }

  /** Called on every Raft tick. */
  tick(): void {
    const { appliedIndex: index, commitIndex } = this.options.core;
    this.unpromotedTicks = this.awaitsPromotion ? this.unpromotedTicks + 1 : 0;
    const isWaiting = commitIndex > index && index === this.applying.index;
    this.applying = { index, ticks: isWaiting ? this.applying.ticks + 1 : 0 };
    // Logins wait for the apply, so a client may be unable to renew. That time must not count against a lease.
    this.active.tick(this.applying.ticks > stallHeartbeats);
    const nowMs = this.options.clock.monotonicMs();
    if (nowMs - this.lastTickMs > stallHeartbeats * this.options.limits.heartbeatMs && this.leadershipCheck === "none")
      this.leadershipCheck = "stalled";
    this.lastTickMs = nowMs;
  }

  /**
   * Revokes expired leases and proposes checkpoints. Called twice a second. After a stall, first confirms leadership, because another
   * member may have become the leader.
   */
  scan(): void {
    if (!this.expiry.primary) return;
    switch (this.leadershipCheck) {
      case "none":
        this.expiry.scan();
        this.checkpoint();
        return;
      case "stalled":
        this.leadershipCheck = "asking";
        this.options.linearizableRead().then(
          () => {
            this.leadershipCheck = "none";
          },
          () => {
            this.leadershipCheck = "stalled";
          },
        );
        return;
      case "asking":
    }
  }

  private get awaitsPromotion(): boolean {
    return this.options.core.role === "leader" && !this.expiry.primary;
  }

  /** Valid only on the leader. */
  private get pending(): PendingLeaseCommands {
    const { core } = this.options;
    if (this.pendingOfTerm?.term !== core.term) this.pendingOfTerm = new PendingLeaseCommands(core);
    return this.pendingOfTerm;
  }

  /**
   * Renews a lease while this leader is still applying the entries of earlier terms. No deadline is running, so there is nothing to
   * record. Returns the time that the lease will get when this or any later leader is promoted.
   */
  private async renewBeforePromotion(id: bigint): Promise<number> {
    const { core, state, linearizableRead } = this.options;
    const { term } = core;
    // A confirmed read also shows that all entries of earlier terms are committed.
    await this.whileLeader(linearizableRead("confirmed"));
    if (!this.awaitsPromotion || core.term !== term) throw new WireError(status.NotPrimaryLessor);
    const lease = state.lease(id);
    return Math.min(this.ttlAsCommitted(id, lease && getRemainingSeconds(lease)), this.pending.checkpointSeconds(id));
  }

  /** Whether a renewal of the lease depends on no log entry. */
  private isSettled(id: bigint): boolean {
    const { expiry, pending } = this;
    return pending.find(id).length === 0 && !expiry.isOverdue(id) && expiry.activeCheckpoints(id) === undefined;
  }

  /**
   * Waits for the lease's pending commands. Then revokes the lease if it has expired. Otherwise clears its checkpoints, from which the next
   * leader would restore a shorter time.
   */
  private async settle(id: bigint): Promise<void> {
    if (this.pending.find(id).length > 0) await this.confirmPrimary();
    if (this.expiry.isOverdue(id)) return this.expiry.expireNow(id);
    for (let checkpoints = this.expiry.activeCheckpoints(id); checkpoints !== undefined; ) {
      await this.whileLeader(this.options.proposeAsLeader(this.checkpointCommand([{ id, remainingSeconds: 0n }])));
      this.expiry.checkpointsCleared(id, checkpoints);
      checkpoints = this.expiry.activeCheckpoints(id);
    }
  }

  /**
   * Starts {@link settle}, and stops waiting for it if the log is slow. A stream's renewals are served in order, and behind a proxy they
   * come from many clients. The timeout counts from the oldest unfinished wait, so that the delays of one stream do not add up.
   */
  private async waitBriefly(id: bigint): Promise<void> {
    const { clock, limits, logger } = this.options;
    const nowMs = clock.monotonicMs();
    let own = this.settling.get(id);
    if (own === undefined) {
      // After a failure, the lease stays unsettled and the next renewal tries again.
      const done = this.settle(id)
        .catch((error: unknown) => {
          if (this.expiry.primary || !(error instanceof WireError))
            logger.warn("failed to update a lease for its renewal", { "lease-id": id, error });
        })
        .finally(() => this.settling.delete(id));
      own = { sinceMs: nowMs, done };
      this.settling.set(id, own);
    }
    const [oldest = own] = this.settling.values();
    const leftMs = oldest.sinceMs + stallHeartbeats * limits.heartbeatMs - nowMs;
    if (leftMs <= 0) return;
    await new Promise<void>((resolve) => {
      const cancel = clock.after(leftMs, resolve);
      void own.done.then(resolve).then(cancel);
    });
  }

  /**
   * Returns a lease's TTL as if the committed commands were applied. No client can have seen the effect of any other command.
   * `appliedSeconds` is undefined for an unknown lease. It is 0 for an expired lease, even before its revocation commits: a client may
   * always give a lease up early.
   */
  private ttlAsCommitted(id: bigint, appliedSeconds: number | undefined): number {
    const { core, state } = this.options;
    let ttlSeconds = appliedSeconds;
    for (const { body, caller, index } of this.pending.find(id)) {
      // A sole voter applies entries before the Raft core marks them as committed.
      if (index > Math.max(core.commitIndex, state.appliedIndex())) break;
      if (body.$case === "leaseGrant") ttlSeconds ??= Number(body.value.ttlSeconds);
      else if (mayRevoke(state, caller, id)) ttlSeconds = undefined;
    }
    return ttlSeconds ?? 0;
  }

  /** A sole voter needs no quorum to confirm its leadership. */
  private get isSoleVoter(): boolean {
    const { voters } = this.options.core.membership;
    return voters.length === 1 && voters[0] === this.options.memberId;
  }

  /**
   * Resolves when a quorum has confirmed this member's leadership and the expiry heap reflects every change that a client may have seen.
   * Waits for the state's applied index as well as the read index. The read index can be lower, because a sole voter applies entries before
   * the Raft core marks them as committed.
   */
  async confirmPrimary(): Promise<void> {
    const { state, appliedWait, linearizableRead } = this.options;
    await this.whilePrimary(() => Promise.all([linearizableRead(), appliedWait.reached(state.appliedIndex())]));
  }

  /** Rejects with NotPrimaryLessor unless this member is the primary, in one term, from before `work` until after it. */
  private async whilePrimary(work: () => Promise<unknown>): Promise<void> {
    const { core } = this.options;
    const { term } = core;
    if (!this.expiry.primary) throw new WireError(status.NotPrimaryLessor);
    await this.whileLeader(work());
    if (!this.expiry.primary || core.term !== term) throw new WireError(status.NotPrimaryLessor);
  }

  /** Ends a wait when this member loses leadership, so that a pending renewal moves to the next leader before the lease expires there. */
  private whileLeader<T>(work: Promise<T>): Promise<T> {
    return this.options.leadership.during(work, status.NotPrimaryLessor);
  }

  private checkpoint(): void {
    if (!this.options.checkpoint || this.active.nowMs() - this.lastCheckpointMs < checkpointIntervalMs) return;
    this.lastCheckpointMs = this.active.nowMs();
    const leases = this.expiry
      .checkpoint(checkpointAboveSeconds)
      .map(({ id, remainingSeconds }) => ({ id, remainingSeconds: BigInt(remainingSeconds) }));
    for (let from = 0; from < leases.length; from += checkpointLeasesMax) {
      const part = this.checkpointCommand(leases.slice(from, from + checkpointLeasesMax));
      this.options.proposeAsLeader(part).catch((error: unknown) => {
        this.options.logger.warn("failed to checkpoint leases", { error });
      });
    }
  }

  private checkpointCommand(leases: { id: bigint; remainingSeconds: bigint }[]): CommandBody {
    return { $case: "leaseCheckpoint", value: { leases, onlyInTerm: BigInt(this.options.core.term) } };
  }

  private async revokeExpired(id: bigint): Promise<void> {
    const onlyInTerm = BigInt(this.options.core.term);
    try {
      await this.whileLeader(this.options.proposeAsLeader({ $case: "leaseRevoke", value: { id, onlyInTerm } }));
      this.options.observer?.leaseExpired();
    } catch (error) {
      this.options.logger.warn("failed to revoke an expired lease", { "lease-id": id, error });
      throw error;
    }
  }
}

function mayRevoke(state: StateReader, caller: Caller, id: bigint): boolean {
  try {
    state.assertLeaseAllowed({ caller, accessType: "write" }, id);
    return true;
  } catch (error) {
    if (error instanceof WireError) return false;
    throw error;
  }
}

/**
 * A clock that excludes the time for which this process was suspended. It follows the monotonic clock, but advances by at most two tick
 * intervals between two ticks. A long pause therefore does not expire all leases at once.
 */
export class ActiveClock {
  private readonly clock: Pick<Clock, "monotonicMs">;
  private readonly stepMsMax: number;
  private activeMs = 0;
  private isPaused = false;
  private lastTickMs: number;

  constructor(clock: Pick<Clock, "monotonicMs">, options: { readonly tickMs: number }) {
    this.clock = clock;
    this.stepMsMax = 2 * options.tickMs;
    this.lastTickMs = clock.monotonicMs();
  }

  /** Must be called on every tick. With `isPaused`, the clock stands still until the next tick. */
  tick(isPaused = false): void {
    this.activeMs = this.nowMs();
    this.isPaused = isPaused;
    this.lastTickMs = this.clock.monotonicMs();
  }

  skip(ms: number): void {
    this.activeMs += ms;
  }

  /** Returns the milliseconds since construction, excluding time for which the process was suspended. */
  nowMs(): number {
    if (this.isPaused) return this.activeMs;
    return this.activeMs + Math.min(this.clock.monotonicMs() - this.lastTickMs, this.stepMsMax);
  }
}

/** Returns the shortest TTL that a lease gets: one and a half election timeouts, rounded up. */
export function minimumTtlSeconds(electionTicks: number, heartbeatMs: number): number {
  return Math.ceil((Math.floor((3 * electionTicks) / 2) * heartbeatMs) / 1000);
}
