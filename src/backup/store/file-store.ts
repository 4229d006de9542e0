/** An object store in a directory, which may be a network mount. Every file system call goes through a {@link DiskGate}. */
import { randomBytes } from "node:crypto";
import { type Stats, stat as statWithCallback } from "node:fs";
import { type FileHandle, mkdir, open, readdir, rename, stat, unlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { errorCode } from "../../base/error-values.js";
import { syncFolder, syncHandle } from "../../base/files/disk-sync.js";
import { DirectoryReader } from "./directory-names.js";
import { DiskGate } from "./disk-gate.js";
import { afterWithin, assertFolderName, assertObjectName } from "./object-names.js";
import { AttemptError, defaultStallMs, Retries } from "./retry.js";
import type { ListOptions, ObjectStore, StoredObject, StoreOptions, UploadOptions } from "./types.js";
import type { FileLocation } from "./url.js";

/** The name of a file that is being written. The first number is the Unix time in ms at which the write began. */
const temporaryName = /^\.upload-(\d+)-[\da-f]+\.tmp$/;
const temporaryPrefix = ".upload-";
const readBytes = 256 * 1024;
/** One sync of a whole large file would delay the syncs of a Raft log on the same disk. */
const syncStepBytes = 4 * 1024 * 1024;
/** Faster than the `stat` of node:fs/promises, which matters in a folder of 300 000 files. */
const fastStat = promisify(statWithCallback);

export class FileStore implements ObjectStore {
  readonly url: string;
  readonly #root: string;
  readonly #options: StoreOptions;
  readonly #gate: DiskGate;
  readonly #directories = new DirectoryReader();
  /** The device that held the root at the first write. */
  #device: number | undefined;

  constructor(location: FileLocation, options: StoreOptions) {
    this.url = location.url;
    this.#root = location.path;
    this.#options = options;
    this.#gate = new DiskGate(options.stallMs ?? defaultStallMs);
  }

  async *list(folder: string, { after, signal }: ListOptions): AsyncIterable<StoredObject> {
    assertFolderName(folder);
    const afterFile = afterWithin(folder, after);
    if (afterFile === undefined) return;
    for await (const batch of this.#entries(folder, afterFile, signal)) {
      for (const [file, stats] of batch) {
        if (stats.isFile()) yield { name: folder + file, sizeBytes: stats.size, modifiedMs: Math.floor(stats.mtimeMs) };
      }
    }
  }

  async folders(folder: string, signal: AbortSignal): Promise<readonly string[]> {
    assertFolderName(folder);
    const names: string[] = [];
    for await (const batch of this.#entries(folder, "", signal)) {
      for (const [file, stats] of batch) if (stats.isDirectory()) names.push(file);
    }
    return names;
  }

  async put(name: string, bytes: Uint8Array, signal: AbortSignal): Promise<void> {
    assertObjectName(name);
    await this.#retries("write", name, signal).run(() => this.#write(name, [bytes], { signal }));
  }

  /** A failed write is not retried, because the data before a failed sync may be lost and `chunks` cannot be read again. */
  async upload(name: string, chunks: AsyncIterable<Uint8Array>, options: UploadOptions): Promise<void> {
    const { signal } = options;
    assertObjectName(name);
    try {
      await this.#write(name, chunks, options);
    } catch (error) {
      throw this.#retries("write", name, signal).describe(error);
    }
  }

  async *get(name: string, signal: AbortSignal): AsyncIterable<Uint8Array> {
    assertObjectName(name);
    const retries = this.#retries("read", name, signal);
    let position = 0;
    for (;;) {
      try {
        for await (const chunk of this.#read(name, position, signal)) {
          position += chunk.length;
          retries.reset();
          yield chunk;
        }
        return;
      } catch (error) {
        const isMissing = errorCode(error) === "ENOENT";
        await retries.backOff(isMissing ? new AttemptError("missing", "the object does not exist") : error);
      }
    }
  }

  async delete(names: readonly string[], signal: AbortSignal): Promise<void> {
    for (const name of names) assertObjectName(name);
    for (const name of names) {
      const remove = (): Promise<void> => unlessMissing(unlink(join(this.#root, name)));
      await this.#retries("delete", name, signal).run(() => this.#gate.run(signal, remove));
    }
  }

  async discardUnfinished(folder: string, beforeMs: number, signal: AbortSignal): Promise<void> {
    assertFolderName(folder);
    const stale: string[] = [];
    for (const batch of await this.#readNames(folder, temporaryPrefix, signal)) {
      for (const file of batch) if (Number(temporaryName.exec(file)?.[1]) < beforeMs) stale.push(folder + file);
      // The temporary files sort first.
      if (batch.some((file) => !file.startsWith(temporaryPrefix))) break;
    }
    await this.delete(stale, signal);
  }

  close(): void {}

  #retries(verb: string, name: string, signal: AbortSignal): Retries {
    return new Retries({ verb, url: this.url, name }, this.#options, signal);
  }

  async #readNames(folder: string, after: string, signal: AbortSignal): Promise<Iterable<readonly string[]>> {
    const path = join(this.#root, folder);
    const read = (): Promise<Iterable<readonly string[]> | undefined> =>
      unlessMissing(this.#onVolume(this.#directories.read(path, after)));
    return (await this.#retries("list", folder, signal).run(() => this.#gate.run(signal, read))) ?? [];
  }

  /** Yields the entries of a directory in sorted batches, without temporary files and those that have just been deleted. */
  async *#entries(folder: string, after: string, signal: AbortSignal): AsyncIterable<ReadonlyMap<string, Stats>> {
    const directory = join(this.#root, folder);
    const retries = this.#retries("list", folder, signal);
    for (const batch of await this.#readNames(folder, after, signal)) {
      const files = batch.filter((file) => !temporaryName.test(file));
      yield await retries.run(() => this.#gate.run(signal, () => statAll(directory, files)));
    }
  }

  async *#read(name: string, start: number, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const gate = this.#gate;
    const file = await gate.run(
      signal,
      () => this.#onVolume(open(join(this.#root, name), "r")),
      (late) => late.close(),
    );
    try {
      const { size } = await gate.run(signal, () => file.stat());
      for (let position = start; position < size; ) {
        const buffer = Buffer.allocUnsafe(Math.min(readBytes, size - position));
        const { bytesRead } = await gate.run(signal, () => file.read(buffer, 0, buffer.length, position));
        if (bytesRead === 0) throw new AttemptError("refused", "the file was truncated while it was being read");
        position += bytesRead;
        yield buffer.subarray(0, bytesRead);
      }
    } finally {
      await gate.cleanUp(signal, () => file.close());
    }
  }

  async #write(
    name: string,
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
    { onBytes, signal }: Pick<UploadOptions, "onBytes" | "signal">,
  ): Promise<void> {
    const gate = this.#gate;
    const path = join(this.#root, name);
    const temporary = join(dirname(path), `${temporaryPrefix}${Date.now()}-${randomBytes(8).toString("hex")}.tmp`);
    const discard = async (handle: FileHandle): Promise<void> => {
      await handle.close().catch(() => {});
      await unlink(temporary);
    };
    const file = await gate.run(signal, () => this.#create(name, temporary), discard);
    try {
      let unsyncedBytes = 0;
      for await (const chunk of chunks) {
        for (let at = 0; at < chunk.length; ) {
          const length = Math.min(chunk.length - at, syncStepBytes - unsyncedBytes);
          const { bytesWritten } = await gate.run(signal, () => file.write(chunk, at, length));
          at += bytesWritten;
          onBytes?.(bytesWritten);
          unsyncedBytes = (unsyncedBytes + bytesWritten) % syncStepBytes;
          if (unsyncedBytes === 0) await gate.run(signal, () => file.datasync());
        }
      }
      await gate.run(signal, () => syncHandle(file));
      await gate.run(signal, () => file.close());
      await gate.run(signal, () => rename(temporary, path));
    } catch (error) {
      await gate.cleanUp(signal, () => discard(file));
      throw error;
    }
    await gate.run(signal, () => syncFolder(dirname(path)));
  }

  /** Creates the temporary file of an object, and the object's folders if necessary. */
  async #create(name: string, temporary: string): Promise<FileHandle> {
    this.#device ??= (await unlessMissing(stat(this.#root)))?.dev;
    const file = await unlessMissing(open(temporary, "wx", 0o600));
    if (file !== undefined) return file;
    await this.#assertMounted();
    let directory = this.#root;
    for (const segment of ["", ...name.split("/").slice(0, -1)]) {
      directory = join(directory, segment);
      await makeDirectory(directory);
    }
    this.#device = (await stat(this.#root)).dev;
    return await open(temporary, "wx", 0o600);
  }

  /** A path counts as missing only while its volume is mounted. */
  async #onVolume<T>(call: Promise<T>): Promise<T> {
    try {
      return await call;
    } catch (error) {
      if (errorCode(error) === "ENOENT") await this.#assertMounted();
      throw error;
    }
  }

  /** An unmounted volume leaves a missing path or an empty mount point. A backup there would fill the local disk and protect nothing. */
  async #assertMounted(): Promise<void> {
    for (const path of [this.#root, dirname(this.#root)]) {
      const stats = await unlessMissing(stat(path));
      if (stats === undefined) continue;
      if (this.#device === undefined || stats.dev === this.#device || (await readdir(path)).length > 0) return;
      throw new AttemptError("refused", `the volume that held ${this.#root} is no longer mounted`);
    }
    throw new AttemptError("refused", `${dirname(this.#root)} does not exist; create it, or mount its volume`);
  }
}

async function unlessMissing<T>(call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (errorCode(error) === "ENOENT") return undefined;
    throw error;
  }
}

async function statAll(directory: string, files: readonly string[]): Promise<ReadonlyMap<string, Stats>> {
  const found = new Map<string, Stats>();
  for (const file of files) {
    const stats = await unlessMissing(fastStat(`${directory}/${file}`));
    if (stats !== undefined) found.set(file, stats);
  }
  return found;
}

async function makeDirectory(path: string): Promise<void> {
  try {
    await mkdir(path, 0o700);
  } catch (error) {
    if (errorCode(error) === "EEXIST") return;
    throw error;
  }
  await syncFolder(dirname(path));
}
