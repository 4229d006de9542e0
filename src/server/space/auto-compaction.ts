/**
 * Auto-compaction of the MVCC history. The leader proposes it, retaining either a time span (periodic mode) or a number of revisions
 * (revision mode). Periodic mode samples the current revision over time to find the revision to compact to.
 *
 * The compacted rows are deleted in batches by maintenance.ts.
 */

import { status, WireError } from "../../../proto/status.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { AutoCompactionRule } from "../replica/options.js";
import type { CommandBody, StateReader } from "../state/types.js";
import type { RevisionHistory, RevisionSample } from "./revision-history.js";

export interface AutoCompactorOptions {
  readonly core: Pick<RaftCore, "role">;
  readonly state: Pick<StateReader, "revision">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly rule: AutoCompactionRule;
  /** Persists the revision samples across restarts. If undefined, the retention period starts over on each start. */
  readonly revisionHistory?: RevisionHistory | undefined;
  readonly proposeAsLeader: (body: CommandBody) => Promise<unknown>;
}

/**
 * Revision samples are persisted only if the retention period is at least this long. With a shorter period, losing the samples in a restart
 * delays compaction only briefly.
 */
const persistedRetentionMsMin = 10 * 60_000;

/** Proposes automatic compactions while this member is the leader. */
export class AutoCompactor {
  private readonly options: AutoCompactorOptions;
  private readonly schedule: AutoCompaction;
  private readonly history: RevisionHistory | undefined;

  constructor(options: AutoCompactorOptions) {
    this.options = options;
    const { rule, clock, state, revisionHistory } = options;
    const shouldPersist = rule.kind === "periodic" && rule.retentionMs >= persistedRetentionMsMin;
    this.history = shouldPersist ? revisionHistory : undefined;
    const nowMs = clock.monotonicMs();
    this.schedule = createAutoCompaction(rule, nowMs, this.history?.read(clock, state.revision()));
  }

  /** Called on every tick on every member. Followers take samples too, since they may become the leader. */
  tick(nowMs: number): void {
    const { core, state, clock } = this.options;
    const { samples } = this.schedule;
    const target = this.schedule.due(nowMs, state.revision());
    if (this.schedule.samples !== samples) this.history?.write(clock, this.schedule.samples);
    if (target !== undefined && core.role === "leader") void this.compact(target);
  }

  private async compact(revision: number): Promise<void> {
    const { logger, clock, proposeAsLeader } = this.options;
    try {
      await proposeAsLeader({ $case: "compact", value: { revision: BigInt(revision), physical: false } });
      logger.info("completed auto-compaction", { revision });
    } catch (error) {
      // If a client has already compacted further, treat that as success.
      if (!(error instanceof WireError) || error.message !== status.Compacted.message) {
        logger.warn("auto-compaction failed", { revision, error });
        return;
      }
    }
    this.schedule.compacted(revision, clock.monotonicMs());
  }
}

/** Maximum interval between periodic compactions. */
const hourMs = 3_600_000;
/** Interval between compactions in revision mode. */
const revisionIntervalMs = 5 * 60_000;
const samplesPerInterval = 10;

/** A compaction schedule. `due` returns the revision to compact to, if any. */
export interface AutoCompaction {
  due(nowMs: number, revision: number): number | undefined;
  /** Records a successful compaction. If this is not called, `due` returns a target again at its next check. */
  compacted(revision: number, nowMs: number): void;
  /** The samples to persist across restarts, oldest first. */
  readonly samples: readonly RevisionSample[];
}

/**
 * Creates the compaction schedule for a rule. `samples` are the samples from before a restart, oldest first, converted to this process's
 * monotonic clock.
 */
export function createAutoCompaction(
  rule: AutoCompactionRule,
  startedMs: number,
  samples: readonly RevisionSample[] = [],
): AutoCompaction {
  switch (rule.kind) {
    case "off":
      return { due: () => undefined, compacted: () => undefined, samples: [] };
    case "periodic":
      return new PeriodicCompaction(rule.retentionMs, samples);
    case "revision":
      return new RevisionCompaction(rule.retentionRevisions, startedMs);
  }
}

/**
 * Periodic mode. The compaction interval is the retention period or one hour, whichever is shorter. Samples the revision ten times per
 * interval, and compacts to the newest sample that is at least as old as the retention period. A failed compaction is retried at the next
 * sample.
 */
class PeriodicCompaction implements AutoCompaction {
  samples: readonly RevisionSample[];
  private readonly retentionMs: number;
  private readonly intervalMs: number;
  private lastRunMs = Number.NEGATIVE_INFINITY;
  private lastRevision = -1;

  constructor(retentionMs: number, samples: readonly RevisionSample[]) {
    this.retentionMs = retentionMs;
    this.intervalMs = Math.min(retentionMs, hourMs);
    this.samples = samples;
  }

  due(nowMs: number, revision: number): number | undefined {
    const sampledMs = this.samples.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY;
    if (nowMs - sampledMs < this.intervalMs / samplesPerInterval) return undefined;
    const samples = [...this.samples, { atMs: nowMs, revision }];
    const target = samples.findLastIndex(({ atMs }) => nowMs - atMs >= this.retentionMs);
    this.samples = samples.slice(Math.max(target, 0));
    const oldest = samples[target]?.revision;
    const isDue = nowMs - this.lastRunMs >= this.intervalMs;
    return isDue && oldest !== this.lastRevision ? oldest : undefined;
  }

  compacted(revision: number, nowMs: number): void {
    this.lastRevision = revision;
    this.lastRunMs = nowMs;
  }
}

class RevisionCompaction implements AutoCompaction {
  readonly samples = [];
  private readonly retentionRevisions: number;
  private lastCheckMs: number;
  private lastRevision = 0;

  constructor(retentionRevisions: number, startedMs: number) {
    this.retentionRevisions = retentionRevisions;
    this.lastCheckMs = startedMs;
  }

  due(nowMs: number, revision: number): number | undefined {
    if (nowMs - this.lastCheckMs < revisionIntervalMs) return undefined;
    this.lastCheckMs = nowMs;
    const target = revision - this.retentionRevisions;
    return target > 0 && target !== this.lastRevision ? target : undefined;
  }

  compacted(revision: number): void {
    this.lastRevision = revision;
  }
}
