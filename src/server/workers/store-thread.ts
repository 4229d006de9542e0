/**
 * The store thread owns a member's files. It writes and syncs the Raft log, and applies committed entries to the state. The main thread
 * therefore never waits for an fsync or a checkpoint, which keeps heartbeats on time.
 *
 * The log and the state share one thread, because handing work to a second thread would double the time of a small put. As a result,
 * applying an entry may have to wait for the local log's fsync. This is acceptable, because etcd also waits for that fsync.
 */
import { type LogStoreOptions, openLogStore } from "../raft-log/log-store.js";
import type { InitialState, LogBatch, PipelinedLogStore } from "../raft-log/types.js";
import { openState, type StateOptions } from "../state/open-state.js";
import type { CheckpointPart, HeldReadPoint, ReadPointInfo, State } from "../state/types.js";
import {
  type PackedApplied,
  packApplied,
  packEntries,
  type RequestOrigin,
  transferList,
  unpackEntries,
} from "./packed-batches.js";
import type { ApplyTimes, CompactedStep, CompactionStep, TimedCheck } from "./runner-interfaces.js";
import { Stopwatch } from "./stopwatch.js";
import { compactUpToKnownRevision, timedCheck } from "./storage-work.js";
import { Pipeline } from "./sync-apply-pipeline.js";
import { opened, serve, Transferred } from "./thread-link.js";

/** A log batch or the log's initial state, in the form that is sent between threads. `entries` were packed by `packEntries`. */
type Packed<T> = Omit<T, "entries"> & { readonly entries: ArrayBuffer };

/** The subset of {@link StateOptions} that can be sent to a thread. */
export type StateThreadOptions = Omit<StateOptions, "onFailure">;

interface OpenState {
  readonly options: StateThreadOptions;
  /** Identifies the requests that this process has proposed. Only those requests need their full responses sent to the main thread. */
  readonly caller: RequestOrigin;
}

interface ApplyResponse {
  readonly applied: PackedApplied;
  readonly durationMs: number;
  readonly times: ApplyTimes;
}

const nowMs = (): number => performance.now();
let log: PipelinedLogStore | undefined;
let pipeline: Pipeline | undefined;
let state: State | undefined;
let caller: RequestOrigin | undefined;
const readPoints = new Map<number, HeldReadPoint>();

/** Queues work on the state. Work runs in submission order, and waits until the log is durable up to `index`. */
function enqueueStateWork<Result>(work: () => Result, index = 0): Promise<Result> {
  return new Promise((resolve, reject) => {
    opened(pipeline).perform(index, () => {
      try {
        resolve(work());
      } catch (error) {
        opened(pipeline).stop();
        reject(error);
      }
    });
  });
}

const handlers = {
  openLog: (options: LogStoreOptions): Transferred<Packed<InitialState>> => {
    log = openLogStore({ ...options, defersSync: true });
    pipeline = new Pipeline(log);
    const entries = packEntries(log.initial.entries);
    log.releaseEntries();
    return new Transferred({ ...log.initial, entries }, [entries]);
  },
  append: ({ entries, ...batch }: Packed<LogBatch>): Promise<{ readonly durationMs: number }> => {
    const startedMs = nowMs();
    return new Promise((resolve, reject) => {
      opened(pipeline).append({ ...batch, entries: unpackEntries(entries) }, (failure) => {
        if (failure === undefined) resolve({ durationMs: nowMs() - startedMs });
        else reject(failure);
      });
    });
  },
  switchStateFile: (file: string): void => opened(log).switchStateFile(file),
  checkLog: (rowsMax: number): TimedCheck => timedCheck(nowMs, () => opened(log).check(rowsMax)),
  openState: (request: OpenState): void => {
    state = openState(request.options);
    caller = request.caller;
  },
  apply: (packed: ArrayBuffer): Promise<Transferred<ApplyResponse>> => {
    const entries = unpackEntries(packed);
    return enqueueStateWork(() => {
      const startedMs = nowMs();
      const stopwatch = new Stopwatch(entries.length, nowMs);
      const results = opened(state).apply(entries, stopwatch);
      const durationMs = nowMs() - startedMs;
      const applied = packApplied(results, caller);
      return new Transferred({ applied, durationMs, times: stopwatch.times }, transferList(applied));
    }, entries.at(-1)?.index);
  },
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
  compactStep: (request: CompactionStep): Promise<{ readonly more: boolean; readonly step: CompactedStep }> =>
    enqueueStateWork(() => {
      const stopwatch = new Stopwatch(0, nowMs);
      const more = compactUpToKnownRevision(opened(state), request, stopwatch);
      return { more, step: stopwatch.compacted };
    }),
  // The log already records the new file name, so the commit callback has nothing to do.
  switchFile: (file: string): Promise<void> => enqueueStateWork(() => opened(state).switchFile(file, () => undefined)),
};

export type StoreWork = typeof handlers;

serve(handlers, () => {
  log?.close();
  for (const held of readPoints.values()) held.release();
  state?.close();
});
