/** Transfers leadership to the voter that an operator chose (MoveLeader), or to the best voter before this member stops. */
import { status, WireError } from "../../../../proto/status.js";
import { orAborted } from "../../../base/async/cancellation.js";
import type { Clock } from "../../../runtime/clock.js";
import type { RaftCore } from "../../raft/core.js";
import type { MemberId, RaftEvent } from "../../raft/types.js";
import type { StateReader } from "../../state/types.js";
import type { Peers, WaitOptions } from "../types.js";

export interface LeadershipTransferOptions {
  readonly memberId: MemberId;
  readonly core: RaftCore;
  readonly state: Pick<StateReader, "members">;
  readonly peers: Pick<Peers, "connectedSinceMs">;
  readonly clock: Clock;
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

export class LeadershipTransfer {
  private readonly options: LeadershipTransferOptions;
  private readonly waiting: (() => void)[] = [];

  constructor(options: LeadershipTransferOptions) {
    this.options = options;
  }

  /**
   * Transfers leadership to `target`, and resolves when this member sees `target` as the leader. Rejects with NotLeader, with
   * BadLeaderTransferee if the target is not a voter or is low on disk space, or with LeaderTransferTimeout if another member is elected
   * or two election timeouts pass.
   */
  async to(target: MemberId, { signal }: WaitOptions): Promise<void> {
    const { core, memberId, state, clock, electionMs } = this.options;
    if (core.role !== "leader") throw new WireError(status.NotLeader);
    const member = state.members().find(({ id }) => id === target);
    if (member === undefined || member.learner) throw new WireError(status.BadLeaderTransferee);
    if (core.leader === target) return;
    if (this.lacksDiskSpace(target)) throw new WireError(status.BadLeaderTransferee);
    this.options.step({ kind: "transfer", to: target });
    const endMs = clock.monotonicMs() + waitElections * electionMs;
    const hasNewLeader = (): boolean => core.leader !== undefined && core.leader !== memberId;
    await orAborted(this.waitUntil(hasNewLeader, { endMs }), signal);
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
    for (const wake of this.waiting.splice(0)) wake();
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
