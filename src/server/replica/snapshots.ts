/** The files that snapshots are received in and sent from, and the lock on the next state file. */
import { readdirSync, renameSync } from "node:fs";
import { type FileHandle, open, rm } from "node:fs/promises";
import { join } from "node:path";
import { status, WireError } from "../../../proto/status.js";
import { syncHandle } from "../../base/disk-sync.js";
import type { Logger } from "../runtime/logger.js";
import { removeDatabase } from "../sqlite/files.js";
import type { FileReader, FileWriter, SnapshotFiles } from "./types.js";

/**
 * Lets one at a time write the next state file, be it a snapshot that comes in or a defragmentation: both use the same
 * name, and both end by moving the pointer.
 */
export class FileLock {
  private taken = false;
  private readonly waiting: (() => void)[] = [];

  /** The function that gives the lock back; undefined if it is taken. */
  tryTake(): (() => void) | undefined {
    if (this.taken) return undefined;
    this.taken = true;
    return () => this.release();
  }

  async take(): Promise<() => void> {
    if (this.taken) await new Promise<void>((resolve) => this.waiting.push(resolve));
    this.taken = true;
    return () => this.release();
  }

  /** Goes over to the next one in line without a moment in which it is free. */
  private release(): void {
    const next = this.waiting.shift();
    if (next === undefined) this.taken = false;
    else next();
  }
}

const fileMode = 0o600;
/**
 * So much is written at once, and synced. To sync a gigabyte only at its end would make every other fsync of the machine
 * wait for a fifth of a second, and may keep it in memory until then.
 */
const writeBytes = 4 * 1024 * 1024;
const removedName = /^removed-\d+\.tmp$/;

interface LocalSnapshotFiles extends SnapshotFiles {
  /** Resolves when what was removed so far has left the disk, or cannot: the next start tries again. */
  settled(): Promise<void>;
}

/** Snapshot files in a directory of this machine. Goes on with deletions that an earlier process did not finish. */
export function snapshotFilesIn(dir: string, logger: Pick<Logger, "warn">): LocalSnapshotFiles {
  const removals = new Removals(dir, logger);
  const remove = (name: string): void => removals.remove(name);
  return {
    names: () => readdirSync(dir),
    remove,
    create: async (name) => {
      remove(name);
      const file = await open(join(dir, name), "wx", fileMode);
      return new LocalFileWriter(file, { dir, name, remove });
    },
    open: async (name) => readerOf(await open(join(dir, name), "r")),
    settled: () => removals.settled(),
  };
}

function readerOf(file: FileHandle): FileReader {
  return {
    read: async (target, position) => {
      for (let at = 0; at < target.length; ) {
        const { bytesRead } = await file.read(target, at, target.length - at, position + at);
        if (bytesRead === 0) throw new Error(`the copy of the state ends early, at ${position + at} bytes`);
        at += bytesRead;
      }
    },
    close: () => file.close(),
  };
}

/**
 * Deletes files in two steps: the name is free at once, the space is freed in the background. To free a gigabyte takes
 * a file system a quarter of a second, in which no heartbeat would leave.
 */
class Removals {
  private readonly dir: string;
  private readonly logger: Pick<Logger, "warn">;
  private readonly underWay = new Set<Promise<void>>();
  private count = 0;

  constructor(dir: string, logger: Pick<Logger, "warn">) {
    this.dir = dir;
    this.logger = logger;
    for (const name of readdirSync(dir).filter((found) => removedName.test(found))) {
      this.count = Math.max(this.count, Number(/\d+/.exec(name)));
      this.free(join(dir, name));
    }
  }

  /** The write-ahead log may be as large as its database. */
  remove(name: string): void {
    for (const doomed of [name, `${name}-wal`]) this.moveAway(join(this.dir, doomed));
    removeDatabase(join(this.dir, name));
  }

  async settled(): Promise<void> {
    await Promise.all(this.underWay);
  }

  private moveAway(path: string): void {
    const away = join(this.dir, `removed-${this.count + 1}.tmp`);
    try {
      renameSync(path, away);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return;
      throw error;
    }
    this.count += 1;
    this.free(away);
  }

  private free(path: string): void {
    const work = rm(path, { force: true })
      .catch((error: unknown) => this.logger.warn("failed to delete a file", { path, error }))
      .finally(() => this.underWay.delete(work));
    this.underWay.add(work);
  }
}

interface FileOptions {
  readonly dir: string;
  readonly name: string;
  readonly remove: (name: string) => void;
}

class LocalFileWriter implements FileWriter {
  private readonly file: FileHandle;
  private readonly options: FileOptions;
  /** What came since the last write, and memory for what comes during the next one. */
  private filling = Buffer.allocUnsafeSlow(writeBytes);
  private spare = Buffer.allocUnsafeSlow(writeBytes);
  private filledBytes = 0;
  /** The write under way, with its sync. */
  private written: Promise<void> = Promise.resolve();

  constructor(file: FileHandle, options: FileOptions) {
    this.file = file;
    this.options = options;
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
    const directory = await open(this.options.dir, "r");
    try {
      await syncHandle(directory);
    } finally {
      await directory.close();
    }
  }

  async discard(): Promise<void> {
    // Whether it succeeds does not matter any more.
    await Promise.allSettled([this.written]);
    await this.file.close();
    this.options.remove(this.options.name);
  }

  /** Begins to write what is there, once the write before it has ended. Rejects if that one has failed. */
  private async flush(): Promise<void> {
    await this.written;
    const bytes = this.filling.subarray(0, this.filledBytes);
    [this.filling, this.spare] = [this.spare, this.filling];
    this.filledBytes = 0;
    this.written = this.store(bytes);
    // The failure is told to the next flush, or to `finish`.
    this.written.catch(() => undefined);
  }

  private async store(bytes: Uint8Array): Promise<void> {
    for (let from = 0; from < bytes.byteLength; ) {
      const { bytesWritten } = await this.file.write(bytes, from);
      from += bytesWritten;
    }
    // What is left at the end is synced there.
    if (bytes.byteLength === writeBytes) await this.file.datasync();
  }
}

/** Calls that wait for a runner's report. They end with the member, since after a failure no report comes. */
export class Reports {
  private readonly stops = new Set<() => void>();
  private stopped = false;

  get closed(): boolean {
    return this.stopped;
  }

  /** Resolves to what is reported; rejects with Stopped when the member ends before that. */
  wait<T>(ask: (done: (value: T) => void) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const stop = (): void => reject(new WireError(status.Stopped));
      if (this.stopped) {
        stop();
        return;
      }
      this.stops.add(stop);
      ask((value) => {
        this.stops.delete(stop);
        resolve(value);
      });
    });
  }

  close(): void {
    this.stopped = true;
    for (const stop of this.stops) stop();
    this.stops.clear();
  }
}
