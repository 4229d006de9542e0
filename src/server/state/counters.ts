/**
 * The state's counters: revision, compact revision, applied index and applied term. They are held in memory, and saved with each SQLite
 * commit.
 */
import { invariant } from "../../base/invariant.js";
import type { Skip } from "../../base/revisions/skips.js";
import type { StateStore } from "./file/state-file-connection.js";
import type { StateSource } from "./file/state-tables.js";
import type { ReadableRevisions } from "./kv/range.js";
import { readSkips } from "./kv/skipped-revisions.js";

/** Revision of a store before its first write. */
const firstRevision = 1;
/** etcd's value for the compact revision before the first compaction. */
const neverCompacted = -1;

export interface CounterValues extends ReadableRevisions {
  readonly skips: readonly Skip[];
  readonly appliedIndex: number;
  readonly appliedTerm: number;
}

export class Counters implements CounterValues {
  revision = firstRevision;
  compactRevision = neverCompacted;
  skips: readonly Skip[] = [];
  appliedIndex = 0;
  appliedTerm = 0;
  #saved = { revision: firstRevision, appliedIndex: 0, appliedTerm: 0 };

  /**
   * Loads the counters from the current state file. After a switch to a new file, asserts that the revision and applied index did not
   * decrease.
   */
  load({ tables: { meta } }: StateSource): void {
    const before = { revision: this.revision, appliedIndex: this.appliedIndex };
    this.revision = meta.number("revision") ?? firstRevision;
    this.compactRevision = meta.number("compact_revision") ?? neverCompacted;
    this.skips = readSkips(meta);
    this.appliedIndex = meta.number("applied_index") ?? 0;
    this.appliedTerm = meta.number("applied_term") ?? 0;
    // The revision is stored explicitly. It cannot be derived from the history, because compaction may delete the latest change.
    const { revision, compactRevision, appliedIndex, appliedTerm } = this;
    this.#saved = { revision, appliedIndex, appliedTerm };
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

  /** Saves the counters that have changed. The compact revision is saved separately, by `compact`. */
  save({ tables: { meta } }: StateStore): void {
    const { revision, appliedIndex, appliedTerm } = this;
    if (appliedIndex !== this.#saved.appliedIndex) meta.putNumber("applied_index", appliedIndex);
    if (appliedTerm !== this.#saved.appliedTerm) meta.putNumber("applied_term", appliedTerm);
    if (revision !== this.#saved.revision) meta.putNumber("revision", revision);
    this.#saved = { revision, appliedIndex, appliedTerm };
  }
}
