/** Applies a backup's segments to a state file with the server's state machine, and compares the result with the recorded hashes. */
import { setImmediate as nextTick } from "node:timers/promises";
import { BackupRefused, DamagedObject, type RestorePoint } from "../../../backup/format/errors.js";
import type { Segment } from "../../../backup/format/names.js";
import type { Checkpoint, LogEntry } from "../../../backup/format/segment.js";
import { errorMessage } from "../../../base/error-values.js";
import { limitGarbage } from "../../../runtime/bun-garbage.js";
import { firstStateFile } from "../../sqlite/data-directory-files.js";
import { StorageFailure } from "../../sqlite/storage-errors.js";
import type { CommittedState } from "../../state/backup-types.js";
import { openState } from "../../state/open-state.js";
import { defaultLimits, privateRecentMemory, type RecentLimits } from "../../state/recent/memory.js";
import type { Applied, State } from "../../state/types.js";
import type { SegmentReader } from "./segment-reader.js";
import type { LoadedSnapshot } from "./snapshot-download.js";
import type { BackupRequest } from "./types.js";

/** The replay ends as soon as it has reached either bound. */
export interface Stop {
  readonly index: number;
  readonly revision: number;
}

/** Between batches, the event loop handles signals, and advances the decryption and decompression of the next segment. */
const batchEntriesMax = 200;
const compactRowsMax = 10_000;
/** A member merges its key index early to restart quickly after a crash. A replay never restarts. */
const recentLimits: RecentLimits = { ...defaultLimits, pairBytesMax: Number.POSITIVE_INFINITY };

/** The progress of a replay onto one snapshot. After a damaged segment, the replay can continue with other segments. */
export class Replay {
  readonly snapshot: LoadedSnapshot;
  position: CommittedState;
  hashes = 0;
  /** The index of the last replayed entry that created a revision. */
  revisionIndex: number | undefined;
  /** The last point that is known to equal the cluster's state. */
  #confirmed: RestorePoint;
  readonly #dir: string;
  readonly #request: BackupRequest;

  constructor(snapshot: LoadedSnapshot, dir: string, request: BackupRequest) {
    this.snapshot = snapshot;
    this.position = snapshot;
    this.#confirmed = snapshot;
    this.#dir = dir;
    this.#request = request;
  }

  /** Does not sync the file. After DamagedObject, the state is that of the previous segment. After any other error, it is unusable. */
  async run(segments: readonly Segment[], stop: Stop, reader: SegmentReader): Promise<void> {
    const needed = segments.filter(({ first, last }) => last > this.position.index && first <= stop.index);
    if (needed.length === 0 || this.#hasReached(stop)) return;
    const { clusterId } = this.snapshot;
    const state = openState({
      dir: this.#dir,
      file: firstStateFile,
      clusterId,
      groupCommit: true,
      isBulkLoad: true,
      recent: privateRecentMemory(recentLimits),
      unsafeNoFsync: true,
    });
    try {
      for await (const { segment, entries, checkpoint } of reader.read(needed)) {
        await this.#apply(state, segment, this.#newEntries(segment, entries), stop);
        state.commit();
        this.position = state.reader.committedState();
        if (checkpoint !== undefined && this.position.index === segment.last) this.#compare(segment, checkpoint);
        if (this.#hasReached(stop)) break;
      }
      state.close();
    } catch (error) {
      if (error instanceof DamagedObject) state.close();
      throw error;
    } finally {
      // After a failure, only this closes the file, so that deleting it frees its space.
      state.abandon();
    }
  }

  #hasReached(stop: Stop): boolean {
    return this.position.index >= stop.index || this.position.revision >= stop.revision;
  }

  /** Skips the entries that were already applied, and checks that the rest continue the same log. */
  #newEntries(segment: Segment, entries: readonly LogEntry[]): readonly LogEntry[] {
    const { index, term } = this.position;
    const overlap = index + 1 - segment.first;
    if ((overlap === 0 ? segment.previousTerm : entries[overlap - 1]?.term) === term) return entries.slice(overlap);
    const cause = "a copy of the cluster's data directory probably ran with the same --backup-url";
    throw new BackupRefused(
      `${segment.name} does not continue log entry ${index} of term ${term}: ${cause}`,
      this.position,
    );
  }

  async #apply(state: State, segment: Segment, entries: readonly LogEntry[], stop: Stop): Promise<void> {
    const { signal, onProgress } = this.#request;
    let { index, revision } = this.position;
    for (let at = 0; at < entries.length && index < stop.index && revision < stop.revision; ) {
      // An entry creates at most one revision.
      const count = Math.min(batchEntriesMax, stop.index - index, stop.revision - revision);
      const applied = this.#applyBatch(state, segment, entries.slice(at, at + count));
      at += applied.length;
      index += applied.length;
      revision = state.reader.revision();
      this.revisionIndex = applied.findLast(({ changes }) => changes !== undefined)?.index ?? this.revisionIndex;
      onProgress?.({ step: "replay", done: index - this.snapshot.index, total: stop.index - this.snapshot.index });
      if (applied.some(({ compaction }) => compaction !== undefined)) await deleteCompacted(state, signal);
      limitGarbage();
      await nextTick();
      signal.throwIfAborted();
    }
  }

  #applyBatch(state: State, { name }: Segment, entries: readonly LogEntry[]): readonly Applied[] {
    try {
      return state.apply(entries);
    } catch (error) {
      if (error instanceof StorageFailure) throw error;
      const message = errorMessage(error);
      const problem = /newer litecd|this version does not support/.test(message)
        ? "was written by a newer litecd: use a newer litectl"
        : `has a log entry that cannot be applied: ${message}`;
      throw new BackupRefused(`${name} ${problem}`, this.#confirmed);
    }
  }

  #compare({ name }: Segment, recorded: Checkpoint): void {
    if (this.position.revision !== recorded.revision || this.position.hash !== recorded.hash) {
      const states = `${describeState(this.position)}, but the cluster recorded ${describeState(recorded)}`;
      throw new BackupRefused(`the state after ${name} has ${states}`, this.#confirmed);
    }
    this.#confirmed = this.position;
    this.hashes++;
  }
}

/** Deletes compacted history as the cluster did, so that the file does not grow larger than the cluster's. */
async function deleteCompacted(state: State, signal: AbortSignal): Promise<void> {
  state.commit();
  while (!signal.aborted && state.compactStep(compactRowsMax)) await nextTick();
}

function describeState({ revision, hash }: Checkpoint): string {
  return `revision ${revision} and hash ${hash}`;
}
