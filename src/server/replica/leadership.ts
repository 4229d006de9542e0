/**
 * Leadership handling outside the Raft core:
 * - Leadership transfers: on request, before shutdown, and when the leader's disk or state machine stalls.
 * - Warnings about late heartbeats.
 * - Fast failover when the leader's process is down.
 */
import { status, WireError } from "../../../proto/status.js";
import { orAborted } from "../../base/cancellation.js";
import type { Clock, Random } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { MemberId, RaftEvent } from "../raft/types.js";
import type { StateReader } from "../state/types.js";
import type { ReplicaLimits, ReplicaObserver } from "./options.js";
import type { Peers, WaitOptions } from "./types.js";

export interface LeadershipTransferOptions {
  readonly memberId: MemberId;
  readonly core: RaftCore;
  readonly state: Pick<StateReader, "members">;
  readonly peers: Pick<Peers, "connectedSinceMs">;
  readonly clock: Clock;
  readonly heartbeatMs: number;
  readonly electionMs: number;
  readonly step: (event: RaftEvent) => void;
}

/**
 * Maximum wait for a transfer, as a multiple of the election timeout. The Raft core aborts a transfer after one election timeout, and this
 * member needs extra time to learn who the new leader is.
 */
const waitElections = 2;
/** Poll interval for detecting that the transfer target has exited, as happens when a whole cluster is stopped at once. */
const targetPollMs = 20;

interface WaitLimits {
  readonly endMs: number;
  readonly pollMs?: number;
}

/** Transfers leadership to the voter that an operator chose (MoveLeader), or to the best voter before this member stops. */
export class LeadershipTransfer {
  private readonly options: LeadershipTransferOptions;
  private waiting: (() => void)[] = [];

  constructor(options: LeadershipTransferOptions) {
    this.options = options;
  }

  /**
   * Transfers leadership to `target`, and resolves when this member sees `target` as the leader. Rejects with NotLeader, with
   * BadLeaderTransferee if the target is not a voter or is low on disk space, or with LeaderTransferTimeout after two election timeouts.
   */
  async to(target: MemberId, { signal }: WaitOptions): Promise<void> {
    const { core, state, clock, electionMs } = this.options;
    if (core.role !== "leader") throw new WireError(status.NotLeader);
    const member = state.members().find(({ id }) => id === target);
    if (member === undefined || member.learner) throw new WireError(status.BadLeaderTransferee);
    if (core.leader === target) return;
    if (this.lacksDiskSpace(target)) throw new WireError(status.BadLeaderTransferee);
    this.options.step({ kind: "transfer", to: target });
    const endMs = clock.monotonicMs() + waitElections * electionMs;
    await orAborted(
      this.waitUntil(() => core.leader === target, { endMs }),
      signal,
    );
    if (core.leader !== target) throw new WireError(status.LeaderTransferTimeout);
  }

  /**
   * If this member is the leader, transfers leadership to the best voter. If that voter disconnects, tries the next best. Takes at most one
   * election timeout.
   */
  async transferToBestVoter(): Promise<void> {
    const { core, peers, clock, electionMs } = this.options;
    const endMs = clock.monotonicMs() + electionMs;
    while (core.role === "leader" && clock.monotonicMs() < endMs) {
      const target = this.bestTarget();
      if (target === undefined) return;
      this.options.step({ kind: "transfer", to: target });
      const isDisconnected = (): boolean => peers.connectedSinceMs(target) === undefined;
      await this.waitUntil(() => core.role !== "leader" || isDisconnected(), { endMs, pollMs: targetPollMs });
    }
  }

  /** Wakes all waiters. Called on every role change. */
  roleChanged(): void {
    const { waiting } = this;
    this.waiting = [];
    for (const wake of waiting) wake();
  }

