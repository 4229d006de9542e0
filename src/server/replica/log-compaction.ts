/**
 * Compacts the Raft log. These entries are retained:
 * - the most recent entries, for lagging members, unless this member is the only one;
 * - entries that are not yet durably applied to the state file;
 * - entries that follow a snapshot being sent, which the receiving member needs next;
 * - on the leader, recent entries that continuous backup has not shipped yet.
 */
import type { Clock } from "../../runtime/clock.js";
import type { RaftCore } from "../raft/core.js";
import type { RaftEvent } from "../raft/types.js";
import type { StateRunner } from "../workers/runner-interfaces.js";
import type { ReplicaLimits, ReplicaObserver } from "./options.js";

interface LogCompactorOptions {
  readonly core: Pick<RaftCore, "appliedIndex" | "firstIndex" | "logBytes" | "membership">;
  readonly state: Pick<StateRunner, "makeDurable">;
  readonly limits: Pick<ReplicaLimits, "catchUpEntries" | "logSlackEntries" | "logBytesMax">;
  /** Returns the index after which a snapshot transfer or the backup still needs the log entries, if any. */
  readonly pinned: () => number | undefined;
  readonly step: (event: RaftEvent) => void;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly observer: Pick<ReplicaObserver, "madeDurable"> | undefined;
}

/**
 * Once the log exceeds this multiple of its size limit, it is compacted even if a snapshot transfer still needs the entries. The receiving
 * member then needs another snapshot.
 */
export const pinnedBytesFactor = 4;

/**
 * One compaction discards at most this many entries beyond `logSlackEntries`. A long pin can leave hundreds of thousands of entries, and no
 * entry is appended while they are deleted.
 */
const excessEntriesMax = 5000;

/** The only member of a cluster compacts its log at this share of the size limit, because no follower can need the entries. */
const aloneBytesShare = 0.25;

export class LogCompactor {
  private readonly options: LogCompactorOptions;
  private inFlight = false;
  private durableIndex = 0;

  constructor(options: LogCompactorOptions) {
    this.options = options;
  }

  /** Called after each applied batch. */
  applied(): void {
    const target = this.inFlight ? undefined : this.target();
    if (target === undefined) return;
    if (target <= this.durableIndex) return this.compact();
    this.inFlight = true;
    const { state, clock, observer } = this.options;
    const startedMs = clock.monotonicMs();
    state.makeDurable((durableIndex) => {
      this.inFlight = false;
      this.durableIndex = durableIndex;
      observer?.madeDurable(clock.monotonicMs() - startedMs);
      this.compact();
    });
  }

  private compact(): void {
    const { core, limits, step } = this.options;
    const stepEnd = core.firstIndex + limits.logSlackEntries + excessEntriesMax;
    const index = Math.min(this.target() ?? 0, this.durableIndex, stepEnd);
    if (index >= core.firstIndex) step({ kind: "compact", index });
    // Continue without waiting for another batch, or an idle member would keep the rest of a long log in memory.
    if (core.firstIndex > stepEnd) this.applied();
  }

  /** Returns the last index to discard, or undefined if no compaction is due. */
  private target(): number | undefined {
    const { core, limits, pinned } = this.options;
    const appliedCount = core.appliedIndex - core.firstIndex + 1;
    const index = this.unpinnedTarget(appliedCount);
    if (index === undefined || core.logBytes > pinnedBytesFactor * limits.logBytesMax) return index;
    const target = Math.min(index, pinned() ?? index);
    return target >= core.firstIndex ? target : undefined;
  }

  private unpinnedTarget(appliedCount: number): number | undefined {
    const { core, limits } = this.options;
    const isLong = appliedCount >= limits.catchUpEntries + limits.logSlackEntries;
    const { voters, learners } = core.membership;
    if (voters.length + learners.length === 1 && appliedCount > 0) {
      return isLong || core.logBytes > aloneBytesShare * limits.logBytesMax ? core.appliedIndex : undefined;
    }
    if (core.logBytes > limits.logBytesMax && appliedCount > 1) return core.firstIndex + Math.floor(appliedCount / 2);
    return isLong ? core.appliedIndex - limits.catchUpEntries : undefined;
  }
}
