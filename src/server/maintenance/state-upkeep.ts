/**
 * Schedules the deferred writes to the state file: group commits, and the merges of the key index that applying entries does not do itself.
 * Durability does not depend on either of them, because the Raft log holds every entry until the state file has been synced.
 */
import { pause } from "../../base/async/cancellation.js";
import { nextStepRows, pace } from "../../base/files/pacing.js";
import type { Clock } from "../../runtime/clock.js";
import type { RunnerCallbacks } from "../replica/runner-callbacks.js";
import type { Applied, StateReader } from "../state/types.js";
import type { MergeProgress, StateRunner } from "../workers/runner-interfaces.js";

interface StateUpkeepOptions {
  readonly state: Pick<StateRunner, "commit" | "mergeStep"> & { readonly reader: Pick<StateReader, "isScanLoadHigh"> };
  readonly callbacks: RunnerCallbacks;
  readonly clock: Pick<Clock, "after">;
}

/**
 * A batch is committed within `max`, which bounds how far the file lags for `sqlite3`, or once no other has followed for `quiet`. Each commit
 * rewrites about eight pages, whatever it adds. A killed member loses nothing, because the sentinel has its commit index.
 */
const commitMs = { max: 5000, quiet: 400 } as const;
/** The key index is merged after this time without a change. Reads are then faster, and so are a shutdown and a restart. */
const idleMs = 5000;
/**
 * The pause after each step of {@link StateUpkeep.mergeMost} under a light load. In a large store a step writes a page per key, and steps
 * without pauses would saturate the disk.
 */
const stepPauseMs = 3 * pace.store.stepMs;
const stepKeysMin = 128;
const stepKeysMax = 8192;

export class StateUpkeep {
  private readonly options: StateUpkeepOptions;
  /** Whether a batch was applied since the last tick. */
  private hasApplied = false;
  /** When to commit. Infinity if nothing is uncommitted. */
  private commitAtMs = { latest: Infinity, ifQuiet: Infinity };
  private isCommitting = false;
  /** Initially true, because the index may lag after a crash. */
  private mayLag = true;
  /** The first tick after the last change. Undefined until that tick. */
  private quietSinceMs: number | undefined;
  private isMerging = false;
  private stepKeys = stepKeysMin;
  /** Number of key changes that have been applied. */
  private changeCount = 0;
  /** If true, the index is merged at every tick, so that no large write is left for a time when the disk may be full. */
  isDiskTight = false;

  constructor(options: StateUpkeepOptions) {
    this.options = options;
  }

  applied(batch: readonly Applied[]): void {
    this.hasApplied = true;
    const before = this.changeCount;
    for (const { changes } of batch)
      if (changes !== undefined) this.changeCount += changes.counts.puts + changes.counts.deletes;
    if (this.changeCount === before) return;
    this.mayLag = true;
    this.quietSinceMs = undefined;
  }

  tick(nowMs: number): void {
    if (this.hasApplied)
      this.commitAtMs = {
        latest: Math.min(this.commitAtMs.latest, nowMs + commitMs.max),
        ifQuiet: nowMs + commitMs.quiet,
      };
    this.hasApplied = false;
    if (!this.isCommitting && nowMs >= Math.min(this.commitAtMs.latest, this.commitAtMs.ifQuiet)) {
      this.commitAtMs = { latest: Infinity, ifQuiet: Infinity };
      this.isCommitting = true;
      this.options.state.commit(() => (this.isCommitting = false));
    }
    this.quietSinceMs ??= nowMs;
    if (this.isMerging) return;
    if (this.mayLag && (this.isDiskTight || nowMs - this.quietSinceMs >= idleMs)) this.mergeWhileIdle();
    else if (this.options.state.reader.isScanLoadHigh()) this.mergeForScans();
  }

  /** Resolves when every applied batch is committed. Rejects with Stopped. */
  commit(): Promise<void> {
    return this.options.callbacks.wait((done) => this.options.state.commit(() => done()));
  }

  /**
   * Merges the key index in steps, until the rest fits in about one step. Gives up if new changes keep arriving faster than they are merged.
   * Rejects with Stopped.
   */
  async mergeMost(): Promise<void> {
    const { callbacks, clock } = this.options;
    let counted = this.changeCount;
    for (let budget: number | undefined; budget === undefined || budget > 0; budget -= this.stepKeys) {
      const { keysLeft } = await callbacks.wait<MergeProgress>((done) => this.step(done));
      if (keysLeft <= this.stepKeys) return;
      budget ??= 4 * keysLeft;
      const arrived = this.changeCount - counted;
      counted = this.changeCount;
      // Without writes a pause helps nobody, and under a heavy load the merge would not catch up.
      if (arrived > 0 && arrived <= this.stepKeys / 4) await pause(clock, stepPauseMs);
    }
  }

  private mergeWhileIdle(): void {
    this.isMerging = true;
    this.mayLag = false;
    this.step(({ keysLeft }) => {
      this.isMerging = false;
      const isInterrupted = this.mayLag && !this.isDiskTight;
      if (keysLeft > 0 && !isInterrupted && !this.options.callbacks.closed) this.mergeWhileIdle();
    });
  }

  /** Merges until the scan load is reset, which happens when a memtable is completely merged. Writes do not interrupt it. */
  private mergeForScans(): void {
    const { callbacks, clock, state } = this.options;
    const counted = this.changeCount;
    this.isMerging = true;
    const next = (): void => {
      this.isMerging = false;
      if (!callbacks.closed && state.reader.isScanLoadHigh()) this.mergeForScans();
    };
    this.step(({ keysLeft }) => {
      if (keysLeft === 0) this.isMerging = false;
      else if (this.changeCount === counted) next();
      else clock.after(pace.store.stepMs, next);
    });
  }

  private step(done: (progress: MergeProgress) => void): void {
    const keys = this.stepKeys;
    this.options.state.mergeStep(keys, (progress) => {
      const fitting = nextStepRows(keys, progress.durationMs);
      if (progress.keysLeft > 0) this.stepKeys = Math.min(Math.max(fitting, stepKeysMin), stepKeysMax);
      done(progress);
    });
  }
}
