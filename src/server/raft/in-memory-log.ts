/**
 * The in-memory tail of the Raft log, with its stable (locally durable), commit and applied indexes. This class does no I/O: the Raft
 * driver writes the entries to disk and applies them.
 *
 * Invariants: firstIndex - 1 <= applied <= min(commit, stable), commit <= lastIndex, stable <= lastIndex. During a snapshot install,
 * `applied` still refers to the old state and is below firstIndex - 1.
 */
import { InvariantError, invariant } from "../../base/invariant.js";
import type { Apply, Entry, RaftLimits, RestoredState, SnapshotMeta } from "./types.js";

/**
 * A disk write in flight. `upTo` is the last index of the *current* log that the write makes durable. If the log is truncated while the
 * write is in flight, `upTo` is lowered.
 */
interface Write {
  readonly id: number;
  upTo: number;
  /** The snapshot that replaces the log and the state in this write. */
  readonly install: SnapshotMeta | undefined;
}

/** The changes that the next durable write makes to the log on disk. */
export interface LogWrite {
  readonly truncateFrom: number | undefined;
  readonly entries: readonly Entry[];
  readonly compactTo: number | undefined;
  /** A snapshot that replaces the log. If set, the other fields are empty. */
  readonly install: SnapshotMeta | undefined;
}

/** An inclusive range of indexes. */
export interface IndexRange {
  readonly from: number;
  readonly to: number;
}

export const noEntries: readonly Entry[] = [];

export class RaftLog {
  readonly #entries: Entry[] = [];
  /** The cumulative payload size up to and including each entry, so that the size of any range can be computed with one subtraction. */
  readonly #bytesThrough: number[] = [];
  #bytesBefore = 0;
  #firstIndex: number;
  #previousTerm: number;
  #commit: number;
  #applied: number;
  #applying: number | undefined;
  #stable: number;
  /** First index not yet handed to the driver for writing. */
  #unwritten: number;
  #truncateFrom: number | undefined;
  #compactTo: number | undefined;
  readonly #writes: Write[] = [];
  /** Indexes of the membership changes in the log. */
  readonly #changes: number[] = [];
  /** A snapshot not yet handed to the driver for writing. */
  #install: SnapshotMeta | undefined;
  #installsInflight = 0;
  /** Whether a snapshot replaced the state while entries were being applied. The result of that apply is then ignored. */
  #overtaken = false;

