/**
 * The Raft driver's shortcut for a cluster with a single voter, where an entry is committed as soon as it is locally durable. The driver
 * submits such entries to the state machine together with their log write, which saves a round trip to the store thread. This is safe
 * because the state runner never applies an entry before the entry is durable in the log.
 *
 * The results are held back until the core emits the `apply` effect for their entries. The core and the rest of the replica therefore see
 * the same sequence of events as in a larger cluster.
 */
import type { RaftCore } from "../raft/core.js";
import type { Apply, Entry } from "../raft/types.js";
import type { Applied } from "../state/types.js";

interface EarlyApplyOptions {
  readonly core: Pick<RaftCore, "committedOnceDurable">;
  /** Returns the index of the last entry that was submitted to the state machine, early or not. */
  readonly submittedIndex: () => number;
  /** Submits entries to the state machine, and advances `submittedIndex`. */
  readonly submit: (entries: readonly Entry[], done: (batch: readonly Applied[]) => void) => void;
  /** Receives the results of entries that are both committed and applied. */
  readonly onApplied: (entries: readonly Entry[], batch: readonly Applied[]) => void;
  /** Performs the part of an `apply` effect that was not submitted early. */
  readonly applyRest: (apply: Apply) => void;
}

export class EarlyApply {
  private readonly options: EarlyApplyOptions;
  /** Results of entries that were applied before the core emitted them in an `apply` effect. */
  private readonly results: Applied[] = [];
  /** Set while an `apply` effect waits for its results. */
  private onResults: (() => void) | undefined;

  constructor(options: EarlyApplyOptions) {
    this.options = options;
  }

  /** Submits the entries that the writes in flight will commit. Must be called after those writes were submitted to the log runner. */
  submit(): void {
    const { core, submittedIndex, submit } = this.options;
    for (;;) {
      const entries = core.committedOnceDurable(submittedIndex());
      if (entries.length === 0) return;
      submit(entries, (batch) => {
        this.results.push(...batch);
        this.onResults?.();
      });
    }
  }

  /** Takes over an `apply` effect whose first entries were submitted early. Returns false if none of its entries were. */
  complete({ first, last, entries }: Apply): boolean {
    const { submittedIndex, onApplied, applyRest } = this.options;
    const count = Math.min(submittedIndex() - first + 1, entries.length);
    if (count <= 0) return false;
    this.onResults = () => {
      if (this.results.length < count) return;
      this.onResults = undefined;
      onApplied(entries.slice(0, count), this.results.splice(0, count));
      const rest = entries.slice(count);
      const [next] = rest;
      if (next !== undefined) applyRest({ first: next.index, last, entries: rest });
    };
    this.onResults();
    return true;
  }
}
