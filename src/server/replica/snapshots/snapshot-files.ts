/** File I/O for sending and receiving snapshots. */
import { lstatSync, readdirSync, renameSync } from "node:fs";
import { type FileHandle, open, rm } from "node:fs/promises";
import { join } from "node:path";
import { syncHandle } from "../../../base/files/disk-sync.js";
import { freeInSteps } from "../../../base/files/free-in-steps.js";
import { pace } from "../../../base/files/pacing.js";
import type { Logger } from "../../../runtime/logger.js";
import { removeDatabase } from "../../sqlite/data-directory-files.js";
import type { FileReader, FileWriter, SnapshotFiles } from "../types.js";

const fileMode = 0o600;
/**
 * Bytes to write between fsyncs. With a single fsync at the end, the OS could buffer a whole gigabyte in memory. Flushing that much would
 * also block every other fsync on the machine for about 200 ms.
 */
const writeBytes = 4 * 1024 * 1024;
const removedName = /^removed-\d+\.tmp$/;

interface LocalSnapshotFiles extends SnapshotFiles {
  /**
   * Stops pacing the background deletions, and resolves when all of them have finished or failed. Failed deletions are retried at the next
   * start.
   */
  settled(): Promise<void>;
}

/** Returns access to the snapshot files in a local directory. Also resumes deletions that an earlier process did not finish. */
export function snapshotFilesIn(dir: string, logger: Pick<Logger, "warn">): LocalSnapshotFiles {
  const removals = new Removals(dir, logger);
  const remove = (name: string): void => removals.remove(name);
  return {
    names: () => readdirSync(dir),
    remove,
    create: async (name) => {
      remove(name);
      const file = await open(join(dir, name), "wx", fileMode);
      return new LocalFileWriter(file, dir, () => remove(name));
    },
    open: async (name) => createReader(await open(join(dir, name), "r")),
    settled: () => removals.settled(),
  };
}

/** Renames a file, so that the next call of {@link snapshotFilesIn} deletes it in the background. */
export function markForRemoval(dir: string, name: string): void {
  renameSync(join(dir, name), removedPath(dir, Math.max(0, ...removedNumbers(dir)) + 1));
}

function removedNumbers(dir: string): number[] {
  return readdirSync(dir).flatMap((name) => (removedName.test(name) ? [Number(/\d+/.exec(name))] : []));
}

function removedPath(dir: string, number: number): string {
  return join(dir, `removed-${number}.tmp`);
}

function createReader(file: FileHandle): FileReader {
  return {
    read: async (target, position) => {
      for (let at = 0; at < target.length; ) {
        const { bytesRead } = await file.read(target, at, target.length - at, position + at);
        if (bytesRead === 0)
          throw new Error(`the snapshot copy of the state file ended unexpectedly after ${position + at} bytes`);
        at += bytesRead;
      }
    },
    close: () => file.close(),
  };
}

/**
 * Deletes a file in two steps: renames it immediately, then frees it in the background. A file system needs about 250 ms to free a
 * gigabyte, so a synchronous delete would block heartbeats.
 */
class Removals {
  private readonly dir: string;
  private readonly logger: Pick<Logger, "warn">;
  private readonly inFlight = new Set<Promise<void>>();
  private readonly pacing = new AbortController();
  private count = 0;

  constructor(dir: string, logger: Pick<Logger, "warn">) {
    this.dir = dir;
    this.logger = logger;
    for (const number of removedNumbers(dir)) {
      this.count = Math.max(this.count, number);
      this.deleteInBackground(removedPath(dir, number));
    }
  }

  /** Deletes a database. Its WAL is also deleted in the background, because the WAL can be as large as the database. */
  remove(name: string): void {
    for (const fileName of [name, `${name}-wal`]) this.renameAndDelete(join(this.dir, fileName));
    removeDatabase(join(this.dir, name));
  }

  async settled(): Promise<void> {
    this.pacing.abort();
    await Promise.all(this.inFlight);
  }

  private renameAndDelete(path: string): void {
    const tempPath = removedPath(this.dir, this.count + 1);
    try {
      renameSync(path, tempPath);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return;
      throw error;
    }
    this.count += 1;
    this.deleteInBackground(tempPath);
  }

  private deleteInBackground(path: string): void {
    const work = this.delete(path)
      .catch((error: unknown) => this.logger.warn("failed to delete a file", { path, error }))
      .finally(() => this.inFlight.delete(work));
    this.inFlight.add(work);
  }

  private async delete(path: string): Promise<void> {
    const found = lstatSync(path);
    await using file = found.isFile() && found.size > pace.free.stepBytes ? await open(path, "r+") : undefined;
    await rm(path, { force: true });
    if (file !== undefined) await freeInSteps(file.fd, this.pacing.signal);
  }
}

class LocalFileWriter implements FileWriter {
  private readonly file: FileHandle;
  private readonly dir: string;
  private readonly remove: () => void;
  /** Double buffering: `filling` collects incoming data while `spare` is being written. */
  private filling = Buffer.allocUnsafeSlow(writeBytes);
  private spare = Buffer.allocUnsafeSlow(writeBytes);
  private filledBytes = 0;
  /** The write in flight, including its fsync. */
  private written: Promise<void> = Promise.resolve();

  constructor(file: FileHandle, dir: string, remove: () => void) {
    this.file = file;
    this.dir = dir;
    this.remove = remove;
  }

  async write(chunk: Uint8Array): Promise<void> {
    for (let from = 0; from < chunk.byteLength; ) {
      const part = chunk.subarray(from, from + writeBytes - this.filledBytes);
      this.filling.set(part, this.filledBytes);
      this.filledBytes += part.byteLength;
      from += part.byteLength;
      if (this.filledBytes === writeBytes) await this.flush();
    }
  }

  async finish(): Promise<void> {
    try {
      await this.flush();
      await this.written;
      await syncHandle(this.file);
    } finally {
      await this.file.close();
    }
    const directory = await open(this.dir, "r");
    try {
      await syncHandle(directory);
    } finally {
      await directory.close();
    }
  }

  async discard(): Promise<void> {
    // Wait for the pending write, but ignore its result, because the file is being deleted.
    await Promise.allSettled([this.written]);
    await this.file.close();
    this.remove();
  }

  /** Waits for the previous write, then starts writing the buffered data. Rejects if the previous write failed. */
  private async flush(): Promise<void> {
    await this.written;
    const bytes = this.filling.subarray(0, this.filledBytes);
    [this.filling, this.spare] = [this.spare, this.filling];
    this.filledBytes = 0;
    this.written = this.store(bytes);
    // Prevent an unhandled rejection. The next `flush` or `finish` reports the failure.
    this.written.catch(() => undefined);
  }

  private async store(bytes: Uint8Array): Promise<void> {
    for (let from = 0; from < bytes.byteLength; ) {
      const { bytesWritten } = await this.file.write(bytes, from);
      from += bytesWritten;
    }
    // Sync only full buffers. `finish` syncs the last, partial buffer.
    if (bytes.byteLength === writeBytes) await this.file.datasync();
  }
}
