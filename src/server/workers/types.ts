/**
 * Durable work, behind callbacks, so that the replica does not notice whether it runs in this thread (inline.ts) or in
 * others (threaded.ts). Work is performed in the order it is given. The first failure is told to the owner's `onFatal`;
 * after it no `done` is called, except that of `close`.
 */
import type { WireStatus } from "../../../proto/status.js";
import type { Entry } from "../raft/types.js";
import type { LogBatch } from "../raft-log/types.js";
import type { CheckStep } from "../sqlite/database.js";
import type { ExportFailed } from "../sqlite/failure.js";
import type { Reception, StateFileFacts } from "../state/inspect.js";
import type {
  Applied,
  CommandResult,
  Compaction,
  CopyPace,
  HashResult,
  StateProbe,
  StateReader,
} from "../state/types.js";

export interface LogRunner {
  /** Calls `done` once the batch is durable. Batches are performed in the order they are given. */
  append(batch: LogBatch, done: () => void): void;
  /** Points at another state file; calls `done` once that is durable. */
  switchStateFile(file: string, done: () => void): void;
  /** Reads some entries again, and holds them against their checksums. */
  check(rowsMax: number, done: (step: TimedCheck) => void): void;
  /**
   * The caller closes the state next: when that is closed, everything given before is performed, and the log is closed,
   * too.
   */
  close(done: () => void): void;
}

/**
 * Work on the state. Apart from copies, hashes and `receive`, which hold nothing up, it is performed in the order
 * given.
 */
export interface StateRunner {
  /** Readable at once and without waiting, at least as fresh as the last `done` of `apply`. Stays valid over `open`. */
  readonly reader: StateReader;
  /** Name of the file that is open. */
  readonly file: string;
  /** Calls `done` with one result an entry once the whole range is applied. */
  apply(entries: readonly Entry[], done: (applied: readonly Applied[]) => void): void;
  /** Makes everything applied so far survive a power cut; calls `done` with that applied index. */
  makeDurable(done: (appliedIndex: number) => void): void;
  /** Reads some rows again, and holds them against what else is stored. */
  check(rowsMax: number, done: (step: TimedCheck) => void): void;
  /** One step of physical compaction. */
  compactStep(step: CompactionStep, done: (progress: CompactionProgress) => void): void;
  /** Called when there may be time: moves pages from the write-ahead log into the file. */
  checkpoint(): void;
  /** Frees the disk space of the write-ahead log soon, unless a long read is using it. */
  truncateWal(): void;
  /** Bytes of the write-ahead log's file. It grows while a long read keeps it from being emptied. */
  walBytes(): number;
  /**
   * Writes a compact, consistent, durable copy; its facts, or why it could not be written (nothing is left behind
   * then).
   */
  exportTo(path: string, done: (result: StateFacts | ExportFailed) => void): void;
  /**
   * Holds the latest commit, so that it can be read while later entries are applied. Undefined if a snapshot needs `exportTo` instead:
   * the cluster's version needs an older schema, or this runner has no read points.
   */
  holdReadPoint(done: (image: StateImage | undefined) => void): void;
  /**
   * Applies entries to a copy in the data directory that `exportTo` has written, or says that there was no room for
   * them. The copy stays open for more, until it is left or takes the place of the state with `open`. Holds up nothing.
   */
  applyToCopy(step: CopyStep, done: (failure: ExportFailed | undefined) => void): void;
  /** Makes the entries that were applied to the copy survive a power cut, or reports that there was no space. */
  syncCopy(done: (failure: ExportFailed | undefined) => void): void;
  /** Closes the copy that entries were applied to, if there is one: it can be deleted then. */
  leaveCopy(done: () => void): void;
  /** etcd's HashKV over what a reader at this revision sees (0: the newest); a large state takes seconds. */
  hashKv(revision: number, done: (outcome: HashOutcome) => void): void;
  /** The same as it was before a compaction, at its revision; undefined if some of that is deleted. */
  hashCompaction(compaction: Compaction, done: (hash: HashResult | undefined) => void): void;
  /** Hash over the whole state; comparable between members of this implementation only. */
  hashAll(done: (hash: number) => void): void;
  /** Reads a state file that came from elsewhere, and brings one of an older litecd up to date. */
  receive(path: string, done: (reception: Reception) => void): void;
  /** Switches to another state file of the data directory and deletes the old one. Nothing may be applied meanwhile. */
  open(file: string, done: () => void): void;
  /** Calls `done` when everything given before is performed and the files are closed. */
  close(done: () => void): void;
}

