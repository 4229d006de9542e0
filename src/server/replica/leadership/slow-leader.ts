/**
 * Transfers leadership when the leader's disk or state machine stalls. A stalled leader still sends heartbeats, so no follower starts an
 * election. Without a transfer, requests would time out and leases would expire. Time is counted in ticks, so that a suspended process is
 * not mistaken for a slow disk.
 *
 * An expensive entry delays every member, so a transfer would not help. From halfway through a stall, the leader therefore appends one probe
 * after another. It stays if it can write them in the middle of an apply, because that apply is advancing. Otherwise it transfers once the
 * other members have kept committing them for an election timeout, which shows that they can store their votes.
 */
import type { Logger } from "../../../runtime/logger.js";
import type { RaftCore } from "../../raft/core.js";
import type { RaftEvent } from "../../raft/types.js";
import type { StateRunner } from "../../workers/runner-interfaces.js";
import type { ReplicaLimits } from "../options.js";

export interface SlowLeaderOptions {
  readonly core: Pick<
    RaftCore,
    "role" | "transferring" | "transferCandidate" | "commitIndex" | "appliedIndex" | "lastIndex"
  >;
  readonly limits: Pick<ReplicaLimits, "heartbeatMs" | "electionMs">;
  readonly state: Pick<StateRunner, "applyingMs">;
  readonly logger: Logger;
  readonly step: (event: RaftEvent) => void;
  /** Appends an entry that has no effect, if the log accepts one. */
  readonly probe: () => void;
}

/** Work counts as stalled after this many election timeouts without progress. */
const stalledElections = 2;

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
  /** The end of the log after the latest probe, that probe's age, and for how long the probes before it have committed in time. */
  private probing: { readonly index: number; ageTicks: number; readonly healthyTicks: number } | undefined;

  constructor(options: SlowLeaderOptions) {
    this.options = options;
  }

  /** Called on every Raft tick with the age of the oldest in-flight write in ticks, or 0 if there is none. */
  tick(writeTicks: number): void {
    this.countApplying();
    this.cooldownTicks = Math.max(0, this.cooldownTicks - 1);
    const { core, state, probe } = this.options;
    const ticks = Math.max(writeTicks, this.applyTicks);
    if (core.role !== "leader" || !this.isStalled(2 * ticks)) {
      this.probing = undefined;
      return;
    }
    if (this.probing === undefined && core.transferCandidate === undefined) return;
    const last = this.probing ?? { index: 0, ageTicks: -1, healthyTicks: 0 };
    last.ageTicks += 1;
    if (core.commitIndex < last.index) return;
    const healthyTicks = this.isStalled(2 * last.ageTicks) ? 0 : last.healthyTicks + last.ageTicks;
    const isAdvancing = (state.applyingMs?.() ?? 0) > 0 && !this.isStalled(2 * writeTicks);
    if (!isAdvancing && this.isStalled(ticks) && this.isStalled(2 * healthyTicks))
      this.handOver(
        this.isStalled(writeTicks) ? "a disk write is stalled" : "applying committed entries is stalled",
        ticks,
      );
    if (!core.transferring) probe();
    this.probing = { index: core.lastIndex, ageTicks: 0, healthyTicks };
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
    const { core, logger, step } = this.options;
    const { transferCandidate: to } = core;
    if (this.cooldownTicks > 0 || core.transferring || to === undefined) return;
    this.cooldownTicks = this.stalledTicks;
    logger.warn(`${problem}; transferring leadership`, { to, owedTicks });
    step({ kind: "transfer", to });
  }
}
