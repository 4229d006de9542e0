/** Saves the snapshots of `snapshot agent` as plain files in a directory. */
import { basename } from "node:path";
import { systemErrorMessage } from "../../../base/system-errors.js";
import { ExitCode, Failure } from "../../failure.js";
import type { Session } from "../../session/session.js";
import { type Retention, SnapshotDirectory, selectExpired } from "../snapshot-retention.js";
import type { Destination, RemovedSnapshot, SavedSnapshot } from "./destination.js";
import { takeSnapshot } from "./take-snapshot.js";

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

  async newestMs(): Promise<number | undefined> {
    return (await this.#directory.snapshots())[0]?.takenMs;
  }

  async save(signal: AbortSignal): Promise<SavedSnapshot> {
    const directory = this.#directory;
    await directory.removePartialFiles(Date.now());
    await using session = await this.#connect();
    const location = directory.pathAt(Date.now());
    const file = basename(location);
    return {
      ...(await takeSnapshot(session, location, signal)),
      file,
      location,
      exists: async () => (await directory.snapshots()).some(({ name }) => name === file),
      removeExpired: (retention) => this.#removeExpired(retention, file),
    };
  }

  async *#removeExpired(retention: Retention, savedName: string): AsyncIterable<RemovedSnapshot> {
    await this.#directory.sync();
    for (const old of selectExpired(await this.#directory.snapshots(), retention, Date.now())) {
      // The new snapshot is not the newest by its name if the clock was set back.
      if (old.name === savedName) continue;
      await this.#directory.remove(old);
      yield old;
    }
  }
}
