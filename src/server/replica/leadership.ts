/**
 * What a replica does about leadership beside the core's elections: it hands leadership over on request, before it
 * stops and when its own work hangs, warns of late heartbeats, and replaces a leader whose process is gone at once.
 */
import { status, WireError } from "../../../proto/status.js";
import type { RaftCore } from "../raft/core.js";
import type { MemberId, RaftEvent } from "../raft/types.js";
import type { Clock, Random } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import type { StateReader } from "../state/types.js";
import type { ReplicaLimits, ReplicaObserver } from "./options.js";
import type { Peers, WaitOptions } from "./types.js";
import { orAborted } from "./waiting.js";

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

/** The core gives up after one election timeout; the new leader needs a moment to be known here. */
const waitElections = 2;
/**
 * A target whose process ends meanwhile, as when a whole cluster is stopped at once, is noticed after this time at
 * most.
 */
const lookAgainMs = 20;

interface WaitLimits {
  readonly endMs: number;
  readonly lookMs?: number;
}

/**
 * Hands leadership to another voter: to the one that an operator names (MoveLeader), or to the best one before this
 * member stops.
 */
export class LeadershipTransfer {
  private readonly options: LeadershipTransferOptions;
  private waiting: (() => void)[] = [];

  constructor(options: LeadershipTransferOptions) {
    this.options = options;
  }

  /**
   * Resolves when `to` leads, as seen here. Rejects with NotLeader, BadLeaderTransferee (no voter, or one that is
   * paused for lack of disk space) or LeaderTransferTimeout, after two election timeouts at most: a target that is down does not hold up the caller.
   */
  async to(target: MemberId, { signal }: WaitOptions): Promise<void> {
    const { core, state, clock, electionMs } = this.options;
    if (core.role !== "leader") throw new WireError(status.NotLeader);
    const member = state.members().find(({ id }) => id === target);
    if (member === undefined || member.learner) throw new WireError(status.BadLeaderTransferee);
    if (core.leader === target) return;
    if (this.isSpared(target)) throw new WireError(status.BadLeaderTransferee);
    this.options.step({ kind: "transfer", to: target });
    const endMs = clock.monotonicMs() + waitElections * electionMs;
    await orAborted(
      this.until(() => core.leader === target, { endMs }),
      signal,
    );
    if (core.leader !== target) throw new WireError(status.LeaderTransferTimeout);
  }

  /**
   * Gives leadership to the best voter, if this member leads and there is one, and to the next best if that one goes
   * away; bounded by an election timeout.
   */
  async giveAway(): Promise<void> {
    const { core, peers, clock, electionMs } = this.options;
    const endMs = clock.monotonicMs() + electionMs;
    while (core.role === "leader" && clock.monotonicMs() < endMs) {
      const target = this.bestTarget();
      if (target === undefined) return;
      this.options.step({ kind: "transfer", to: target });
      const isGone = (): boolean => peers.connectedSinceMs(target) === undefined;
      await this.until(() => core.role !== "leader" || isGone(), { endMs, lookMs: lookAgainMs });
    }
  }

  /** Something may have changed: called at every change of role. */
  roleChanged(): void {
    const { waiting } = this;
    this.waiting = [];
    for (const wake of waiting) wake();
  }

  /** Of the voters that hold (nearly) all of the log, the one that has been connected for the longest time. */
  private bestTarget(): MemberId | undefined {
    const { core, memberId, peers } = this.options;
    const candidates = core.membership.voters
      .filter((id) => id !== memberId && core.peer(id)?.state === "replicate" && !this.isSpared(id))
      .map((id) => ({ id, sinceMs: peers.connectedSinceMs(id) }))
      .filter((candidate): candidate is { id: bigint; sinceMs: number } => candidate.sinceMs !== undefined);
    return candidates.toSorted((a, b) => a.sinceMs - b.sinceMs).at(0)?.id;
  }

  /** The voter is low on disk space and a quorum is not: as the leader it would hand over at once. */
  private isSpared(id: MemberId): boolean {
    const { core } = this.options;
    return core.peer(id)?.diskLow === true && core.quorumSpace === "enough";
  }

  /** Resolves when the condition holds, or at `endMs`. Looks at every change of role, and each `lookMs`. */
  private async until(condition: () => boolean, { endMs, lookMs = Infinity }: WaitLimits): Promise<void> {
    const { clock } = this.options;
    while (!condition() && clock.monotonicMs() < endMs) {
      await this.change(Math.min(endMs - clock.monotonicMs(), lookMs));
    }
  }

  private change(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.options.clock.after(delayMs, resolve);
      this.waiting.push(() => {
        cancel();
        resolve();
      });
    });
  }
}

export interface HeartbeatPaceOptions {
  readonly core: Pick<RaftCore, "role" | "membership">;
  readonly heartbeatMs: number;
  readonly logger: Logger;
  readonly observer: Pick<ReplicaObserver, "heartbeatLate"> | undefined;
}

