/**
 * Reports of lost log entries. A member that has lost acknowledged entries stops, so it cannot show the cause to a client. It reports the
 * loss to its peers first, which export it as a metric. The reports are diagnostics only, and are kept in memory.
 */
import { WireError } from "../../../proto/status.js";
import { pause } from "../../base/cancellation.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { MemberId } from "../raft/types.js";
import type { StateReader } from "../state/types.js";
import type { Peers } from "./types.js";

/** The longest time for which a member tries to reach its peers. It has usually just started, so its links may not be up yet. */
const reportWithinMs = 2000;
const retryMs = 50;

interface LostEntriesOptions {
  readonly memberId: MemberId;
  readonly core: Pick<RaftCore, "membership" | "leader">;
  readonly state: Pick<StateReader, "isRemoved">;
  readonly peers: Pick<Peers, "ask">;
  readonly clock: Clock;
  readonly logger: Logger;
}

export class LostEntries {
  private readonly options: LostEntriesOptions;
  /** The time of each peer's report. */
  private readonly reportedMs = new Map<MemberId, number>();

  constructor(options: LostEntriesOptions) {
    this.options = options;
  }

  /** The peers that have reported lost entries, and have neither been removed nor returned. */
  members(): readonly MemberId[] {
    return [...this.reportedMs.keys()].filter((id) => !this.options.state.isRemoved(id));
  }

  reportedBy(id: MemberId): void {
    const { clock, logger } = this.options;
    this.reportedMs.set(id, clock.monotonicMs());
    logger.warn("a peer has lost log entries that it had acknowledged, and must be replaced", { "member-id": id });
  }

  /** A Raft message shows that the peer runs on its proper disk again, unless the message was in flight during the report. */
  messageFrom(id: MemberId): void {
    const reportedMs = this.reportedMs.size === 0 ? undefined : this.reportedMs.get(id);
    if (reportedMs !== undefined && this.options.clock.monotonicMs() - reportedMs > reportWithinMs)
      this.reportedMs.delete(id);
  }

  /** Reports this member's loss to every peer that responds in time. */
  async reportOwn(): Promise<void> {
    const { core, memberId, clock } = this.options;
    const { voters, learners } = core.membership;
    // The configuration is as old as the disk, so it may lack the leader.
    const ids = [...new Set([...voters, ...learners, core.leader ?? memberId])].filter((id) => id !== memberId);
    const endMs = clock.monotonicMs() + reportWithinMs;
    await Promise.all(ids.map((id) => this.reportTo(id, endMs)));
  }

  private async reportTo(id: MemberId, endMs: number): Promise<void> {
    const { peers, clock } = this.options;
    for (let timeoutMs = reportWithinMs; timeoutMs > 0; timeoutMs = endMs - clock.monotonicMs()) {
      try {
        await peers.ask(id, { kind: { $case: "clusterView", value: { entriesLost: true } } }, { timeoutMs });
        return;
      } catch (error) {
        if (!(error instanceof WireError)) throw error;
      }
      await pause(clock, retryMs);
    }
  }
}