  constructor(restored: RestoredState) {
    this.#firstIndex = restored.firstIndex;
    this.#previousTerm = restored.previousTerm;
    this.#stable = restored.firstIndex - 1;
    for (const entry of restored.entries) this.append(entry);
    this.#stable = this.lastIndex;
    this.#unwritten = this.lastIndex + 1;
    // The stored commit index is a lower bound: the state file may have applied later entries.
    this.#commit = Math.max(restored.hardState.commit, restored.applied, restored.firstIndex - 1);
    this.#applied = restored.applied;
    this.#must(
      this.#applied >= this.#firstIndex - 1,
      "the log must not be compacted beyond the applied index",
      this.#applied,
    );
    this.#must(this.#applied <= this.lastIndex, "the applied index must not exceed the last log index", this.#applied);
    this.#must(
      this.#commit <= this.lastIndex,
      "the stored commit index must not exceed the last log index",
      this.#commit,
    );
  }

  get firstIndex(): number {
    return this.#firstIndex;
  }
  get lastIndex(): number {
    return this.#firstIndex + this.#entries.length - 1;
  }
  get lastTerm(): number {
    return this.#entries.at(-1)?.term ?? this.#previousTerm;
  }
  get commit(): number {
    return this.#commit;
  }
  get applied(): number {
    return this.#applied;
  }
  /** Index of the last entry that is durable on this member. */
  get stable(): number {
    return this.#stable;
  }
  get writesInflight(): number {
    return this.#writes.length;
  }
  /** Whether a snapshot install is pending or in flight. No entries are applied until it is durable. */
  get installing(): boolean {
    return this.#install !== undefined || this.#installsInflight > 0;
  }
  /** The snapshots that are still to be installed, in order. */
  get installs(): readonly SnapshotMeta[] {
    const installs = this.#writes.flatMap(({ install }) => (install === undefined ? [] : [install]));
    return this.#install === undefined ? installs : [...installs, this.#install];
  }
  /** Index of the newest membership change in the log, committed or not; 0 if there is none. */
  get lastChange(): number {
    return this.#changes.at(-1) ?? 0;
  }
  /** Whether two membership changes are uncommitted. Must always be false, because a leader appends one at a time. */
  get changesOverlap(): boolean {
    return (this.#changes.at(-2) ?? 0) > this.#commit;
  }

  /** The membership changes in (after, through], oldest first. */
  changes(after: number, through: number): readonly Entry[] {
    if (this.lastChange <= after) return noEntries;
    const indexes = this.#changes.filter((index) => index > after && index <= through);
    return indexes.map((index) => this.#entries[index - this.#firstIndex] as Entry);
  }

  /** Returns the term of the entry at `index`, or undefined if it is compacted or beyond the end of the log. */
  term(index: number): number | undefined {
    if (index === this.#firstIndex - 1) return this.#previousTerm;
    return this.#entries[index - this.#firstIndex]?.term;
  }

  /** Bytes of the entries in (after, through]. */
  bytesBetween(after: number, through: number): number {
    return this.#bytesAt(through) - this.#bytesAt(after);
  }

  /** Returns as many entries of `range` as fit in `bytesMax`, but at least one. The range must be in the log. */
  slice(range: IndexRange, bytesMax: number): readonly Entry[] {
    this.#must(range.from >= this.#firstIndex, "the requested entries must not be compacted", range.from);
    this.#must(range.to <= this.lastIndex, "the requested entries must not be beyond the last log index", range.to);
    const limit = this.#bytesAt(range.from - 1) + bytesMax;
    let to = range.to;
    if (this.#bytesAt(to) > limit) {
      to = range.from;
      while (to < range.to && this.#bytesAt(to + 1) <= limit) to += 1;
    }
    return this.#entries.slice(range.from - this.#firstIndex, to - this.#firstIndex + 1);
  }

  /**
   * Returns the last index <= `position.index` whose term is <= `position.term`, like etcd's findConflictByTerm. See the Raft thesis,
   * section 3.3.
   */
  findConflictByTerm(position: { readonly index: number; readonly term: number }): number {
    let index = Math.min(position.index, this.lastIndex);
    while (index >= this.#firstIndex - 1) {
      if ((this.term(index) ?? 0) <= position.term) return index;
      index -= 1;
    }
    return index;
  }

  append(entry: Entry): void {
    this.#must(entry.index === this.lastIndex + 1, "log indexes must be contiguous", entry.index);
    this.#must(entry.term >= this.lastTerm, "log terms must not decrease", entry.index);
    this.#bytesThrough.push(this.#bytesAt(this.lastIndex) + entry.data.length);
    this.#entries.push(entry);
    if (entry.kind === "change") this.#changes.push(entry.index);
  }

  /** Returns the prefix of `entries` that this log already contains. If the log contains all the entries, returns `entries` itself. */
  matchingPrefix(entries: readonly Entry[]): readonly Entry[] {
    const count = this.#heldCount(entries);
    return count === entries.length ? entries : entries.slice(0, count);
  }

  /**
   * Appends the leader's entries on a follower, truncating any conflicting suffix. The caller must have checked that the entry before
   * `entries` matches the leader's log.
   */
  merge(entries: readonly Entry[]): void {
    let position = this.#heldCount(entries);
    const first = entries[position];
    if (first === undefined) return;
    if (first.index <= this.lastIndex) this.#truncate(first.index);
    for (; position < entries.length; position += 1) this.append(entries[position] as Entry);
  }

  /** Raises the commit index. Returns true if it advanced. */
  commitTo(index: number): boolean {
    if (index <= this.#commit) return false;
    this.#must(index <= this.lastIndex, "the commit index must not exceed the last log index", index);
    this.#commit = index;
    return true;
  }

  /** Whether the log has changes that no write has picked up yet. */
  get dirty(): boolean {
    if (this.#truncateFrom !== undefined || this.#compactTo !== undefined) return true;
    return this.#install !== undefined || this.#unwritten <= this.lastIndex;
  }

  /** Assigns all unwritten changes to the write with this `id`. {@link completeWrite} must be called for the writes in the same order. */
  beginWrite(id: number): LogWrite {
    if (this.#install !== undefined) return this.#beginInstall(id, this.#install);
    const lastIndex = this.lastIndex;
    const write: LogWrite = {
      truncateFrom: this.#truncateFrom,
      entries: this.#unwritten <= lastIndex ? this.#entries.slice(this.#unwritten - this.#firstIndex) : noEntries,
      compactTo: this.#compactTo,
      install: undefined,
    };
    this.#unwritten = lastIndex + 1;
    this.#truncateFrom = undefined;
    this.#compactTo = undefined;
    this.#writes.push({ id, upTo: lastIndex, install: undefined });
    return write;
  }

  /** A snapshot install is a separate write. Entries appended after the snapshot go in the next write. */
  #beginInstall(id: number, install: SnapshotMeta): LogWrite {
    this.#install = undefined;
    this.#installsInflight += 1;
    this.#writes.push({ id, upTo: install.index, install });
    return { truncateFrom: undefined, entries: noEntries, compactTo: undefined, install };
  }

  /** Marks write `id` as durable. Writes must complete in the order in which they began. */
  completeWrite(id: number): void {
    const write = this.#writes.shift();
    invariant(write?.id === id, "log writes must become durable in order", { id, expected: write?.id });
    if (write.upTo > this.#stable) this.#stable = write.upTo;
    if (write.install === undefined) return;
    this.#installsInflight -= 1;
    this.#applied = write.install.index;
    this.#overtaken = this.#applying !== undefined;
  }

  /** Returns the next entries to apply, which are committed and locally durable. Only one range is in flight at a time. */
  nextApply(limits: RaftLimits): Apply | undefined {
    if (this.#applying !== undefined || this.installing) return undefined;
    const from = this.#applied + 1;
    const to = Math.min(this.#commit, this.#stable, this.#applied + limits.applyEntriesMax);
    if (to < from) return undefined;
    const entries = this.slice({ from, to }, limits.applyBytesMax);
    this.#applying = this.#applied + entries.length;
    return { first: from, last: this.#applying, entries };
  }

  /** Returns the entries after `index` that have been handed to the driver for writing. Returns no more than fit in one apply batch. */
  beingWritten(index: number, limits: RaftLimits): readonly Entry[] {
    const to = Math.min(this.#unwritten - 1, index + limits.applyEntriesMax);
    return to <= index || this.installing ? noEntries : this.slice({ from: index + 1, to }, limits.applyBytesMax);
  }

  appliedTo(index: number): void {
    this.#must(
      index <= (this.#applying ?? this.#applied),
      "an applied entry must have been handed to the state machine",
      index,
    );
    if (!this.#overtaken) {
      this.#must(index >= this.#applied, "the applied index must not decrease", index);
      this.#applied = index;
    }
    if (index !== this.#applying) return;
    this.#applying = undefined;
    this.#overtaken = false;
  }

  /**
   * Replaces the whole log with a snapshot that is ahead of our commit index. The old log stays on disk until the install is durable. Until
   * then, the stable index cannot exceed the old commit index, even when writes that are in flight complete.
   */
  install(snapshot: SnapshotMeta): void {
    this.#must(snapshot.index > this.#commit, "a snapshot must be ahead of the commit index", snapshot.index);
    this.#bytesBefore = this.#bytesAt(this.lastIndex);
    this.#entries.length = 0;
    this.#bytesThrough.length = 0;
    this.#changes.length = 0;
    this.#stable = Math.min(this.#stable, this.#commit);
    for (const write of this.#writes) write.upTo = Math.min(write.upTo, this.#commit);
    this.#firstIndex = snapshot.index + 1;
    this.#previousTerm = snapshot.term;
    this.#commit = snapshot.index;
    this.#unwritten = snapshot.index + 1;
    this.#truncateFrom = undefined;
    this.#compactTo = undefined;
    this.#install = snapshot;
  }

  /** Discards entries through `index` from memory. The next write discards them on disk. */
  compact(index: number): void {
    if (index < this.#firstIndex) return;
    this.#must(index <= this.#applied, "the compaction index must not exceed the applied index", index);
    const previousTerm = this.term(index);
    this.#must(previousTerm !== undefined, "the entry at the compaction index must be in the log", index);
    this.#bytesBefore = this.#bytesAt(index);
    const count = index - this.#firstIndex + 1;
    this.#entries.splice(0, count);
    this.#bytesThrough.splice(0, count);
    this.#changes.splice(0, this.#changes.filter((change) => change <= index).length);
    this.#previousTerm = previousTerm;
    this.#firstIndex = index + 1;
    this.#compactTo = index;
  }

  #heldCount(entries: readonly Entry[]): number {
    let count = 0;
    for (const entry of entries) {
      if (this.term(entry.index) !== entry.term) break;
      count += 1;
    }
    return count;
  }

  #truncate(from: number): void {
    this.#must(from > this.#commit, "a committed entry must not be overwritten", from);
    this.#entries.length = from - this.#firstIndex;
    this.#bytesThrough.length = from - this.#firstIndex;
    while (this.lastChange >= from) this.#changes.pop();
    if (from < this.#unwritten) {
      this.#unwritten = from;
      this.#truncateFrom = Math.min(from, this.#truncateFrom ?? from);
    }
    if (this.#stable >= from) this.#stable = from - 1;
    // In-flight writes must not mark the truncated indexes as stable, even if identical entries are appended again.
    for (const write of this.#writes) if (write.upTo >= from) write.upTo = from - 1;
  }

  #bytesAt(index: number): number {
    return this.#bytesThrough[index - this.#firstIndex] ?? this.#bytesBefore;
  }

  /** Asserts an invariant about `index`. This is a hot path, so the details are collected only on failure. */
  #must(condition: boolean, message: string, index: number): asserts condition {
    if (condition) return;
    throw new InvariantError(message, {
      index,
      firstIndex: this.#firstIndex,
      lastIndex: this.lastIndex,
      lastTerm: this.lastTerm,
      commit: this.#commit,
      applied: this.#applied,
      stable: this.#stable,
      unwritten: this.#unwritten,
      writes: this.#writes,
    });
  }
}
