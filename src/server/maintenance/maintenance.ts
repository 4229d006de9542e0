/**
 * Maintenance of the state file: physical compaction (deleting compacted rows in paced batches), defragmentation, hashes and backup
 * snapshots.
 *
 * This file only schedules the work, so nothing here blocks the event loop. The work runs in `StateRunner` and `LogRunner`, which manage
 * the state file and the Raft log. Entries can still be applied while the state is being copied.
 */

import { status, WireError } from "../../../proto/status.js";
import { deadline, orAborted } from "../../base/async/cancellation.js";
import { nextStepRows } from "../../base/files/pacing.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { RaftCore } from "../raft/core.js";
import type { ReplicaLimits, ReplicaObserver } from "../replica/options.js";
import type { RunnerCallbacks } from "../replica/runner-callbacks.js";
import type { SnapshotSource } from "../replica/snapshots/snapshot-source.js";
import type { ReplicaMaintenance, SnapshotStream, WaitOptions } from "../replica/types.js";
import type { Compaction, HashResult } from "../state/types.js";
import type { HashOutcome, StateRunner } from "../workers/runner-interfaces.js";
import { CompactionHashes } from "./compaction-hashes.js";
import type { Defragmentation } from "./defragmentation.js";
import type { StateUpkeep } from "./state-upkeep.js";

export interface MaintenanceOptions {
  readonly state: StateRunner;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly core: Pick<RaftCore, "leader">;
  readonly source: Pick<SnapshotSource, "open">;
  readonly upkeep: Pick<StateUpkeep, "commit">;
  readonly linearizableRead: () => Promise<void>;
  readonly limits: Pick<ReplicaLimits, "compactionRowsMax" | "compactionSleepMs">;
  /** See `SpacePolicy.dueHashesMax`. */
  readonly dueHashesMax: (startBytes: number) => number;
  /** See `WatchHub.needsHistory`. */
  readonly needsHistory: (compactRevision: number) => boolean;
  readonly callbacks: RunnerCallbacks;
  readonly defragmentation: Pick<Defragmentation, "run" | "isRunning" | "isCramped">;
  readonly observer: ReplicaObserver | undefined;
}

/** Maximum wait for a quorum to confirm that this member is up to date before it takes a snapshot, in ms. */
const catchUpBeforeSnapshotMs = 2000;

/** Maximum wait of a defragmentation for a compaction that would make its copy smaller, in ms. */
const compactionWaitMsMax = 300_000;

const stepRowsMin = 20;

/** Maximum wait of physical compaction for watchers. With auto-maintenance, a write waits 30 s for the space. */
const watcherWait = { msMax: 20_000, pollMs: 100 } as const;

export class Maintenance implements ReplicaMaintenance {
  private readonly options: MaintenanceOptions;
  /** The calls that wait for physical compaction, each with the compact revision at its start. */
  private readonly awaitingCompaction = new Map<() => void, number>();
  private compacting = false;
  /** The size in use when `compacting` was last set. */
  private startBytes = 0;
  /** The time at which the current compaction first found rows to delete. */
  private compactingSinceMs: number | undefined;
  /** Number of hash computations in progress. Each computation holds a read transaction open. */
  longReads = 0;
  /** Whether another step is needed because a compaction was applied after the last step began. */
  private needsAnotherStep = false;
  /** The time that the current compaction has waited for watchers. */
  private waitedMs = 0;
  private readonly hashes: CompactionHashes;
  /** The revision up to which rows may be deleted. */
  private compactRevision: number;
  /** Number of rows that the next compaction step scans. */
  private stepRows = Infinity;
  /** The compact revision up to which rows have been deleted. */
  compactedRevision: number;

  constructor(options: MaintenanceOptions) {
    this.options = options;
    this.hashes = new CompactionHashes(options.state, () => options.dueHashesMax(this.startBytes));
    this.compactRevision = options.state.reader.compactRevision();
    this.compactedRevision = this.compactRevision;
    // Resume a compaction that a crash interrupted.
    this.compact();
  }

  get isCompacting(): boolean {
    return this.compacting;
  }

  /** Called when a compaction is applied. Deletes the compacted rows in bounded steps. */
  compactionStarted(compaction: Compaction): void {
    this.hashes.enqueue(compaction);
    this.compact();
  }

  /** Called after a snapshot install. Resumes physical compaction, which the sender of the snapshot may not have finished. */
  stateReplaced(): void {
    this.compactRevision = this.options.state.reader.compactRevision();
    this.compact();
  }

  private compact(): void {
    this.needsAnotherStep = true;
    if (this.compacting || this.options.callbacks.closed) return;
    this.compacting = true;
    this.startBytes = this.options.state.reader.size().inUseBytes;
    this.startRound();
  }

  async compactionFinished(options?: WaitOptions): Promise<void> {
    if (this.options.callbacks.closed) throw new WireError(status.Stopped);
    if (!this.compacting) return;
    const revision = this.options.state.reader.compactRevision();
    const finished = this.options.callbacks.wait<void>((done) => this.awaitingCompaction.set(() => done(), revision));
    await orAborted(finished, options?.signal);
  }

  commitState(): Promise<void> {
    return this.options.upkeep.commit();
  }

  async defragment(): Promise<void> {
    if (this.compacting) await this.waitForSmallerCopy();
    await this.options.defragmentation.run();
    // The new file records how far compaction had progressed when the copy was made, so resume compaction from that point.
    this.compact();
  }

