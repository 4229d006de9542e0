/**
 * The state's counters: revision, compact revision, applied index and applied term. They are held in memory, and saved in the SQLite
 * transaction that applies each batch of entries.
 */
import { invariant } from "../../base/invariant.js";
import type { ReadableRevisions } from "./range.js";
import type { StateSource, StateStore } from "./state-file-connection.js";

/** Revision of a store before its first write. */
const firstRevision = 1;
/** etcd's value for the compact revision before the first compaction. */
const neverCompacted = -1;

export interface CounterValues extends ReadableRevisions {
  readonly appliedIndex: number;
  readonly appliedTerm: number;
}

export class Counters implements CounterValues {
  revision = firstRevision;
  compactRevision = neverCompacted;
  appliedIndex = 0;
  appliedTerm = 0;

  /**
   * Loads the counters from the current state file. After a switch to a new file, asserts that the revision and applied index did not
   * decrease.
   */
  load({ tables: { meta } }: StateSource): void {
    const before = { revision: this.revision, appliedIndex: this.appliedIndex };
    this.revision = meta.number("revision") ?? firstRevision;
    this.compactRevision = meta.number("compact_revision") ?? neverCompacted;
    this.appliedIndex = meta.number("applied_index") ?? 0;
    this.appliedTerm = meta.number("applied_term") ?? 0;
    // The revision is stored explicitly. It cannot be derived from the history, because compaction may delete the latest change.
    const { revision, compactRevision, appliedIndex } = this;
    invariant(revision >= compactRevision, "the revision must not be lower than the compact revision", {
      revision,
      compactRevision,
    });
    invariant(
      appliedIndex >= before.appliedIndex && revision >= before.revision,
      "a state file must not be older than the state that it replaces",
      {
        appliedIndex: before.appliedIndex,
        newAppliedIndex: appliedIndex,
        revision: before.revision,
        newRevision: revision,
      },
    );
  }

  /** Saves the counters after a batch has been applied. The compact revision is saved separately, by `compact`. */
  save({ tables: { meta } }: StateStore, before: { readonly revision: number; readonly appliedTerm: number }): void {
    meta.putNumber("applied_index", this.appliedIndex);
    if (this.appliedTerm !== before.appliedTerm) meta.putNumber("applied_term", this.appliedTerm);
    if (this.revision !== before.revision) meta.putNumber("revision", this.revision);
  }
}
