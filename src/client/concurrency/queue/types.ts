/** Public types of the work queue. */
import type { Codec, Compare, Op, StandardSchema } from "../../index.js";
import type { Patience } from "../wait-scope.js";

/** Options of `createQueue`. Without a schema or a codec, a job's data is any JSON value. */
export interface QueueOptions<T, Input = never> {
  /** Validates a job's data, which is stored as JSON, when it is added and when it is delivered. */
  readonly schema?: StandardSchema<T, Input> | undefined;
  /** Converts a job's data to and from bytes, instead of `schema`. */
  readonly codec?: Codec<T, Input> | undefined;
  /** Number of attempts after which a job is dead. An attempt counts even if its worker dies. Default: 5. */
  readonly maxAttempts?: number | undefined;
  /**
   * Minimum delay after a failed attempt. Unless it is 0, it is rounded up to whole seconds, and to at least 2. Default: 2, 4, 8 and so on,
   * up to 300.
   */
  readonly retryDelaySeconds?: number | ((attempt: number) => number) | undefined;
  /** Minimum time for which a completed job's ID prevents a duplicate, in whole seconds, and at least 60. Default: 3600. */
  readonly keepIdsSeconds?: number | undefined;
}

/** Options of a queue's `add`. The call is repeated after a lost response, for `timeoutMs`, which defaults to 30 s. */
export interface AddOptions extends Patience {
  /** Makes the call idempotent: nothing is added if a job with this ID is waiting, running, dead or recently completed. Default: a UUID. */
  readonly id?: string | undefined;
  /** Conditions, such as a leader's `guard()`. If one is false, the call rejects with a ConflictError. */
  readonly if?: readonly Compare[] | undefined;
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
  /** Stops the workers. A job that then throws goes back to the queue at once, and its attempt does not count. */
  readonly signal?: AbortSignal | undefined;
  /** Called for each failed attempt, with its error as the `cause`. By default, the error is logged or becomes a process warning. */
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
   * Aborts when the worker's lease is lost or the workers are stopped. If a handler uses this signal and returns after the abort, it may
   * have stopped early. Its job is then delivered again, unless it has called `complete`.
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
  /** Jobs that have used all their attempts. */
  readonly dead: number;
}

/** A work queue. It holds no resources, so it need not be closed. */
export interface Queue<T, Input = never> {
  /** Adds a job at the end. Jobs are delivered in the order of these calls, even if the calls are not awaited one by one. */
  add(data: T | Input, options?: AddOptions): Promise<AddedJob>;
  /**
   * Calls `handler` for each job, through outages of any length. The job is completed when the handler returns, and retried if it throws.
   * Resolves once the signal has aborted or the client was closed, and the handlers have ended. Rejects if the server refuses the worker.
   */
  work(handler: (job: Job<T>) => unknown, options?: WorkOptions): Promise<void>;
  /** Counts the jobs. */
  size(options?: Patience): Promise<QueueSize>;
  /** Yields the dead jobs, ordered by ID. They stay until they are retried or discarded. */
  dead(options?: Patience): AsyncIterable<DeadJob<T>>;
  /** Adds a dead job again, with a new set of attempts. Resolves with false if no dead job has this ID. */
  retry(id: string, options?: Patience): Promise<boolean>;
  /** Deletes a dead job. Resolves with false if no dead job has this ID. */
  discard(id: string, options?: Patience): Promise<boolean>;
}