/** Heartbeat intervals after which one is late. */
const intervalsMax = 2;

/** Warns when a leader sends its heartbeats too late, in etcd's words: its followers may soon stand for election. */
export class HeartbeatPace {
  private readonly options: HeartbeatPaceOptions;
  /** When this member last sent heartbeats; undefined while it has no peers to send them to. */
  private sentMs: number | undefined;

  constructor(options: HeartbeatPaceOptions) {
    this.options = options;
  }

  /** Once a Raft tick, at which a leader sends its heartbeats. */
  tick(nowMs: number): void {
    const { core, heartbeatMs, logger, observer } = this.options;
    const { voters, learners } = core.membership;
    const sends = core.role === "leader" && voters.length + learners.length > 1;
    const expectedMs = intervalsMax * heartbeatMs;
    const tookMs = sends && this.sentMs !== undefined ? nowMs - this.sentMs : 0;
    this.sentMs = sends ? nowMs : undefined;
    if (tookMs <= expectedMs) return;
    observer?.heartbeatLate();
    logger.warn("leader failed to send out heartbeat on time; took too long, leader is overloaded", {
      "heartbeat-interval": `${heartbeatMs}ms`,
      "expected-duration": `${expectedMs}ms`,
      "exceeded-duration": `${Math.round(tookMs - expectedMs)}ms`,
    });
  }
}

/** The first try comes within so many milliseconds. */
const firstWithinMs = 50;
/** Further tries: late enough for the answers of the one before, jittered so that two members do not collide again. */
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
 * Replaces a leader whose process is gone without waiting for the election timeout. The hint: its host answers and
 * refuses connections. Safe because a pre-vote still asks a majority, and no read depends on a clock.
 */
export class PeerDown {
  private readonly options: PeerDownOptions;
  /** Until when the hint stands: then the core's own timeout has taken over. */
  private untilMs = 0;
  private cancel: (() => void) | undefined;
  /** The term at the last try. */
  private lastTerm = 0;

  constructor(options: PeerDownOptions) {
    this.options = options;
  }

  /** This peer's host refuses connections. */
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
    // A new term is an election under way, this member's own or one that it gave its vote to. It gets the time until
    // the next try: to stand now would void its votes, or depose a leader that has just won and not been heard yet.
    const underWay = core.term !== this.lastTerm;
    this.lastTerm = core.term;
    if (!underWay) step({ kind: "campaign" });
    this.tryAfter(nextAfterMs + random.below(nextJitterMs + 1));
  }
}

export interface SlowLeaderOptions {
  readonly core: Pick<RaftCore, "role" | "transferring" | "transferCandidate" | "commitIndex" | "appliedIndex">;
  readonly limits: Pick<ReplicaLimits, "heartbeatMs" | "electionMs">;
  readonly logger: Logger;
  /** Hands leadership over. */
  readonly transfer: (to: MemberId) => void;
}

/** Election timeouts without progress after which work counts as hanging. */
const hangingElections = 2;

/**
 * Hands leadership over when this member's disk or store thread hangs. Its heartbeats would go on, so no follower would
 * stand for election, while its clients time out and its leases run out. Time is counted in ticks: a paused process is
 * not taken for a slow disk.
 */
export class SlowLeader {
  private readonly options: SlowLeaderOptions;
  private appliedIndex = 0;
  /** Ticks since something was applied, while something was left to apply. */
  private applyTicks = 0;
  /** Ticks until the next attempt, so that clients get their chance if no follower can take over. */
  private restTicks = 0;

  constructor(options: SlowLeaderOptions) {
    this.options = options;
  }

  /** Once a Raft tick, with the ticks for which the oldest write has not become durable; 0 if there is none. */
  tick(writeTicks: number): void {
    this.countApplying();
    this.restTicks = Math.max(0, this.restTicks - 1);
    if (this.isLong(writeTicks)) this.handOver("the disk does not answer", writeTicks);
    else if (this.isLong(this.applyTicks)) this.handOver("nothing is being applied", this.applyTicks);
  }

  private countApplying(): void {
    const { core } = this.options;
    const { appliedIndex } = core;
    const owes = core.role === "leader" && core.commitIndex > appliedIndex;
    this.applyTicks = owes && appliedIndex === this.appliedIndex ? this.applyTicks + 1 : 0;
    this.appliedIndex = appliedIndex;
  }

  private isLong(ticks: number): boolean {
    return ticks >= this.hangingTicks;
  }

  private get hangingTicks(): number {
    const { heartbeatMs, electionMs } = this.options.limits;
    return Math.ceil((hangingElections * electionMs) / heartbeatMs);
  }

  private handOver(what: string, owedTicks: number): void {
    const { core, logger, transfer } = this.options;
    const { transferCandidate: to } = core;
    if (this.restTicks > 0 || core.role !== "leader" || core.transferring || to === undefined) return;
    this.restTicks = this.hangingTicks;
    logger.warn(`${what}; handing over the leadership`, { to, owedTicks });
    transfer(to);
  }
}
