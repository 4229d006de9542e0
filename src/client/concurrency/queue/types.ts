/** Public types of the work queue. */
import type { Codec, Compare, Op, StandardSchema } from "../../index.js";
import type { Patience } from "../wait-scope.js";

/** Options of `createQueue`. Without a schema or a codec, a job's data is any JSON value. */
export interface QueueOptions<T, Input = never> {
  /** Validates a job's data, which is stored as JSON, when it is added and when it is delivered. */
  readonly schema?: StandardSchema<T, Input> | undefined;
  /** Converts a job's data to and from bytes, instead of `schema`. */
  readonly codec?: Codec<T, Input> | undefined;
  /** Number of failed attempts after which a job is dead. A job that kills its workers is dead only after an attempt alone. Default: 5. */
  readonly maxAttempts?: number | undefined;
  /** Delay after a failed attempt, by the workers' clocks. Default: 2, 4, 8 and so on, up to 300. */
  readonly retryDelaySeconds?: number | ((attempt: number) => number) | undefined;
  /** Minimum time for which a completed job's ID prevents a duplicate, in whole seconds, and at least 60. Default: 3600. */
  readonly keepIdsSeconds?: number | undefined;
}

/** Options of a queue's `add`. The call is repeated after a lost response, for `timeoutMs`, which defaults to 30 s. */
export interface AddOptions extends Patience {
  /** Makes the call idempotent: nothing is added if a job with this ID is pending, dead or recently completed. Default: a UUID. */
  readonly id?: string | undefined;
  /** Conditions, such as a leader's `guard()`. If one is false, the call rejects with a ConflictError. */
  readonly if?: readonly Compare[] | undefined;
  /** Like `at`, with the time that is this long after the call, by this machine's clock. */
  readonly delaySeconds?: number | undefined;
  /** Delays the job until the clock of a worker has reached this time. */
  readonly at?: Date | undefined;
}

/** Options of a queue's `schedule`, which needs either `everySeconds` or `next`. */
export interface ScheduleOptions {
  /** The period. Periods count from 1970 in UTC, so 86400 means each midnight in UTC. */
  readonly everySeconds?: number | undefined;
  /** Returns the first time after `after`, or nothing to end the schedule. It must give the same result in every replica. */
  readonly next?: ((after: Date) => Date | null | undefined) | undefined;
  /** Stops this replica's part in the schedule. */
  readonly signal?: AbortSignal | undefined;
  /** Called if the job's data cannot be made, or the cluster is unavailable. By default, the error is logged or becomes a process warning. */
  readonly onError?: ((error: Error) => void) | undefined;
}

/** A handler throws this error to make its job dead at once, without further attempts. */
export class NonRetryableError extends Error {
  /** The name of the class. */
  override readonly name: string = "NonRetryableError";
}

/** The result of a queue's `add`. */
export interface AddedJob {
  /** The job's ID. */
  readonly id: string;
  /** True if the ID was known before this call. After a lost response, a duplicate cannot be recognized, and this is false. */
  readonly isDuplicate: boolean;
}

/** Options of a queue's `work`. */
export interface WorkOptions {
  /** Maximum number of jobs that run at once, up to 1000. Default: 1. */
  readonly concurrency?: number | undefined;
  /** TTL of the workers' leases, in seconds. If this process dies, its jobs are delivered again after this time. Default: 10. */
  readonly ttl?: number | undefined;
  /** Time for the running jobs to finish once `signal` has aborted. Then their own signals abort. Default: 20. */
  readonly graceSeconds?: number | undefined;
  /** Stops the workers: they take no more jobs, and let the running ones finish. */
  readonly signal?: AbortSignal | undefined;
  /** Called for each failed attempt, with its error as the `cause`, and while the workers wait for the cluster. By default, the error is logged or becomes a process warning. */
  readonly onError?: ((error: Error) => void) | undefined;
}

/** One attempt at a job. */
export interface Job<T> {
  /** The job's ID. */
  readonly id: string;
  /** The job's data. */
  readonly data: T;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The revision of the claim. Later attempts have greater tokens. */
  readonly fencingToken: bigint;
  /**
   * Aborts when the claim is lost, or the grace period of a shutdown ends. A handler that returns after that may have stopped early. Its job
   * is delivered again, unless it has called `complete`.
   */
  readonly signal: AbortSignal;
  /** Returns a transaction compare that succeeds only while this attempt has the claim. */
  guard(): Compare;
  /**
   * Completes the job in one transaction with `writes`. Rejects with a LockLostError if the claim was lost, and with a ConflictError if a
   * condition is false. Nothing is written then.
   */
  complete(writes?: JobWrites): Promise<void>;
}

/** The application's part of the transaction that completes a job. */
export interface JobWrites {
  /** Further conditions. */
  readonly if?: readonly Compare[] | undefined;
  /** The operations, such as `op.put(key, result)`. */
  readonly then: readonly Op[];
}

/** A job that has used all its attempts. */
export interface DeadJob<T> {
  /** The job's ID. */
  readonly id: string;
  /** The job's data. Accessing it throws if it cannot be decoded. */
  readonly data: T;
  /** The number of attempts. */
  readonly attempts: number;
  /** The message of the last error. */
  readonly error: string;
}

/** The numbers of jobs in a queue. */
export interface QueueSize {
  /** Jobs that are waiting, running or delayed. */
  readonly pending: number;
  /** Jobs that a worker can take now. */
  readonly waiting: number;
  /** Jobs that wait for their time or for a retry. A job that is due counts here until a worker notices. */
  readonly delayed: number;
  /** Jobs that a worker has claimed. */
  readonly running: number;
  /** Jobs that have used all their attempts. */
  readonly dead: number;
}

/** A work queue. It holds no resources, so it need not be closed. */
export interface Queue<T, Input = never> {
  /**
   * Adds a job at the end. Jobs are queued in the order of these calls, even if the calls are not awaited one by one. One call of `work`
   * starts them in that order, and several do so only roughly.
   */
  add(data: T | Input, options?: AddOptions): Promise<AddedJob>;
  /**
   * Adds one job per period, however many replicas make this call. `data` may be a function of the period's time. Periods that pass while no
   * replica runs result in a single job, for the last of them. Resolves once the signal has aborted or the client was closed, or when `next` returns nothing.
   */
  schedule(
    name: string,
    data: T | Input | ((time: Date) => T | Input | Promise<T | Input>),
    options: ScheduleOptions,
  ): Promise<void>;
  /**
   * Calls `handler` for each job, through outages and alarms of any length. The job is completed when the handler returns, and retried if it throws.
   * Resolves once the signal has aborted or the client was closed, and the handlers have ended. Rejects if the server refuses the worker.
   */
  work(handler: (job: Job<T>) => unknown, options?: WorkOptions): Promise<void>;
  /** Counts the jobs by state. This reads the key of every waiting job. */
  size(options?: Patience): Promise<QueueSize>;
  /** Yields the dead jobs, ordered by ID. They stay until they are retried or discarded. */
  dead(options?: Patience): AsyncIterable<DeadJob<T>>;
  /** Adds a dead job again, with a new set of attempts. Resolves with false if no dead job has this ID. */
  retry(id: string, options?: Patience): Promise<boolean>;
  /** Deletes a dead job. Resolves with false if no dead job has this ID. */
  discard(id: string, options?: Patience): Promise<boolean>;
}
