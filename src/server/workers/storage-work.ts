/** The storage operations that the inline runners and the worker threads have in common. */
import { WireError } from "../../../proto/status.js";
import { invariant } from "../../base/invariant.js";
import type { LogBatch } from "../raft-log/types.js";
import type { CheckStep } from "../sqlite/database.js";
import { ExportFailed } from "../sqlite/storage-errors.js";
import { readStateSummary } from "../state/file/inspect-state-file.js";
import type { CopyPace, HashResult, State, StateCopy } from "../state/types.js";
import type { CopyStep, HashOutcome, MergeProgress, StateSummary, TimedCheck } from "./runner-interfaces.js";

export function timedCheck(nowMs: () => number, check: () => CheckStep): TimedCheck {
  const startedMs = nowMs();
  return { ...check(), durationMs: nowMs() - startedMs };
}

export function timedMerge(nowMs: () => number, state: State, keysMax: number): MergeProgress {
  const startedMs = nowMs();
  return { keysLeft: state.mergeStep(keysMax), durationMs: nowMs() - startedMs };
}

export function catchExportFailure(write: () => void): ExportFailed | undefined {
  try {
    write();
  } catch (error) {
    if (error instanceof ExportFailed) return error;
    throw error;
  }
  return undefined;
}

/**
 * Runs `hash`. If `hash` throws a WireError, returns the error as a plain value, because an error loses its class when it is sent between
 * threads.
 */
export function hashOutcome(hash: () => HashResult): HashOutcome {
  try {
    return { kind: "hashed", result: hash() };
  } catch (error) {
    if (error instanceof WireError) return { kind: "refused", status: { code: error.code, message: error.message } };
    throw error;
  }
}

/** Returns the summary of a state file that was just exported. The file must contain a state. */
export function summarizeCopy(path: string): StateSummary {
  const facts = readStateSummary(path);
  invariant(facts !== undefined, "an exported copy of the state file must contain a state", { path });
  return facts;
}

/** Returns the total size of the entries' data, which metrics report as bytes written. */
export function batchBytes(batch: Pick<LogBatch, "entries">): number {
  return batch.entries.reduce((sum, { data }) => sum + data.byteLength, 0);
}

/** Applies entries to a copy of the state on the current thread. Only one copy is open at a time. */
export class CopyUpdater {
  private readonly open: (file: string) => StateCopy;
  private copy: StateCopy | undefined;

  constructor(open: (file: string) => StateCopy) {
    this.open = open;
  }

  /** Applies entries to the copy. If the disk is full, returns ExportFailed, and the copy can no longer be used. */
  apply({ file, entries, pace }: CopyStep): ExportFailed | undefined {
    if (this.copy?.file !== file) this.closeCopy();
    const copy = (this.copy ??= this.open(file));
    return catchExportFailure(() => copy.apply(entries, pace));
  }

  /** Makes the copy durable. If no entries were applied, there is nothing to do, because the export already synced the copy. */
  sync(pace: CopyPace): ExportFailed | undefined {
    return catchExportFailure(() => this.copy?.makeDurable(pace));
  }

  closeCopy(): void {
    this.copy?.close();
    this.copy = undefined;
  }
}
