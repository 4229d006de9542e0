/**
 * Reports of lost log entries. A member that has lost acknowledged entries, or has entries that the leader lacks, stops, so it cannot show
 * the cause to a client. It reports the loss to its peers first, which export it as a metric. The reports are diagnostics only, and are not
 * persisted.
 *
 * A member that has lost its whole disk looks like one that starts for the first time. But a member publishes its name only once its log
 * has a durable entry. If its log is empty although a peer has its publication, the log was therefore lost.
 */
import type { ClusterViewQuestion } from "../../../proto/gen/internal/peer.js";
import { WireError } from "../../../proto/status.js";
import { pause } from "../../base/async/cancellation.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import { EntriesLost, type MemberId } from "../raft/types.js";
import { decodeCommand } from "../state/command-codec.js";
import type { StateReader } from "../state/types.js";
import type { Peers } from "./types.js";

/** The longest time for which a member tries to reach its peers. It has usually just started, so its links may not be up yet. */
const reportWithinMs = 2000;
const retryMs = 50;
/** The index that stands for the bootstrap, which an initial member writes by itself. */
const bootstrapIndex = 1;

interface LostEntriesOptions {
  readonly memberId: MemberId;
  readonly core: Pick<RaftCore, "membership" | "leader" | "appliedIndex" | "stableIndex" | "lastIndex" | "entries">;
  readonly state: Pick<StateReader, "isRemoved" | "members">;
  readonly peers: Pick<Peers, "ask">;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A peer that has stopped, and whose log it is that lacks entries. */
export interface LossReport {
  readonly id: MemberId;
  readonly lostBy: "peer" | "leader";
}

export class LostEntries {
  private readonly options: LostEntriesOptions;
  private readonly reports = new Map<MemberId, { readonly lostBy: LossReport["lostBy"]; readonly atMs: number }>();
  private isReporting = false;

  constructor(options: LostEntriesOptions) {
    this.options = options;
  }

  /** The peers that have reported lost entries, and have neither been removed nor returned. */
  members(): readonly LossReport[] {
    return [...this.reports].flatMap(([id, { lostBy }]) => (this.options.state.isRemoved(id) ? [] : { id, lostBy }));
  }

  /** Whether a peer has published itself. After a crash, the publication may be only in the log. */
  hasRun(id: MemberId): boolean {
    const { core, state } = this.options;
    const member = state.members().find((known) => known.id === id);
    if (member === undefined || member.clientUrls.length > 0) return member !== undefined;
    const unapplied =
      core.appliedIndex < core.lastIndex ? core.entries({ from: core.appliedIndex + 1, to: core.lastIndex }) : [];
    return unapplied.some(({ kind, data }) => {
      const body = kind === "command" ? decodeCommand(data).body : undefined;
      return body?.$case === "memberPublish" && body.value.id === id;
    });
  }

  /** Returns this member's loss, if it has one and has not reported it yet, given that `witness` has its publication. */
  lossShownBy(witness: MemberId): EntriesLost | undefined {
    if (this.options.core.stableIndex > bootstrapIndex || this.isReporting) return undefined;
    return new EntriesLost("emptied", `reported by member ${witness.toString(16)}`);
  }

  receive(id: MemberId, { entriesLost, aheadOfLeader }: ClusterViewQuestion): void {
    if (entriesLost !== true && aheadOfLeader !== true) return;
    const { clock, logger } = this.options;
    const [lostBy, previous] = [entriesLost === true ? "peer" : "leader", this.reports.get(id)] as const;
    this.reports.set(id, { lostBy, atMs: clock.monotonicMs() });
    if (previous?.lostBy === lostBy) return;
    const fields = { "member-id": id };
    if (entriesLost === true)
      logger.warn("a peer has lost log entries that it had acknowledged, and must be replaced", fields);
    else logger.error("a peer has acknowledged writes that the leader lacks; do not empty its data directory", fields);
  }

  /** A Raft message shows that the peer runs on its proper disk again, unless the message was in flight during the report. */
  messageFrom(id: MemberId): void {
    const reportedMs = this.reports.size === 0 ? undefined : this.reports.get(id)?.atMs;
    if (reportedMs !== undefined && this.options.clock.monotonicMs() - reportedMs > reportWithinMs)
      this.reports.delete(id);
  }

  /** Reports this member's loss to every peer that responds in time. */
  async reportOwn({ kind }: EntriesLost): Promise<void> {
    this.isReporting = true;
    if (kind === "behind-follower") return;
    const value = kind === "ahead-of-leader" ? { aheadOfLeader: true } : { entriesLost: true };
    const { core, memberId, clock } = this.options;
    const { voters, learners } = core.membership;
    // The configuration is as old as the disk, so it may lack the leader.
    const ids = [...new Set([...voters, ...learners, core.leader ?? memberId])].filter((id) => id !== memberId);
    const endMs = clock.monotonicMs() + reportWithinMs;
    await Promise.all(ids.map((id) => this.reportTo(id, value, endMs)));
  }

  private async reportTo(id: MemberId, value: ClusterViewQuestion, endMs: number): Promise<void> {
    const { peers, clock } = this.options;
    for (let timeoutMs = reportWithinMs; timeoutMs > 0; timeoutMs = endMs - clock.monotonicMs()) {
      try {
        await peers.ask(id, { kind: { $case: "clusterView", value } }, { timeoutMs });
        return;
      } catch (error) {
        if (!(error instanceof WireError)) throw error;
      }
      await pause(clock, retryMs);
    }
  }
}