  /** Returns the best transfer target: the longest-connected voter that has all or nearly all of the log and enough disk space. */
  private bestTarget(): MemberId | undefined {
    const { core, memberId, peers } = this.options;
    const candidates = core.membership.voters
      .filter((id) => id !== memberId && core.peer(id)?.state === "replicate" && !this.lacksDiskSpace(id))
      .map((id) => ({ id, sinceMs: peers.connectedSinceMs(id) }))
      .filter((candidate): candidate is { id: bigint; sinceMs: number } => candidate.sinceMs !== undefined);
    return candidates.toSorted((a, b) => a.sinceMs - b.sinceMs).at(0)?.id;
  }

  /**
   * Whether the voter is low on disk space while a quorum has enough. As the leader, that voter would immediately transfer leadership
   * again.
   */
  private lacksDiskSpace(id: MemberId): boolean {
    const { core } = this.options;
    return core.peer(id)?.diskLow === true && core.quorumSpace === "enough";
  }

  /** Resolves when the condition holds or at `endMs`. Checks on every role change and every `pollMs`. */
  private async waitUntil(condition: () => boolean, { endMs, pollMs = Infinity }: WaitLimits): Promise<void> {
    const { clock } = this.options;
    while (!condition() && clock.monotonicMs() < endMs) {
      await this.waitForRoleChange(Math.min(endMs - clock.monotonicMs(), pollMs));
    }
  }

  private waitForRoleChange(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.options.clock.after(delayMs, resolve);
      this.waiting.push(() => {
        cancel();
        resolve();
      });
    });
  }
}

export interface HeartbeatMonitorOptions {
  readonly core: Pick<RaftCore, "role" | "membership">;
  readonly heartbeatMs: number;
  readonly logger: Logger;
  readonly observer: Pick<ReplicaObserver, "heartbeatLate"> | undefined;
}

/** A heartbeat is late after this many heartbeat intervals. */
const intervalsMax = 2;

/** Logs etcd's warning when the leader sends heartbeats late, which can cause an election. */
export class HeartbeatMonitor {
  private readonly options: HeartbeatMonitorOptions;
  /** The time at which heartbeats were last sent. Undefined unless this member is a leader with peers. */
  private sentMs: number | undefined;

  constructor(options: HeartbeatMonitorOptions) {
    this.options = options;
  }

  /** Called on every Raft tick, which is when the leader sends heartbeats. */
  tick(nowMs: number): void {
    const { core, heartbeatMs, logger, observer } = this.options;
    const { voters, learners } = core.membership;
    const sendsHeartbeats = core.role === "leader" && voters.length + learners.length > 1;
    const expectedMs = intervalsMax * heartbeatMs;
    const tookMs = sendsHeartbeats && this.sentMs !== undefined ? nowMs - this.sentMs : 0;
    this.sentMs = sendsHeartbeats ? nowMs : undefined;
    if (tookMs <= expectedMs) return;
    observer?.heartbeatLate();
    logger.warn("leader failed to send out heartbeat on time; took too long, leader is overloaded", {
      "heartbeat-interval": `${heartbeatMs}ms`,
      "expected-duration": `${expectedMs}ms`,
      "exceeded-duration": `${Math.round(tookMs - expectedMs)}ms`,
    });
  }
}

/** Maximum delay before the first attempt to campaign. */
const firstWithinMs = 50;
/**
 * The delay between attempts is `nextAfterMs` plus jitter. It is long enough for the replies to the previous attempt to arrive. The jitter
 * keeps two members from campaigning at the same time again.
 */
const nextAfterMs = 50;
const nextJitterMs = 100;

export interface PeerDownOptions {
  readonly core: Pick<RaftCore, "leader" | "role" | "term">;
  readonly clock: Clock;
  readonly random: Random;
  readonly electionMs: number;
  readonly step: (event: RaftEvent) => void;
}

/**
 * Starts an election without waiting for the election timeout when the leader's host refuses connections, which indicates that the leader's
 * process is down. This is safe because PreVote still needs a majority and reads do not rely on a leader lease.
 */
export class PeerDown {
  private readonly options: PeerDownOptions;
  /** The time at which attempts stop and the core's own election timeout takes over. */
  private untilMs = 0;
  private cancel: (() => void) | undefined;
  /** The term at the last attempt. */
  private lastTerm = 0;

