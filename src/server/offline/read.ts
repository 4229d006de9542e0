/** What a snapshot, a state file or a data directory at rest holds. */
import { existsSync, statSync } from "node:fs";
import { basename, dirname } from "node:path";
import { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { storageVersionIn } from "../../base/versions.js";
import { readAtRest } from "../sqlite/at-rest.js";
import { checkStateFile } from "../state/inspect.js";
import { openStateReader } from "../state/reader.js";
import { stateSchema } from "../state/schema.js";
import type { HashResult, StateReader } from "../state/types.js";
import { backendStatus, type EtcdBackend, readingBackend, withBackend } from "./etcd.js";
import { assertOurFile, copyDatabase, etcdFileOf, isBboltFile, memberDirectory, OfflineRefused } from "./files.js";
import { lockDirectoryOf, ReadLock } from "./lock.js";

/** What `snapshot status` says. */
export interface SnapshotStatus {
  /** CRC-32C over the whole state: equal states have equal ones, whatever their files look like. */
  readonly hash: number;
  readonly revision: number;
  /** Keys that are alive. */
  readonly keys: number;
  /** Of the database, without the digest behind it. */
  readonly sizeBytes: number;
  /** Format of the stored data in etcd's terms, x.y.z. */
  readonly version: string;
}

/**
 * Checks a snapshot, a state file or a database of etcd and describes it; of the latter it says what etcdutl does. Changes nothing.
 * Rejects with OfflineRefused, StorageRefused and StorageFailure, and with the system's error if the file cannot be opened.
 */
export async function snapshotStatus(path: string): Promise<SnapshotStatus> {
  if (!statSync(path).isDirectory() && isBboltFile(path)) return withBackend(path, statusOf);
  using _ = lockDirectoryOf(path);
  assertOurFile(path);
  return readAtRest({ path, schema: stateSchema }, (current) => {
    const checked = checkStateFile(current);
    if (checked.kind === "refused") throw damaged(path, checked.why);
    return reading(current, (reader) => ({
      hash: reader.hashAll(),
      revision: reader.revision(),
      keys: reader.range(countAll).count,
      sizeBytes: reader.size().allocatedBytes,
      version: storageVersionIn(reader.clusterVersion()),
    }));
  });
}

/**
 * Checks also the digest behind the database, against what is on the disk. Rejects with what {@link snapshotStatus} does, and with
 * the signal's reason.
 */
export async function verifySnapshot(path: string, signal?: AbortSignal): Promise<SnapshotStatus> {
  const onProgress = (): void => signal?.throwIfAborted();
  await copyDatabase({ from: path, hashCheck: "check", onProgress, prepare: () => undefined });
  return snapshotStatus(path);
}

async function statusOf(backend: EtcdBackend): Promise<SnapshotStatus> {
  const { keys, ...status } = backendStatus(backend);
  return { ...status, keys: keys ?? (await readingBackend(backend, (reader) => reader.range(countAll).count)) };
}

/**
 * The same as the server's HashKV (0: up to the newest revision), of a snapshot, a state file, a database of etcd, or the data
 * directory of a member that does not run. Rejects with what {@link snapshotStatus} does, and WireError FutureRev or Compacted.
 */
export async function hashKvAt(path: string, revision: number): Promise<HashResult> {
  const isDirectory = statSync(path).isDirectory();
  if (isDirectory && !existsSync(etcdFileOf(path))) {
    using lock = new ReadLock(memberDirectory(path));
    return hashStateFile(lock.stateFile(), revision);
  }
  const file = isDirectory ? etcdFileOf(path) : path;
  if (isBboltFile(file)) {
    return withBackend(file, (backend) => readingBackend(backend, (reader) => reader.hashKv(revision)));
  }
  using _ = lockDirectoryOf(file);
  return hashStateFile(file, revision);
}

function hashStateFile(file: string, revision: number): HashResult {
  assertOurFile(file);
  return readState(file, (reader) => reader.hashKv(revision));
}

/** Reads a state file of any version that this litecd knows. In a data directory, the caller holds the lock. Throws StorageRefused and StorageFailure. */
export function readState<T>(file: string, work: (reader: StateReader) => T): T {
  return readAtRest({ path: file, schema: stateSchema }, (current) => reading(current, work));
}

/** `why` is a clause such as "it is inconsistent: …". */
export function damaged(path: string, why = "it is damaged or no state file"): OfflineRefused {
  return new OfflineRefused("damaged", `snapshot file integrity check failed. ${path} cannot be used: ${why}`);
}

const everyKey = Uint8Array.of(0);
const countAll = RangeRequest.fromPartial({ key: everyKey, rangeEnd: everyKey, countOnly: true });

function reading<T>(path: string, work: (reader: StateReader) => T): T {
  const handle = openStateReader({ dir: dirname(path), file: basename(path) });
  try {
    return work(handle.reader);
  } finally {
    handle.close();
  }
}
