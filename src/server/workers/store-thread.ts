/**
 * The store thread owns a member's files. It writes and syncs the Raft log, and applies committed entries to the state. The main thread
 * therefore never waits for an fsync or a checkpoint, which keeps heartbeats on time.
 *
 * The log and the state share one thread, because handing work to a second thread would double the time of a small put. As a result,
 * applying an entry may have to wait for the local log's fsync. This is acceptable, because etcd also waits for that fsync.
 */
import type { HardState, LogCompaction, SnapshotMeta } from "../raft/types.js";
import { type LogStoreOptions, openLogStore } from "../raft-log/log-store.js";
import type { InitialState, PipelinedLogStore } from "../raft-log/types.js";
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
import { type HandlerResult, opened, serve } from "./thread-link.js";

/** A log batch in the form that is sent between threads. `entries` were packed by `packEntries`. */
interface PackedBatch {
  readonly hardState: HardState | undefined;
  readonly truncateFrom: number | undefined;
  readonly entries: ArrayBuffer;
  readonly compact: LogCompaction | undefined;
  readonly install: SnapshotMeta | undefined;
}

/** The contents of the log when it was opened. `entries` were packed by `packEntries`. */
interface PackedInitial extends Omit<InitialState, "entries"> {
  readonly entries: ArrayBuffer;
}

/** The subset of {@link StateOptions} that can be sent to a thread. */
export type StateThreadOptions = Omit<StateOptions, "onFailure">;

interface OpenState {
  readonly options: StateThreadOptions;
  /** Identifies the requests that this process has proposed. Only those requests need their full responses sent to the main thread. */
  readonly caller: RequestOrigin;
}

export interface StoreWork {
  readonly openLog: { readonly request: LogStoreOptions; readonly response: PackedInitial };
  readonly append: { readonly request: PackedBatch; readonly response: { readonly durationMs: number } };
  readonly switchStateFile: { readonly request: string; readonly response: undefined };
  readonly checkLog: { readonly request: number; readonly response: TimedCheck };
  readonly openState: { readonly request: OpenState; readonly response: undefined };
  readonly apply: {
    readonly request: ArrayBuffer;
    readonly response: { readonly applied: PackedApplied; readonly durationMs: number; readonly times: ApplyTimes };
  };
  readonly makeDurable: { readonly request: undefined; readonly response: number };
  readonly checkpoint: { readonly request: CheckpointPart; readonly response: undefined };
  /** The request is the ID of a read point, an open read transaction that holds one view of the state. */
  readonly holdReadPoint: { readonly request: number; readonly response: ReadPointInfo | undefined };
  readonly releaseReadPoint: { readonly request: number; readonly response: undefined };
  readonly compactStep: {
    readonly request: CompactionStep;
    readonly response: { readonly more: boolean; readonly step: CompactedStep };
  };
  readonly switchFile: { readonly request: string; readonly response: undefined };
}

const nowMs = (): number => performance.now();
let log: PipelinedLogStore | undefined;
let pipeline: Pipeline | undefined;
let state: State | undefined;
let caller: RequestOrigin | undefined;
const readPoints = new Map<number, HeldReadPoint>();

/** Queues work on the state. Work runs in submission order, and waits until the log is durable up to `index`. */
function enqueueStateWork<Result>(work: () => HandlerResult<Result>, index = 0): Promise<HandlerResult<Result>> {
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

serve<StoreWork>(
  {
    openLog: (options) => {
      log = openLogStore({ ...options, defersSync: true });
      pipeline = new Pipeline(log);
      const entries = packEntries(log.initial.entries);
      log.releaseEntries();
      return { response: { ...log.initial, entries }, transfer: [entries] };
    },
    append: ({ entries, ...batch }) => {
      const startedMs = nowMs();
      return new Promise((resolve, reject) => {
        opened(pipeline).append({ ...batch, entries: unpackEntries(entries) }, (failure) => {
          if (failure === undefined) resolve({ response: { durationMs: nowMs() - startedMs } });
          else reject(failure);
        });
      });
    },
    switchStateFile: (file) => {
      opened(log).switchStateFile(file);
      return { response: undefined };
    },
    checkLog: (rowsMax) => ({ response: timedCheck(nowMs, () => opened(log).check(rowsMax)) }),
    openState: (request) => {
      state = openState(request.options);
      caller = request.caller;
      return { response: undefined };
    },
    apply: (packed) => {
      const entries = unpackEntries(packed);
      return enqueueStateWork(() => {
        const startedMs = nowMs();
        const stopwatch = new Stopwatch(entries.length, nowMs);
        const results = opened(state).apply(entries, stopwatch);
        const durationMs = nowMs() - startedMs;
        const applied = packApplied(results, caller);
        return { response: { applied, durationMs, times: stopwatch.times }, transfer: transferList(applied) };
      }, entries.at(-1)?.index);
    },
    makeDurable: () => enqueueStateWork(() => ({ response: opened(state).makeDurable() })),
    checkpoint: (part) =>
      enqueueStateWork(() => {
        opened(state).checkpoint(part);
        return { response: undefined };
      }),
    holdReadPoint: (id) =>
      enqueueStateWork(() => {
        const held = opened(state).holdReadPoint();
        if (held !== undefined) readPoints.set(id, held);
        return { response: held?.facts };
      }),
    releaseReadPoint: (id) => {
      opened(readPoints.get(id)).release();
      readPoints.delete(id);
      return { response: undefined };
    },
    compactStep: (request) =>
      enqueueStateWork(() => {
        const stopwatch = new Stopwatch(0, nowMs);
        const more = compactUpToKnownRevision(opened(state), request, stopwatch);
        return { response: { more, step: stopwatch.compacted } };
      }),
    switchFile: (file) =>
      enqueueStateWork(() => {
        // The log already records the new file name, so the commit callback has nothing to do.
        opened(state).switchFile(file, () => undefined);
        return { response: undefined };
      }),
  },
  () => {
    log?.close();
    for (const held of readPoints.values()) held.release();
    state?.close();
  },
);
