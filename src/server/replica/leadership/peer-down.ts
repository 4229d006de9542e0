/**
 * Starts an election without waiting for the election timeout when the leader's host refuses connections, which indicates that the leader's
 * process is down. This is safe because PreVote still needs a majority and reads do not rely on a leader lease.
 */
import type { Clock, Random } from "../../../runtime/clock.js";
import type { RaftCore } from "../../raft/core.js";
import type { MemberId, RaftEvent } from "../../raft/types.js";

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
