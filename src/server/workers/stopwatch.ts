/** Times each entry on the thread that applies it, and decodes the timings for metrics. */
import type { CommandResult, StateProbe } from "../state/types.js";
import type { ApplyTimes, CompactedStep } from "./runner-interfaces.js";

export interface AppliedCommand {
  readonly at: number;
  /** The name used in proto/internal/command.proto. */
  readonly operation: string;
  readonly succeeded: boolean;
  readonly durationMs: number;
}

const noCommand = 255;

export class Stopwatch implements StateProbe {
  readonly onProgress: (() => void) | undefined;
  private deletedRevisions = 0;
  private readonly startedMs: number;
  private readonly nowMs: () => number;
  private readonly durationsMs: Float64Array;
  private readonly codes: Uint8Array;
  private readonly operations: string[] = [];
  private lastMs: number;
  private at = 0;

  constructor(entries: number, nowMs: () => number, onProgress?: () => void) {
    this.onProgress = onProgress;
    this.nowMs = nowMs;
    this.durationsMs = new Float64Array(entries);
    this.codes = new Uint8Array(entries);
    this.startedMs = nowMs();
    this.lastMs = this.startedMs;
  }

  applied(operation: string | undefined, result: CommandResult): void {
    const nowMs = this.nowMs();
    this.durationsMs[this.at] = nowMs - this.lastMs;
    this.codes[this.at] =
      operation === undefined ? noCommand : this.operationCode(operation) + (result.kind === "ok" ? 0 : 1);
    this.lastMs = nowMs;
    this.at += 1;
  }

  deleted(revisions: number): void {
    this.deletedRevisions += revisions;
  }

  get times(): ApplyTimes {
    return { durationsMs: this.durationsMs, codes: this.codes, operations: this.operations };
  }

  /** The number of deleted changes and the elapsed time. Meaningful only if this stopwatch timed a compaction step. */
  get compacted(): CompactedStep {
    return { deletedRevisions: this.deletedRevisions, durationMs: this.nowMs() - this.startedMs };
  }

  private operationCode(operation: string): number {
    const known = this.operations.indexOf(operation);
    return 2 * (known < 0 ? this.operations.push(operation) - 1 : known);
  }
}

/** Yields the commands of a batch in order. */
export function* commandsIn({ durationsMs, codes, operations }: ApplyTimes): Generator<AppliedCommand> {
  for (const [at, code] of codes.entries()) {
    const operation = operations[code >> 1];
    if (code === noCommand || operation === undefined) continue;
    yield { at, operation, succeeded: (code & 1) === 0, durationMs: durationsMs[at] ?? 0 };
  }
}