/** The bytes of a state file as of the entry with this index and term. */
export interface StateImage {
  readonly index: number;
  readonly term: number;
  readonly sizeBytes: number;
  /** Fills `target` with the bytes at `position`. */
  read(target: Uint8Array, position: number): Promise<void>;
  /** Resolves when the disk space that the image held is free again. */
  close(): Promise<void>;
}

export interface CompactionStep {
  readonly rowsMax: number;
  /**
   * Nothing is deleted if the state is compacted further than this: the caller has not learned of that compaction yet.
   */
  readonly compactRevision: number;
}

export interface CompactionProgress {
  /** False when nothing is left to do. */
  readonly more: boolean;
  /** How long nothing could be applied. */
  readonly durationMs: number;
}

export interface TimedCheck extends CheckStep {
  readonly durationMs: number;
}

export type StateFacts = StateFileFacts;

/** What a copy is still to learn. */
export interface CopyStep {
  readonly file: string;
  readonly entries: readonly Entry[];
  /** How urgent it is: in a pause of applying, what can be done later is left for later. */
  readonly pace: CopyPace;
}

/** Refused: the revision is compacted or in the future. */
export type HashOutcome =
  | { readonly kind: "hashed"; readonly result: HashResult }
  | { readonly kind: "refused"; readonly status: WireStatus };

/** Told how long durable work took, in milliseconds; for metrics. */
export interface WorkObserver {
  logAppended(durationMs: number, bytes: number): void;
  stateApplied(batch: AppliedBatch): void;
  /** A step of a compaction is done. */
  compactedStep(step: CompactedStep): void;
  /** The scrubber has read so many bytes. */
  scrubbed(bytes: number): void;
  /** The scrubber has been through everything. */
  scrubFinished(): void;
}

export interface CompactedStep {
  readonly deletedRevisions: number;
  readonly durationMs: number;
}

export interface AppliedBatch {
  readonly entries: readonly Entry[];
  /** Of the whole, the end of the transaction included. */
  readonly durationMs: number;
  readonly times: ApplyTimes;
}

/** Times of one batch, by the position of the entry. Plain numbers, since they may travel between threads. */
export interface ApplyTimes {
  readonly durationsMs: Float64Array;
  /**
   * Position in `operations`, times two, and one more if the command failed; {@link noCommand} if the entry held none.
   */
  readonly codes: Uint8Array;
  /** The kinds of commands in the batch. */
  readonly operations: readonly string[];
}

export interface AppliedCommand {
  readonly at: number;
  /** As proto/internal/command.proto names it. */
  readonly operation: string;
  readonly succeeded: boolean;
  readonly durationMs: number;
}

const noCommand = 255;

/** Takes the time of each entry in the thread that applies it, for metrics. */
export class Stopwatch implements StateProbe {
  private deletedRevisions = 0;
  private readonly startedMs: number;
  private readonly nowMs: () => number;
  private readonly durationsMs: Float64Array;
  private readonly codes: Uint8Array;
  private readonly operations: string[] = [];
  private lastMs: number;
  private at = 0;

  constructor(entries: number, nowMs: () => number) {
    this.nowMs = nowMs;
    this.durationsMs = new Float64Array(entries);
    this.codes = new Uint8Array(entries);
    this.startedMs = nowMs();
    this.lastMs = this.startedMs;
  }

  applied(operation: string | undefined, result: CommandResult): void {
    const nowMs = this.nowMs();
    this.durationsMs[this.at] = nowMs - this.lastMs;
    this.codes[this.at] = operation === undefined ? noCommand : this.codeOf(operation) + (result.kind === "ok" ? 0 : 1);
    this.lastMs = nowMs;
    this.at += 1;
  }

  deleted(revisions: number): void {
    this.deletedRevisions += revisions;
  }

  get times(): ApplyTimes {
    return { durationsMs: this.durationsMs, codes: this.codes, operations: this.operations };
  }

  /** What a step of a compaction came to, if that is what was timed. */
  get compacted(): CompactedStep {
    return { deletedRevisions: this.deletedRevisions, durationMs: this.nowMs() - this.startedMs };
  }

  private codeOf(operation: string): number {
    const known = this.operations.indexOf(operation);
    return 2 * (known < 0 ? this.operations.push(operation) - 1 : known);
  }
}

/** The commands of a batch, one after the other. */
export function* commandsIn({ durationsMs, codes, operations }: ApplyTimes): Generator<AppliedCommand> {
  for (const [at, code] of codes.entries()) {
    const operation = operations[code >> 1];
    if (code === noCommand || operation === undefined) continue;
    yield { at, operation, succeeded: (code & 1) === 0, durationMs: durationsMs[at] ?? 0 };
  }
}
