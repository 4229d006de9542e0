/**
 * The store thread owns a member's files. It writes and syncs the Raft log, and applies committed entries to the state. The main thread
 * therefore never waits for an fsync or a checkpoint, which keeps heartbeats on time.
 *
 * The log and the state share one thread, because handing work to a second thread would double the time of a small put. As a result,
 * applying an entry may have to wait for the local log's fsync. This is acceptable, because etcd also waits for that fsync.
 * The log does not wait for a long apply, which pauses regularly to serve it. Elections and commits depend on that.
 */

import type { Entry } from "../raft/types.js";
import { type LogStoreOptions, openLogStore } from "../raft-log/log-store.js";
import type { InitialState, LogBatch, LogRead, PipelinedLogStore } from "../raft-log/types.js";
import { openState, type StateOptions } from "../state/file/open-state.js";
import type { RecentMemory } from "../state/index/memory.js";
import type { CheckpointPart, HeldReadPoint, ReadPointInfo, Repairs, State } from "../state/types.js";
import { type PackedApplied, packApplied, packEntries, transferList, unpackEntries } from "./packed-batches.js";
import {
  type CompactedStep,
  type CompactionStep,
  type MergeProgress,
  storeActivity,
  type TimedCheck,
} from "./runner-interfaces.js";
import { Stopwatch } from "./stopwatch.js";
import { batchBytes, timedCheck, timedMerge } from "./storage-work.js";
import { Pipeline } from "./sync-apply-pipeline.js";
import { Deferred, Transferred } from "./thread-link.js";
import { opened, serve, type ThreadServer } from "./thread-server.js";
import { buffersOf, isParcel, type Parcel } from "./transfer-buffer.js";
import { UnappliedEntries } from "./unapplied-entries.js";

/** A log batch or the log's initial state, in the form that is sent between threads. `entries` were packed by `packEntries`. */
type Packed<T> = Omit<T, "entries"> & { readonly entries: Parcel };

/** The subset of {@link StateOptions} that can be sent to a thread. */
export type StateThreadOptions = Omit<StateOptions, "onFailure">;

const nowMs = (): number => performance.now();
let log: PipelinedLogStore | undefined;
let pipeline: Pipeline | undefined;
let state: State | undefined;
let recent: RecentMemory | undefined;
/** Holds a value of {@link storeActivity}. The main thread reads it, because a busy thread cannot respond. */
let activity: Int32Array | undefined;
/** When the current run of consecutive applies has to serve the log. */
let logDueMs: number | undefined;
const unapplied = new UnappliedEntries();
const readPoints = new Map<number, HeldReadPoint>();

/** Queues work on the state. Work runs in submission order, and waits until the log is durable up to `index`. */
function enqueueStateWork<Result>(work: () => Result, index = 0): Promise<Result> {
  return new Promise((resolve, reject) => {
    opened(pipeline).perform(index, () => {
      try {
        resolve(opened(pipeline).run(work));
      } catch (error) {
        reject(error);
      }
      if (!opened(pipeline).hasRunnableWork()) logDueMs = undefined;
    });
  });
}

/** The result of work that may have written to the state file. */
export interface Written<Result> {
  readonly result: Result;
  /** Number of pages added to the SQLite WAL since the last report. Undefined while the transaction is still open. */
  readonly pages: number | undefined;
  /** All slots for memtables, if there are new ones. */
  readonly tables: readonly ArrayBufferLike[] | undefined;
}

let reportedFrames = 0;
let reportedTables = 0;

function written<Result>(result: Result): Written<Result> {
  const slots = opened(recent).tables;
  const tables = slots.length > reportedTables ? [...slots] : undefined;
  reportedTables = slots.length;
  return { result, pages: newWalPages(), tables };
}

function newWalPages(): number | undefined {
  const frames = opened(state).walFrames();
  if (frames === undefined) return undefined;
  // The WAL starts again at its first frame after a complete checkpoint.
  const pages = frames >= reportedFrames ? frames - reportedFrames : frames;
  reportedFrames = frames;
  return pages;
}

/**
 * A batch up to this size is applied as soon as it arrives. Overlapping it with the next sync of the log would cost more than it saves,
 * because that sync would have to run on another thread.
 */
const quickBytesMax = 2048;

type AppliedReply = Transferred<PackedApplied>;

/** An election needs about four log writes in a row, which together must take much less than an election timeout. */
const logWaitMsMax = 50;
/** These requests use only the log. All work that uses the state's connection is queued, so it cannot start inside an apply. */
const logRequests = new Set<keyof StoreWork>(["append", "switchStateFile", "readLog", "checkLog", "limitLogWal"]);

function serveLogIfDue(): void {
  if (logDueMs === undefined || nowMs() < logDueMs) return;
  Atomics.store(opened(activity), 0, storeActivity.writingLogInApply);
  server.serveWaiting(logRequests, () => opened(pipeline).syncNow());
  Atomics.store(opened(activity), 0, storeActivity.applying);
  logDueMs = nowMs() + logWaitMsMax;
}

