/** Saves the snapshots of `snapshot agent` as plain files in a directory. */
import { existsSync } from "node:fs";
import { basename } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { syncFolder } from "../../../base/files/disk-sync.js";
import { systemErrorMessage } from "../../../base/go/system-errors.js";
import { ExitCode, Failure } from "../../failure.js";
import type { Session } from "../../session/session.js";
import { type Retention, SnapshotDirectory, selectExpired } from "../snapshot-retention.js";
import { type Destination, type RemovedSnapshot, type SavedSnapshot, warnAbout } from "./destination.js";
import { readDirectoryState, writeDirectoryState } from "./directory-state.js";
import { takeSnapshot } from "./take-snapshot.js";

/** Maximum wait for an unused file name. If every second has a snapshot, replacing one is better than not taking a new one. */
const nameWaitSecondsMax = 3;

export class DirectoryDestination implements Destination {
  readonly kind = "directory";
  readonly #directory: SnapshotDirectory;
  readonly #connect: () => Promise<Session>;

  private constructor(directory: SnapshotDirectory, connect: () => Promise<Session>) {
    this.#directory = directory;
    this.#connect = connect;
  }

  /** Throws Failure (exit code 1) if the directory is not writable. */
  static async open(path: string, connect: () => Promise<Session>): Promise<DirectoryDestination> {
    try {
      return new DirectoryDestination(await SnapshotDirectory.open(path), connect);
    } catch (error) {
      throw new Failure(ExitCode.Error, `cannot write to ${path}: ${systemErrorMessage(error)}`, { cause: error });
    }
  }

  async timesMs(): Promise<readonly number[]> {
    return (await this.#directory.snapshots()).map(({ takenMs }) => takenMs);
  }

  async save(signal: AbortSignal): Promise<SavedSnapshot> {
    const directory = this.#directory;
    await directory.removePartialFiles(Date.now());
    const earlier = (await directory.snapshots()).map(({ name }) => name);
    const last = await readDirectoryState(directory.path, earlier);
    await using session = await this.#connect();
    const location = await this.#nextPath(signal);
    const file = basename(location);
    const taken = await takeSnapshot(session, location, signal);
    const clusterId = taken.clusterId.toString(16);
    const isContinued = taken.revision >= last.revision && clusterId === (last.clusterId ?? clusterId);
    const protectedNames = isContinued ? earlier.filter((name) => last.protectedNames.includes(name)) : earlier;
    await writeDirectoryState(directory.path, { revision: taken.revision, clusterId, protectedNames });
    return {
      ...taken,
      warnings: warnAbout("snapshots protected", directory.name, protectedNames),
      file,
      location,
      exists: async () => (await directory.snapshots()).some(({ name }) => name === file),
      removeExpired: (retention) => this.#removeExpired(retention, file, new Set(protectedNames)),
    };
  }

  /** A file is named after its second, which occurs again if the clock is set back. */
  async #nextPath(signal: AbortSignal): Promise<string> {
    for (let waits = 0; ; waits++) {
      const path = this.#directory.pathAt(Date.now());
      if (waits === nameWaitSecondsMax || !existsSync(path)) return path;
      await delay(1_000, undefined, { signal });
    }
  }

  async *#removeExpired(
    retention: Retention,
    savedName: string,
    protectedNames: ReadonlySet<string>,
  ): AsyncIterable<RemovedSnapshot> {
    // An old snapshot may be removed only after the new one is durable.
    await syncFolder(this.#directory.path);
    const snapshots = (await this.#directory.snapshots()).filter(({ name }) => !protectedNames.has(name));
    for (const old of selectExpired(snapshots, retention, Date.now())) {
      // The new snapshot is not the newest by its name if the clock was set back.
      if (old.name === savedName) continue;
      await this.#directory.remove(old);
      yield old;
    }
  }
}