  /** A compaction is acknowledged before its rows are deleted. A copy that included them would free little, and might not fit. */
  private async waitForSmallerCopy(): Promise<void> {
    const limit = deadline(this.options.clock, compactionWaitMsMax);
    try {
      await this.compactionFinished(limit);
    } catch (error) {
      // After the timeout, the defragmentation copies what is there.
      if (!limit.signal.aborted) throw error;
    } finally {
      limit.cancel();
    }
  }

  async openSnapshot(options: WaitOptions): Promise<SnapshotStream> {
    const { source, state, logger } = this.options;
    if (!(await this.catchUp())) {
      // Continue anyway. A backup must work without a quorum, because it is the first step of a recovery.
      const revision = state.reader.revision();
      logger.warn(
        "taking a snapshot although no quorum confirmed that this member is up to date; the latest writes may be missing",
        { revision },
      );
    }
    return source.open(options);
  }

  /** Waits until this member has applied every acknowledged write. Returns false if no quorum responds in time. */
  private async catchUp(): Promise<boolean> {
    const { core, clock, linearizableRead } = this.options;
    if (core.leader === undefined) return false;
    const limit = deadline(clock, catchUpBeforeSnapshotMs);
    try {
      await orAborted(linearizableRead(), limit.signal);
      return true;
    } catch (error) {
      if (error instanceof WireError) return false;
      throw error;
    } finally {
      limit.cancel();
    }
  }

  async hashKv(revision: number): Promise<HashResult> {
    const { callbacks, state } = this.options;
    const cachedHash = await callbacks.wait<HashResult | undefined>((done) => this.hashes.get(revision, done));
    return cachedHash === undefined ? this.hashStored(revision) : { ...cachedHash, revision: state.reader.revision() };
  }

  /** Like {@link hashKv}, but always hashes the currently stored data, even at a compaction revision. */
  async hashStored(revision: number): Promise<HashResult> {
    const { callbacks, state, observer } = this.options;
    const outcome = await this.measureLongRead(
      () => callbacks.wait<HashOutcome>((done) => state.hashKv(revision, done)),
      (durationMs) => observer?.hashed("revision", durationMs),
    );
    if (outcome.kind === "refused") throw new WireError(outcome.status);
    return outcome.result;
  }

  hashAll(): Promise<number> {
    const { callbacks, state, observer } = this.options;
    return this.measureLongRead(
      () => callbacks.wait<number>((done) => state.hashAll(done)),
      (durationMs) => observer?.hashed("all", durationMs),
    );
  }

  /** Rejects all waiting calls. Work in progress ends when the runners stop, and the next start deletes leftover copies. */
  close(): void {
    this.options.callbacks.close();
  }

  /** Runs `work` and counts it in `longReads`. On success, passes the duration of `work` to `report`. */
  private async measureLongRead<T>(work: () => Promise<T>, report: (durationMs: number) => void): Promise<T> {
    const { clock } = this.options;
    const startedMs = clock.monotonicMs();
    this.longReads += 1;
    try {
      const result = await work();
      report(clock.monotonicMs() - startedMs);
      return result;
    } finally {
      this.longReads -= 1;
    }
  }

  private reportCompacted(): void {
    if (this.compactingSinceMs === undefined) return;
    this.options.observer?.compacted(this.options.clock.monotonicMs() - this.compactingSinceMs);
    this.compactingSinceMs = undefined;
  }

  /** Hashes one compaction and then deletes its rows. If all hashes came first, frequent compactions would never delete anything. */
  private startRound(): void {
    if (this.options.callbacks.closed) return;
    this.longReads += 1;
    this.hashes.hashNext((revision) => {
      this.longReads -= 1;
      // A snapshot may have replaced the state during the hash.
      this.compactRevision = Math.max(this.compactRevision, revision);
      this.deleteStep();
    });
  }

  private deleteStep(): void {
    if (this.options.callbacks.closed) return;
    this.needsAnotherStep = false;
    const { compactRevision } = this;
    // A copy keeps the WAL from being checkpointed. Deleting rows can rewrite every page, so the WAL would grow as large as the state.
    const waitsForCopy = this.options.defragmentation.isRunning && this.options.defragmentation.isCramped;
    if (waitsForCopy || (this.waitedMs < watcherWait.msMax && this.options.needsHistory(compactRevision))) {
      this.waitedMs += watcherWait.pollMs;
      this.options.clock.after(watcherWait.pollMs, () => this.deleteStep());
      return;
    }
    const startedMs = this.options.clock.monotonicMs();
    const { compactionRowsMax, compactionSleepMs } = this.options.limits;
    const rowsMax = Math.min(this.stepRows, compactionRowsMax);
    this.options.state.compactStep({ rowsMax, compactRevision }, ({ more, durationMs }) => {
      this.stepRows = Math.max(stepRowsMin, nextStepRows(rowsMax, durationMs));
      if (this.options.callbacks.closed) return;
      if (more) this.compactingSinceMs ??= startedMs;
      else this.endRound(compactRevision);
      // Scale the pause to the step size, so that the total pause is the same as with the configured step size.
      const sleepMs = (compactionSleepMs * rowsMax) / compactionRowsMax;
      if (this.compacting) this.options.clock.after(sleepMs, () => (more ? this.deleteStep() : this.startRound()));
    });
  }

  private endRound(revision: number): void {
    this.compacting = this.needsAnotherStep || !this.hashes.isIdle;
    // If another compaction follows, the round has stopped just before its revision.
    this.compactedRevision = Math.max(this.compactedRevision, this.compacting ? revision - 1 : revision);
    this.waitedMs = 0;
    this.reportCompacted();
    for (const [done, awaited] of this.awaitingCompaction) {
      if (this.compacting && awaited >= revision) continue;
      this.awaitingCompaction.delete(done);
      done();
    }
  }
}
