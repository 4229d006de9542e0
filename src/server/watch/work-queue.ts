/**
 * Runs long synchronous jobs in time slices, and yields to the event loop between slices. One revision can hold a million changes. Handling
 * them all at once would block Raft heartbeats for longer than an election timeout.
 *
 * Jobs run one after another, so only one job at a time holds partial results in memory. A job can also reuse the cached results of earlier
 * jobs.
 */

/** A job, written as a generator. The job must yield whenever {@link Budget.spend} returns true. */
export type Work<Result = void> = Generator<void, Result, void>;

export interface Budget {
  /** Adds to the cost of the current slice. Returns true if the slice is used up. */
  spend(cost: number): boolean;
}

/**
 * Estimated costs of operations. One unit is about a microsecond. Estimates are used instead of a clock, so that the simulator stays
 * deterministic.
 */
export const costs = {
  skipChange: 0.1,
  skipWatcher: 0.3,
  serveWatcher: 5,
  sortKey: 0.5,
  matchChange: 2,
  readChange: 4,
  buildEvent: 0.5,
  readPrevious: 12,
  encodeEvent: 4,
  byte: 0.002,
} as const;

export interface WorkQueueOptions {
  /** Runs the callback in a later event-loop iteration. */
  readonly schedule: (work: () => void) => void;
  readonly sliceCostMax: number;
}

export class WorkQueue implements Budget {
  private readonly options: WorkQueueOptions;
  /** In order of arrival. */
  private readonly jobs = new Set<Work>();
  private running: Work | undefined;
  private spent = 0;
  /** Whether a slice is running or scheduled. */
  private isActive = false;

  constructor(options: WorkQueueOptions) {
    this.options = options;
  }

  get isIdle(): boolean {
    return !this.isActive;
  }

  spend(cost: number): boolean {
    this.spent += cost;
    return this.spent >= this.options.sliceCostMax;
  }

  /**
   * Resets the budget if the queue is idle. Without a reset, a new job gets only the budget that earlier jobs left over, even if those jobs
   * ran long ago.
   */
  refill(): void {
    if (!this.isActive) this.spent = 0;
  }

  /**
   * Adds a job, and starts it immediately if the queue is idle. If the job throws, the error propagates from this call or from the
   * scheduled callback that is running the job.
   */
  add(job: Work): void {
    this.jobs.add(job);
    if (!this.isActive) this.runSlice();
  }

  /** Makes the jobs that are added now wait for a scheduled slice. */
  postpone(): void {
    if (this.isActive) return;
    this.isActive = true;
    this.scheduleSlice();
  }

  /** Ends a job, and runs its `finally` blocks. A job that removes itself must then return. */
  remove(job: Work): void {
    if (this.jobs.delete(job) && job !== this.running) job.return();
  }

  clear(): void {
    for (const job of this.jobs) this.remove(job);
  }

  private runSlice(): void {
    this.isActive = true;
    for (const job of this.jobs) {
      if (this.spend(0)) return this.scheduleSlice();
      this.running = job;
      const { done } = job.next();
      this.running = undefined;
      if (done !== true) return this.scheduleSlice();
      this.jobs.delete(job);
    }
    this.isActive = false;
  }

  private scheduleSlice(): void {
    this.options.schedule(() => {
      this.spent = 0;
      this.runSlice();
    });
  }
}
