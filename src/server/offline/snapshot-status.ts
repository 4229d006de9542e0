/** Offline inspection of a snapshot, state file or data directory: status, verification and HashKV. */

import { existsSync, statSync } from "node:fs";
import { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { storageVersionFor } from "../../base/versions.js";
import { readOffline } from "../sqlite/read-offline.js";
import { checkStateFile } from "../state/file/inspect-state-file.js";
import { withStateReader } from "../state/file/open-reader.js";
import type { LoadedAuth } from "../state/file/state-loader.js";
import { stateSchema } from "../state/schema.js";
import type { HashResult, StateReader } from "../state/types.js";
import { lockContainingDirectory, ReadLock } from "./directory-lock.js";
import {
  backendStatus,
  type EtcdBackend,
  firstRevision,
  readAuth,
  withBackend,
  withBackendReader,
} from "./etcd-backend.js";
import { mayLackWrites, withWholeLog } from "./killed-member.js";
import {
  assertLitecdFile,
  copyDatabase,
  etcdDatabasePath,
  isBboltFile,
  memberDirectory,
  OfflineRefused,
  type SnapshotStatus,
} from "./snapshot-files.js";

/**
 * Checks a snapshot, state file or etcd database and returns its status. For an etcd database, the result is the same as etcdutl's. The
 * file is not modified. Rejects with OfflineRefused, StorageRefused, StorageFailure, or a system error if the file cannot be opened.
 */
export async function snapshotStatus(path: string): Promise<SnapshotStatus> {
  if (!statSync(path).isDirectory() && isBboltFile(path)) return withBackend(path, etcdSnapshotStatus);
  return withCheckedState(path, (reader) => ({
    hash: reader.hashAll(),
    revision: reader.revision(),
    keys: reader.range(countAll).count,
    sizeBytes: reader.size().allocatedBytes,
    version: storageVersionFor(reader.clusterVersion()),
  }));
}

/** Checks a litecd snapshot or state file, and then reads it. Throws like {@link snapshotStatus}. */
export function withCheckedState<T>(path: string, work: (reader: StateReader) => T): T {
  using _ = lockContainingDirectory(path);
  assertLitecdFile(path);
  return readOffline({ path, schema: stateSchema }, (current) => {
    const checked = checkStateFile(current);
    if (checked.kind === "refused") throw damagedError(path, checked.why);
    return withStateReader(current, work);
  });
}

/**
 * Like {@link snapshotStatus}, but also verifies the trailing digest against the bytes on disk. Rejects with the same errors, or with the
 * signal's reason.
 */
export async function verifySnapshot(path: string, signal?: AbortSignal): Promise<SnapshotStatus> {
  const onProgress = (): void => signal?.throwIfAborted();
  await copyDatabase({ from: path, hashCheck: "check", onProgress, prepare: () => undefined });
  return snapshotStatus(path);
}

/**
 * Returns the revision that a restore of this snapshot has. The status of an etcd snapshot has the revision of its last stored change, which
 * is lower if the store is new or a compaction has removed that change.
 */
export async function restoredRevision(path: string, { revision }: SnapshotStatus): Promise<number> {
  if (!isBboltFile(path)) return revision;
  return withBackend(path, ({ meta }) => Math.max(revision, meta.compactRevision, firstRevision));
}

/** The part of the auth store that the API does not return. */
export type StoredPasswords = Pick<LoadedAuth, "enabled" | "revision" | "users">;

/** Reads a litecd or etcd snapshot without checking all of it. Rejects like {@link snapshotStatus}. */
export async function readPasswords(path: string): Promise<StoredPasswords> {
  if (isBboltFile(path)) return withBackend(path, (backend) => readAuth(backend.buckets()));
  return readState(path, (reader) => {
    const auth = reader.auth();
    return { enabled: auth.enabled, revision: auth.revision, users: auth.users() };
  });
}

async function etcdSnapshotStatus(backend: EtcdBackend): Promise<SnapshotStatus> {
  const { keys, ...status } = backendStatus(backend);
  return { ...status, keys: keys ?? (await withBackendReader(backend, (reader) => reader.range(countAll).count)) };
}

/**
 * Computes HashKV as the server does. `path` is a snapshot, a state file, an etcd database, or the data directory of a stopped member.
 * Revision 0 means the latest revision, which for a directory includes its whole log. Rejects like {@link snapshotStatus}, or with WireError
 * FutureRev or Compacted.
 */
export async function hashKvAt(path: string, revision: number): Promise<HashResult> {
  const isDirectory = statSync(path).isDirectory();
  if (isDirectory && !existsSync(etcdDatabasePath(path))) {
    if (mayLackWrites(path)) return withWholeLog(path, (reader) => reader.hashKv(revision));
    using lock = new ReadLock(memberDirectory(path));
    return hashStateFile(lock.stateFile(), revision);
  }
  const file = isDirectory ? etcdDatabasePath(path) : path;
  if (isBboltFile(file)) {
    return withBackend(file, (backend) => withBackendReader(backend, (reader) => reader.hashKv(revision)));
  }
  using _ = lockContainingDirectory(file);
  return hashStateFile(file, revision);
}

function hashStateFile(file: string, revision: number): HashResult {
  assertLitecdFile(file);
  return readState(file, (reader) => reader.hashKv(revision));
}

/**
 * Reads a state file of any supported schema version. If the file is in a data directory, the caller must hold that directory's lock.
 * Throws StorageRefused or StorageFailure.
 */
export function readState<T>(file: string, work: (reader: StateReader) => T): T {
  return readOffline({ path: file, schema: stateSchema }, (current) => withStateReader(current, work));
}

/** Returns the error for a file that failed its integrity check. `why` is a clause such as "it is inconsistent: …". */
export function damagedError(path: string, why = "it is damaged or not a state file"): OfflineRefused {
  return new OfflineRefused("damaged", `snapshot file integrity check failed. ${path} cannot be used: ${why}`);
}

const everyKey = Uint8Array.of(0);
const countAll = RangeRequest.fromPartial({ key: everyKey, rangeEnd: everyKey, countOnly: true });
