/** Downloads a backup's snapshot into a state file, and checks it. */
import { createHash } from "node:crypto";
import { constants, renameSync, rmSync, statfsSync } from "node:fs";
import { copyFile, open } from "node:fs/promises";
import { join } from "node:path";
import { BackupRefused, DamagedObject } from "../../../backup/format/errors.js";
import { isAgentTimeline, type Snapshot } from "../../../backup/format/names.js";
import { type Manifest, readManifest, readSnapshot } from "../../../backup/format/snapshot.js";
import { freeBytesIn } from "../../../base/files/free-space.js";
import { humanSize } from "../../../base/text/format-numbers.js";
import { firstStateFile, removeDatabase } from "../../sqlite/data-directory-files.js";
import { StorageRefused } from "../../sqlite/storage-errors.js";
import { committedState } from "../../state/backup-metadata.js";
import type { CommittedState } from "../../state/backup-types.js";
import { findDamage, migrateStateFile } from "../../state/file/inspect-state-file.js";
import { StateStore } from "../../state/file/state-file-connection.js";
import { withBackend } from "../etcd-backend.js";
import { digestBytes, isBboltFile, isLitecdFile, OfflineRefused } from "../snapshot-files.js";
import { convertSnapshot, throwIfInterrupted } from "../snapshot-restore.js";
import type { BackupRequest } from "./types.js";

export interface LoadedSnapshot extends CommittedState {
  readonly name: string;
  readonly clusterId: bigint;
  /** Whether the entries that follow the snapshot have a time. They have none between a new leader's first entry and its first time mark. */
  readonly hasTime: boolean;
}

/** Creates or replaces the first state file in `dir`. Rejects with DamagedObject if the snapshot cannot be used. */
export async function loadSnapshot(snapshot: Snapshot, dir: string, request: BackupRequest): Promise<LoadedSnapshot> {
  const [path, download] = [join(dir, firstStateFile), join(dir, "snapshot.part")];
  const manifest = await readManifest(snapshot, request);
  removeDatabase(path);
  assertSpace(dir, manifest.fileBytes);
  try {
    await downloadDatabase(snapshot, download, { ...request, manifest });
    request.onProgress?.({ step: "check" });
    await toStateFile(download, dir, request.signal);
    const why = upgradeAndFindDamage(path);
    if (why !== undefined) throw new OfflineRefused("damaged", why);
  } catch (error) {
    throw explain(error, snapshot, manifest);
  } finally {
    rmSync(download, { force: true });
  }
  await throwIfInterrupted(request.signal);
  const loaded = { name: snapshot.name, ...readPosition(dir, manifest) };
  // The name of an agent's snapshot has no log position.
  if (isAgentTimeline(request.timeline)) return { ...loaded, index: snapshot.index };
  for (const field of ["index", "term", "revision"] as const) {
    if (loaded[field] === snapshot[field]) continue;
    throw new DamagedObject(snapshot.name, `is damaged: its ${field} is ${loaded[field]}, which differs from its name`);
  }
  return loaded;
}

/** Like {@link loadSnapshot}, but begins with the request's earlier restore, if that has the same snapshot. */
export async function loadStart(snapshot: Snapshot, dir: string, request: BackupRequest): Promise<LoadedSnapshot> {
  const { resumed } = request;
  if (resumed?.state.name !== snapshot.name) return await loadSnapshot(snapshot, dir, request);
  removeDatabase(join(dir, firstStateFile));
  await copyFile(resumed.path, join(dir, firstStateFile), constants.COPYFILE_FICLONE);
  return { ...resumed.state, clusterId: BigInt(resumed.state.clusterId) };
}

function assertSpace(dir: string, neededBytes: number): void {
  const freeBytes = freeBytesIn(statfsSync(dir));
  if (freeBytes >= neededBytes) return;
  const sizes = `the snapshot has ${humanSize(BigInt(neededBytes))}, but only ${humanSize(BigInt(freeBytes))} is free`;
  throw new OfflineRefused("path", `not enough disk space in ${dir}: ${sizes}`);
}

/** Writes the snapshot without its trailing digest, and checks the digest. Does not sync. */
async function downloadDatabase(
  snapshot: Snapshot,
  path: string,
  request: BackupRequest & { readonly manifest: Manifest },
): Promise<void> {
  const [hash, trailer] = [createHash("sha256"), [] as Uint8Array[]];
  let [storedBytes, left] = [0, request.manifest.fileBytes];
  const onBytes = (bytes: number): void => {
    storedBytes += bytes;
    request.onProgress?.({ step: "download", done: storedBytes, total: snapshot.sizeBytes });
  };
  await using file = await open(path, "wx", 0o600);
  for await (const chunk of readSnapshot(snapshot, { ...request, onBytes })) {
    request.signal.throwIfAborted();
    if (chunk.length > left) throw new OfflineRefused("damaged", "it is larger than its manifest says");
    const data = chunk.subarray(0, Math.max(left - digestBytes, 0));
    if (data.length < chunk.length) trailer.push(chunk.subarray(data.length));
    left -= chunk.length;
    hash.update(data);
    await file.writeFile(data); // appends at the current position
  }
  request.onChecked?.(snapshot.name);
  if (!hash.digest().equals(Buffer.concat(trailer))) throw new OfflineRefused("damaged", "its digest does not match");
}

async function toStateFile(download: string, dir: string, signal: AbortSignal): Promise<void> {
  if (isLitecdFile(download)) return renameSync(download, join(dir, firstStateFile));
  if (!isBboltFile(download)) throw new OfflineRefused("damaged", "it is not a snapshot of litecd or etcd");
  const onProgress = (): void => signal.throwIfAborted();
  await withBackend(download, (backend) => convertSnapshot(backend, { dir, file: firstStateFile, onProgress }));
}

/** Upgrades only a file that needs it, because an upgrade syncs the whole file. */
function upgradeAndFindDamage(path: string): string | undefined {
  try {
    return findDamage(path);
  } catch (error) {
    if (!(error instanceof StorageRefused && error.reason === "olderVersion")) throw error;
    return migrateStateFile(path) ? findDamage(path) : "it is not a state file";
  }
}

function explain(error: unknown, { name }: Snapshot, { litecdVersion }: Manifest): unknown {
  if (error instanceof OfflineRefused && error.reason === "damaged")
    return new DamagedObject(name, `is damaged: ${error.message}`, { cause: error });
  if (error instanceof StorageRefused && error.reason === "unsupportedVersion")
    return new BackupRefused(`${name} was written by a newer litecd (${litecdVersion}): use a newer litectl`);
  return error;
}

/** Also gives a converted etcd database its cluster id, without which it is not a valid snapshot. */
function readPosition(dir: string, manifest: Manifest): Omit<LoadedSnapshot, "name"> {
  const store = new StateStore({ dir, file: firstStateFile, mode: "existing", unsafeNoFsync: true });
  try {
    const { meta } = store.tables;
    const position = store.write(() => {
      const clusterId = meta.clusterId() ?? BigInt(`0x${manifest.clusterId}`);
      meta.putClusterId(clusterId);
      return { ...committedState(meta), clusterId, hasTime: (meta.number("time") ?? 0) !== 0 };
    });
    store.close();
    return position;
  } finally {
    store.abandon();
  }
}