function apply(entries: readonly Entry[]): AppliedReply {
  const startedMs = nowMs();
  const stopwatch = new Stopwatch(nowMs, serveLogIfDue);
  logDueMs ??= startedMs + logWaitMsMax;
  Atomics.store(opened(activity), 0, storeActivity.applying);
  opened(log).recordCommit(entries.at(-1)?.index ?? 0);
  const applied = opened(state).apply(entries, stopwatch);
  Atomics.store(opened(activity), 0, storeActivity.other);
  if (!opened(pipeline).hasRunnableWork()) logDueMs = undefined;
  const durationMs = nowMs() - startedMs;
  const { pages, tables } = written(undefined);
  const packed = packApplied({ applied, durationMs, times: stopwatch.times, pages, tables });
  return new Transferred(packed, transferList(packed));
}

/** Responds with the time until the batch is durable, in ms. */
function append(batch: LogBatch): Deferred<number> {
  const startedMs = nowMs();
  unapplied.appended(batch.entries);
  return new Deferred((respond, fail) =>
    opened(pipeline).append(batch, (failure) => (failure === undefined ? respond(nowMs() - startedMs) : fail(failure))),
  );
}

function unpackBatch(batch: Packed<LogBatch> | Parcel): LogBatch {
  if (!isParcel(batch)) return { ...batch, entries: unpackEntries(batch.entries) };
  const entries = unpackEntries(batch);
  return { entries, hardState: undefined, truncateFrom: undefined, compact: undefined, install: undefined };
}

const handlers = {
  openLog: (options: LogStoreOptions): Transferred<Packed<InitialState> & { readonly lastIndex: number }> => {
    log = openLogStore({ ...options, defersSync: true, smallPages: true });
    pipeline = new Pipeline(log);
    const entries = packEntries(log.initial.entries);
    log.releaseEntries();
    return new Transferred({ ...log.initial, entries, lastIndex: log.durableIndex }, buffersOf(entries));
  },
  /** A batch that has only entries may be sent as their parcel. */
  append: (batch: Packed<LogBatch> | Parcel): Deferred<number> => append(unpackBatch(batch)),
  switchStateFile: (file: string): void => opened(log).switchStateFile(file),
  readLog: (range: LogRead): Transferred<Parcel> => {
    const entries = packEntries(opened(log).read(range));
    return new Transferred(entries, buffersOf(entries));
  },
  checkLog: (rowsMax: number): TimedCheck => timedCheck(nowMs, () => opened(log).check(rowsMax)),
  limitLogWal: (bytesMax: number): void => opened(log).limitWal(bytesMax),
  openState: (options: StateThreadOptions & { readonly activity: Int32Array }): Written<void> => {
    state = openState(options);
    ({ recent, activity } = options);
    return written(undefined);
  },
  /** `range` has the first and the last index, because a string is the cheapest message. */
  apply: (range: `${number} ${number}`): AppliedReply | Promise<AppliedReply> => {
    const [from = 0, index = 0] = range.split(" ").map(Number);
    const entries = unapplied.take(from, index, opened(log));
    const isQuick = batchBytes({ entries }) <= quickBytesMax && opened(pipeline).canRunAtOnce(index);
    return isQuick ? opened(pipeline).run(() => apply(entries)) : enqueueStateWork(() => apply(entries), index);
  },
  commit: (): Promise<Written<void>["pages"]> =>
    enqueueStateWork(() => {
      opened(state).commit();
      return newWalPages();
    }),
  mergeStep: (keysMax: number): Promise<Written<MergeProgress>> =>
    enqueueStateWork(() => written(timedMerge(nowMs, opened(state), keysMax))),
  repair: (repairs: Repairs): Promise<Written<void>> => enqueueStateWork(() => written(opened(state).repair(repairs))),
  makeDurable: (): Promise<number> => enqueueStateWork(() => opened(state).makeDurable()),
  checkpoint: (part: CheckpointPart): Promise<void> => enqueueStateWork(() => opened(state).checkpoint(part)),
  /** Opens a read point, a read transaction that holds one view of the state. */
  holdReadPoint: (id: number): Promise<ReadPointInfo | undefined> =>
    enqueueStateWork(() => {
      const held = opened(state).holdReadPoint();
      if (held !== undefined) readPoints.set(id, held);
      return held?.facts;
    }),
  releaseReadPoint: (id: number): void => {
    opened(readPoints.get(id)).release();
    readPoints.delete(id);
  },
  compactStep: (request: CompactionStep): Promise<Written<{ readonly more: boolean; readonly step: CompactedStep }>> =>
    enqueueStateWork(() => {
      const stopwatch = new Stopwatch(nowMs);
      const more = opened(state).compactStep(request.rowsMax, stopwatch, request.compactRevision);
      return written({ more, step: stopwatch.compacted });
    }),
  // The log already records the new file name, so the commit callback has nothing to do.
  switchFile: (file: string): Promise<Written<void>> =>
    enqueueStateWork(() => {
      opened(state).switchFile(file, () => undefined);
      unapplied.discardThrough(opened(state).reader.appliedIndex());
      return written(undefined);
    }),
};

export type StoreWork = typeof handlers;

function close(): void {
  log?.close();
  for (const held of readPoints.values()) held.release();
  state?.close();
}

const server: ThreadServer = serve(handlers, close, "apply");
