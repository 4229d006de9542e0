/** Applies a backup's segments to a state file with the server's state machine, and compares the result with the recorded hashes. */
import { constants, statfsSync, statSync } from "node:fs";
import { copyFile } from "node:fs/promises";
import { join } from "node:path";
import { setImmediate as nextTick } from "node:timers/promises";
import { copyCause } from "../../../backup/format/chains.js";
import { BackupRefused, DamagedObject, DivergedHistory } from "../../../backup/format/errors.js";
import type { Segment, Snapshot } from "../../../backup/format/names.js";
import type { Checkpoint, LogEntry } from "../../../backup/format/segment.js";
import { errorMessage } from "../../../base/error-values.js";
import { freeBytesIn } from "../../../base/files/free-space.js";
import { limitGarbage } from "../../../runtime/bun-garbage.js";
import { firstStateFile } from "../../sqlite/data-directory-files.js";
import { StorageFailure } from "../../sqlite/storage-errors.js";
import type { CommittedState } from "../../state/backup-types.js";
import { openState } from "../../state/file/open-state.js";
import { defaultLimits, privateRecentMemory, type RecentLimits } from "../../state/index/memory.js";
import type { Applied, State } from "../../state/types.js";
import type { SegmentReader } from "./segment-reader.js";
import { type LoadedSnapshot, loadSnapshot } from "./snapshot-download.js";
import type { BackupRequest } from "./types.js";

/** The replay ends as soon as it has reached either bound. */
export interface Stop {
  readonly index: number;
  readonly revision: number;
}

/** Between batches, the event loop handles signals, and advances the decryption and decompression of the next segment. */
const batchEntriesMax = 200;
/** The disk space that a copy of the state must leave free for the entries that are applied to it. */
const spareBytesMin = 1024 ** 3;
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
  #confirmed: CommittedState;
  readonly #dir: string;
  readonly #request: BackupRequest;
  readonly #reader: SegmentReader;

  constructor(snapshot: LoadedSnapshot, dir: string, request: BackupRequest, reader: SegmentReader) {
    this.snapshot = snapshot;
    this.position = snapshot;
    this.#confirmed = snapshot;
    this.#dir = dir;
    this.#request = request;
    this.#reader = reader;
  }

  /** Whether the state has not changed since a recorded hash matched. */
  get isConfirmed(): boolean {
    return isSameState(this.position, this.#confirmed);
  }

  /** Returns a replay that continues on a copy of the state in `dir`, or undefined if the disk is short of space. */
  async copyTo(dir: string): Promise<Replay | undefined> {
    const path = join(this.#dir, firstStateFile);
    if (freeBytesIn(statfsSync(dir)) < statSync(path).size + spareBytesMin) return undefined;
    await copyFile(path, join(dir, firstStateFile), constants.COPYFILE_FICLONE);
    const copy = new Replay(this.snapshot, dir, this.#request, this.#reader);
    copy.position = this.position;
    copy.#confirmed = this.#confirmed;
    return copy;
  }

  /** `position` is the state that the replay had at the snapshot's index. The snapshot replaces the replay's file. */
  async compareWithSnapshot(snapshot: Snapshot, position: CommittedState): Promise<void> {
    this.position = position;
    this.#compare(snapshot, await loadSnapshot(snapshot, this.#dir, this.#request));
  }

  /** Returns the error for entries of another history. */
  diverged(reason: string): DivergedHistory {
    return new DivergedHistory(reason, this.#confirmed);
  }

  /** Does not sync the file. After DamagedObject, the state is that of the previous segment. After any other error, it is unusable. */
  async run(segments: readonly Segment[], stop: Stop): Promise<void> {
    const needed = segments.filter(({ first, last }) => last > this.position.index && first <= stop.index);
    if (needed.length === 0 || this.#hasReached(stop)) return;
    const { clusterId } = this.snapshot;
    const state = openState({
      dir: this.#dir,
      file: firstStateFile,
      clusterId,
      groupCommit: true,
      responder: "none",
      isBulkLoad: true,
      recent: privateRecentMemory(recentLimits),
      unsafeNoFsync: true,
    });
    try {
      for await (const { segment, entries, checkpoint } of this.#reader.read(needed)) {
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
    throw this.diverged(`${segment.name} does not continue log entry ${index} of term ${term}: ${copyCause}`);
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
      if (/newer litecd|this version does not support/.test(message))
        throw new BackupRefused(`${name} was written by a newer litecd: use a newer litectl`, this.#confirmed);
      throw this.diverged(`${name} has a log entry that cannot be applied: ${message}`);
    }
  }

  #compare({ name }: Segment | Snapshot, recorded: Checkpoint): void {
    if (!isSameState(this.position, recorded)) {
      const states = `${describeState(this.position)}, but the cluster recorded ${describeState(recorded)}`;
      throw this.diverged(`the state after ${name} has ${states}`);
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

function isSameState(one: Checkpoint, other: Checkpoint): boolean {
  return one.revision === other.revision && one.hash === other.hash;
}

function describeState({ revision, hash }: Checkpoint): string {
  return `revision ${revision} and hash ${hash}`;
}
