/**
 * Decides when to compact. There are two unrelated kinds of compaction here:
 * - Auto-compaction of the MVCC history. The leader proposes it, retaining either a time span (periodic mode) or a number of revisions
 *   (revision mode). Periodic mode samples the current revision over time to find the revision to compact to.
 * - Compaction of the Raft log, which every member does for its own log.
 *
 * The compacted MVCC rows are deleted in batches by compaction-and-defrag-scheduler.ts.
 */
import { readFileSync } from "node:fs";
import { rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { status, WireError } from "../../../proto/status.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { RaftEvent } from "../raft/types.js";
import type { CommandBody, StateReader } from "../state/types.js";
import type { StateRunner } from "../workers/runner-interfaces.js";
import type { ReplicaLimits, ReplicaObserver } from "./options.js";

/** etcd's `--auto-compaction-mode` and `--auto-compaction-retention`. */
export type AutoCompactionRule =
  | { readonly kind: "off" }
  | { readonly kind: "periodic"; readonly retentionMs: number }
  | { readonly kind: "revision"; readonly retentionRevisions: number };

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

/** The store's revision at a point in monotonic time. */
export interface RevisionSample {
  readonly atMs: number;
  readonly revision: number;
}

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

type Clocks = Pick<Clock, "monotonicMs" | "wallMs">;

/**
 * Persists revision samples across restarts. Otherwise a member that restarts more than once per retention period would never compact.
 * Samples are stored with wall-clock times, because the monotonic clock starts over with each process.
 */
export interface RevisionHistory {
  /**
   * Returns the samples, oldest first, converted to this process's monotonic clock. Omits samples whose time is in the future or whose
   * revision is above `newest`.
   */
  read(clock: Clocks, newest: number): readonly RevisionSample[];
  /** Writes asynchronously and without fsync. Losing the samples only delays compaction. */
  write(clock: Clocks, samples: readonly RevisionSample[]): void;
}

const fileName = "revision-history.json";
const fileMode = 0o600;
/** Maximum number of samples to store. A retention period can be years long, so longer lists are thinned out evenly. */
const samplesMax = 1000;

/** Stores the samples in a small JSON file in the data directory. */
export class RevisionHistoryFile implements RevisionHistory {
  private readonly path: string;
  private readonly logger: Pick<Logger, "warn">;
  private writing: Promise<void> = Promise.resolve();

  constructor(dir: string, logger: Pick<Logger, "warn">) {
    this.path = join(dir, fileName);
    this.logger = logger;
  }

  read(clock: Clocks, newest: number): readonly RevisionSample[] {
    const elapsedMs = clock.monotonicMs() - clock.wallMs();
    const nowMs = clock.wallMs();
    const known = this.load().filter(([wallMs, revision]) => wallMs <= nowMs && revision <= newest);
    return known.map(([wallMs, revision]) => ({ atMs: wallMs + elapsedMs, revision }));
  }

  write(clock: Clocks, samples: readonly RevisionSample[]): void {
    const sinceMs = clock.wallMs() - clock.monotonicMs();
    const step = Math.ceil(samples.length / samplesMax);
    const thinned = samples.filter((_, at) => at % step === 0 || at === samples.length - 1);
    const text = JSON.stringify(thinned.map(({ atMs, revision }) => [Math.round(atMs + sinceMs), revision]));
    this.writing = this.writing.then(() => this.save(text));
  }

  /** Resolves when all pending writes have finished. */
  settled(): Promise<void> {
    return this.writing;
  }

  private load(): readonly (readonly [wallMs: number, revision: number])[] {
    try {
      const found = JSON.parse(readFileSync(this.path, "utf8")) as unknown;
      return Array.isArray(found) ? found.filter(isSample) : [];
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") {
        this.logger.warn(
          "failed to read the revision history for auto-compaction; the next compaction waits a full retention period",
          {
            error,
          },
        );
      }
      return [];
    }
  }

  private async save(text: string): Promise<void> {
    try {
      await writeFile(`${this.path}.tmp`, text, { mode: fileMode });
      await rename(`${this.path}.tmp`, this.path);
    } catch (error) {
      this.logger.warn("failed to write the revision history for auto-compaction", { error });
    }
  }
}

function isSample(value: unknown): value is readonly [number, number] {
  return Array.isArray(value) && value.length === 2 && value.every((part) => Number.isSafeInteger(part));
}

interface LogCompactorOptions {
  readonly core: Pick<RaftCore, "appliedIndex" | "firstIndex" | "logBytes">;
  readonly state: Pick<StateRunner, "makeDurable">;
  readonly limits: Pick<ReplicaLimits, "catchUpEntries" | "logSlackEntries" | "logBytesMax">;
  /**
   * Returns the index after which a snapshot transfer or a defragmentation still needs the log entries. Returns undefined if no entries are
   * needed.
   */
  readonly pinned: () => number | undefined;
  readonly step: (event: RaftEvent) => void;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly observer: Pick<ReplicaObserver, "madeDurable"> | undefined;
}

/**
 * Once the log exceeds this multiple of its size limit, it is compacted even if a snapshot transfer still needs the entries. The receiving
 * member then needs another snapshot.
 */
const pinnedBytesFactor = 4;

/**
 * Compacts the Raft log. These entries are retained:
 * - the most recent entries, for lagging members;
 * - entries that are not yet durably applied to the state file;
 * - entries that follow a snapshot being sent, which the receiving member needs next.
 */
export class LogCompactor {
  private readonly options: LogCompactorOptions;
  private inFlight = false;

  constructor(options: LogCompactorOptions) {
    this.options = options;
  }

  /** Called after each applied batch. */
  applied(): void {
    if (this.inFlight || this.target() === undefined) return;
    this.inFlight = true;
    const { state, clock, observer } = this.options;
    const startedMs = clock.monotonicMs();
    state.makeDurable((durableIndex) => {
      this.inFlight = false;
      observer?.madeDurable(clock.monotonicMs() - startedMs);
      const index = Math.min(this.target() ?? 0, durableIndex);
      if (index >= this.options.core.firstIndex) this.options.step({ kind: "compact", index });
    });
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
    if (core.logBytes > limits.logBytesMax && appliedCount > 1) return core.firstIndex + Math.floor(appliedCount / 2);
    if (appliedCount < limits.catchUpEntries + limits.logSlackEntries) return undefined;
    return core.appliedIndex - limits.catchUpEntries;
  }
}
