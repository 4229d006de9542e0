/** The reading side of the recent changes: finds the slots that complete a connection's SQLite snapshot, and pins them during a read. */
import { changesBetween, type IndexLag, type LagSource, readLag, readVerifiedLag } from "./index-lag.js";
import { fileLabel, type RecentMemory, type Slot } from "./memory.js";
import { Memtable } from "./memtable.js";
import { type PendingCounters, PendingRows } from "./pending-rows.js";
import { ScanLoad } from "./scan-load.js";
import type { RecentView } from "./view.js";

export interface RecentReaderParts extends LagSource {
  readonly file: string;
  readonly view: RecentView;
  /** The writer's memory. If undefined, the recent changes are loaded from the file, and uncommitted changes are not visible. */
  readonly memory: RecentMemory | undefined;
}

/** The counters and the index lag of one SQLite commit. */
interface Commit {
  readonly version: number;
  readonly revision: number;
  readonly appliedIndex: number;
  readonly lag: IndexLag | undefined;
  /** The memtables that were loaded from the file, by their range of revisions. */
  readonly loaded: Map<string, Memtable>;
}

export class RecentReader {
  readonly #parts: RecentReaderParts;
  readonly #file: number;
  readonly #tables: Memtable[] = [];
  readonly #pending: readonly PendingRows[];
  readonly #pinned: Slot[] = [];
  #commit: Commit | undefined;
  /** The counters of the last uncommitted batch in the view. Undefined if the view ends at the commit. */
  uncommitted: PendingCounters | undefined;

  constructor(parts: RecentReaderParts) {
    this.#parts = parts;
    this.#file = fileLabel(parts.file);
    this.#pending = parts.memory?.pending.map((buffer) => new PendingRows(buffer)) ?? [];
    parts.view.scanLoad = parts.memory && new ScanLoad(parts.memory);
  }

  /**
   * Begins a read transaction and updates the view. With `applied`, the view includes every batch that the writer has applied. With
   * `committed`, it ends at the last SQLite commit. Returns SQLite's data version. The caller must call {@link RecentReader.release}, even
   * if this method throws.
   */
  hold(extent: "applied" | "committed"): number {
    const { database, memory } = this.#parts;
    const tables = this.#tables;
    if (memory !== undefined && memory.tables.length > tables.length) {
      tables.push(...memory.tables.slice(tables.length).map((buffer) => new Memtable(buffer)));
    }
    for (;;) {
      const releases = this.#releases();
      const version = database.holdSnapshot();
      const commit = database.read(() => this.#readCommit(version));
      // If a slot is missing and the writer has released one in the meantime, the snapshot may be out of date. A newer one is complete.
      if (database.read(() => this.#fillView(commit, extent, () => this.#releases() !== releases))) return version;
      this.release();
    }
  }

  release(): void {
    for (let slot = this.#pinned.pop(); slot !== undefined; slot = this.#pinned.pop()) slot.unpin();
    this.#parts.database.releaseSnapshot();
  }

  #releases(): number {
    const { memory } = this.#parts;
    return memory === undefined ? 0 : Atomics.load(memory.releases, 0);
  }

  #readCommit(version: number): Commit {
    if (this.#commit?.version === version) return this.#commit;
    const { meta, memory } = this.#parts;
    // The writer has already verified the record.
    const lag = memory === undefined ? readVerifiedLag(this.#parts) : readLag(this.#parts);
    const [revision = 1, appliedIndex = 0] = [meta.number("revision"), meta.number("applied_index")];
    return (this.#commit = { version, revision, appliedIndex, lag, loaded: new Map() });
  }

  /** Returns false if a slot is missing and `isOutdated` returns true. */
  #fillView(commit: Commit, extent: "applied" | "committed", isOutdated: () => boolean): boolean {
    const { view } = this.#parts;
    const { indexedRevision, merge } = commit.lag ?? { indexedRevision: commit.revision, merge: undefined };
    const pending = extent === "applied" ? this.#pin(this.#pending, commit.appliedIndex) : undefined;
    if (extent === "applied" && pending === undefined && isOutdated()) return false;
    const activeFrom = merge?.revision ?? indexedRevision;
    const batch = pending?.load();
    // Rows for another memtable were applied after a later commit, and therefore after this read began.
    this.uncommitted = batch?.activeFrom === activeFrom ? batch : undefined;
    const revision = this.uncommitted?.revision ?? commit.revision;
    const needsActive = revision > activeFrom;
    const merging = merge === undefined ? undefined : this.#pin(this.#tables, indexedRevision);
    const active = needsActive ? this.#pin(this.#tables, activeFrom) : undefined;
    const isMissing = (merge !== undefined && merging === undefined) || (needsActive && active === undefined);
    if (isMissing && isOutdated()) return false;
    view.revision = revision;
    view.pending = revision > commit.revision ? pending : undefined;
    view.mergedKey = merge?.key;
    view.merging = merge === undefined ? undefined : (merging ?? this.#load(commit, indexedRevision, activeFrom));
    view.active = needsActive ? (active ?? this.#load(commit, activeFrom, revision)) : undefined;
    return true;
  }

  #pin<Kind extends Slot>(slots: readonly Kind[], position: number): Kind | undefined {
    const label = { file: this.#file, position };
    const slot = slots.find((candidate) => candidate.pin(label));
    if (slot !== undefined) this.#pinned.push(slot);
    return slot;
  }

  /**
   * Builds a private memtable. This is needed if no writer has the file open, if the writer has switched to another file, or if it has just
   * added a slot that this thread has not received yet.
   */
  #load({ loaded }: Commit, after: number, through: number): Memtable {
    const name = `${after} ${through}`;
    for (let bytes = 2 ** 20; !loaded.has(name); bytes *= 8) {
      const table = new Memtable(new ArrayBuffer(bytes));
      table.claim({ file: this.#file, position: after });
      if (loadAll(table, changesBetween(this.#parts, after, through))) loaded.set(name, table);
    }
    return loaded.get(name) as Memtable;
  }
}

function loadAll(table: Memtable, changes: ReturnType<typeof changesBetween>): boolean {
  for (const change of changes) if (!table.load(change)) return false;
  table.finishLoading();
  return true;
}