  constructor(options: PeerDownOptions) {
    this.options = options;
  }

  /** Called when a peer's host refuses connections. */
  refused(id: MemberId): void {
    const { core, clock, electionMs, step } = this.options;
    if (core.role !== "follower" || core.leader !== id) return;
    step({ kind: "leaderUnreachable" });
    this.untilMs = clock.monotonicMs() + 2 * electionMs;
    this.lastTerm = core.term;
    this.tryAfter(this.options.random.below(firstWithinMs + 1));
  }

  stop(): void {
    this.cancel?.();
    this.cancel = undefined;
  }

  private tryAfter(delayMs: number): void {
    this.stop();
    this.cancel = this.options.clock.after(delayMs, () => this.campaign());
  }

  private campaign(): void {
    const { core, clock, random, step } = this.options;
    this.cancel = undefined;
    if (core.leader !== undefined || clock.monotonicMs() >= this.untilMs) return;
    // A new term means that an election is in progress, started by this member or another. Skip this attempt. Campaigning now would
    // invalidate the votes already cast, or depose a new leader whose first message has not arrived yet.
    const electionInProgress = core.term !== this.lastTerm;
    this.lastTerm = core.term;
    if (!electionInProgress) step({ kind: "campaign" });
    this.tryAfter(nextAfterMs + random.below(nextJitterMs + 1));
  }
}

export interface SlowLeaderOptions {
  readonly core: Pick<RaftCore, "role" | "transferring" | "transferCandidate" | "commitIndex" | "appliedIndex">;
  readonly limits: Pick<ReplicaLimits, "heartbeatMs" | "electionMs">;
  readonly logger: Logger;
  /** Starts a leadership transfer. */
  readonly transfer: (to: MemberId) => void;
}

/** Work counts as stalled after this many election timeouts without progress. */
const stalledElections = 2;

/**
 * Transfers leadership when the leader's disk or state machine stalls. A stalled leader still sends heartbeats, so no follower starts an
 * election. Without a transfer, requests would time out and leases would expire. Time is counted in ticks, so that a suspended process is
 * not mistaken for a slow disk.
 */
export class SlowLeader {
  private readonly options: SlowLeaderOptions;
  private appliedIndex = 0;
  /** Number of consecutive ticks in which committed entries were waiting but none was applied. */
  private applyTicks = 0;
  /**
   * Ticks until the next transfer attempt. Each attempt blocks writes. If no follower can take over, writes can still proceed between
   * attempts.
   */
  private cooldownTicks = 0;

  constructor(options: SlowLeaderOptions) {
    this.options = options;
  }

  /** Called on every Raft tick with the age of the oldest in-flight write in ticks, or 0 if there is none. */
  tick(writeTicks: number): void {
    this.countApplying();
    this.cooldownTicks = Math.max(0, this.cooldownTicks - 1);
    if (this.isStalled(writeTicks)) this.handOver("a disk write is stalled", writeTicks);
    else if (this.isStalled(this.applyTicks)) this.handOver("applying committed entries is stalled", this.applyTicks);
  }

  private countApplying(): void {
    const { core } = this.options;
    const { appliedIndex } = core;
    const hasUnapplied = core.role === "leader" && core.commitIndex > appliedIndex;
    this.applyTicks = hasUnapplied && appliedIndex === this.appliedIndex ? this.applyTicks + 1 : 0;
    this.appliedIndex = appliedIndex;
  }

  private isStalled(ticks: number): boolean {
    return ticks >= this.stalledTicks;
  }

  private get stalledTicks(): number {
    const { heartbeatMs, electionMs } = this.options.limits;
    return Math.ceil((stalledElections * electionMs) / heartbeatMs);
  }

  private handOver(problem: string, owedTicks: number): void {
    const { core, logger, transfer } = this.options;
    const { transferCandidate: to } = core;
    if (this.cooldownTicks > 0 || core.role !== "leader" || core.transferring || to === undefined) return;
    this.cooldownTicks = this.stalledTicks;
    logger.warn(`${problem}; transferring leadership`, { to, owedTicks });
    transfer(to);
  }
}
