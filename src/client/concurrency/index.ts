/**
 * The `litecd/concurrency` entry point: locks, semaphores, elections, work queues, barriers and software transactional memory (STM). All
 * are built on the SDK's public API.
 *
 * @module litecd/concurrency
 */

export { barrier, type Entered } from "./barrier.js";
export { LockLostError, type LockLostReason } from "./claim.js";
export { campaign, leader, observeLeader } from "./election.js";
export { type SessionOptions, session } from "./lease-session.js";
export { lock, readLock, semaphore, tryLock, withLock, writeLock } from "./lock.js";
export { createQueue } from "./queue/queue.js";
export type {
  AddedJob,
  AddOptions,
  DeadJob,
  Job,
  JobWrites,
  Queue,
  QueueOptions,
  QueueSize,
  ScheduleOptions,
  WorkOptions,
} from "./queue/types.js";
export { NonRetryableError } from "./queue/types.js";
export { type LeadOptions, runWhileLeading } from "./run-while-leading.js";
export type { Isolation, StmEntry, StmOptions, StmTransaction } from "./stm.js";
export { stm } from "./stm.js";
export type { Held, Leadership, LockOptions, Name, WithLockOptions } from "./types.js";
export type { Patience } from "./wait-scope.js";
