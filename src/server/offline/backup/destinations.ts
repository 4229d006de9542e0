/** Restores a backup into a data directory or a snapshot file. A failure or an abort leaves nothing behind. */
import { type ChildProcess, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { lstatSync, renameSync, rmSync } from "node:fs";
import { open } from "node:fs/promises";
import { dirname, join } from "node:path";
import { isAgentTimeline } from "../../../backup/format/names.js";
import { errorCode } from "../../../base/error-values.js";
import { syncHandle } from "../../../base/files/disk-sync.js";
import { isSystemError, systemErrorMessage } from "../../../base/go/system-errors.js";
import type { Identity } from "../../raft-log/types.js";
import { createScratchDirectory, firstStateFile, syncDirectory, syncFile } from "../../sqlite/data-directory-files.js";
import { leaveWalMode } from "../../sqlite/journal-mode.js";
import { hasWal } from "../../sqlite/read-offline.js";
import { isDiskFull, StorageFailure } from "../../sqlite/storage-errors.js";
import { type RevisionBump, raiseRevision } from "../../state/file/restore.js";
import { RevisionLimit } from "../../state/kv/skipped-revisions.js";
import { NewDirectory } from "../restore-directory.js";
import { OfflineRefused } from "../snapshot-files.js";
import { finishMember, type NewMember, throwIfInterrupted } from "../snapshot-restore.js";
import { rebuildWithRevocations } from "./later-revocations.js";
import type { ReachedPoint, RestoreRequest } from "./types.js";

export interface RestoredBackup {
  readonly point: ReachedPoint;
  readonly bumpRevision: RevisionBump;
}

/** Creates the data directory for one member of a new cluster. The state is rebuilt in place, so it is never copied. */
export async function restoreBackupToDirectory(
  request: RestoreRequest,
  member: NewMember,
): Promise<RestoredBackup & Identity> {
  const target = new NewDirectory(member);
  try {
    target.lock();
    const point = await rebuildWithRevocations(target.dir, request, "member");
    request.onProgress?.({ step: "finish" });
    syncFile(closedStateFile(target.dir));
    const bumpRevision = request.bump(point);
    // An agent's timeline only names a cluster ID, and a snapshot of etcd has no rolling hash.
    const timeline = isAgentTimeline(point.timeline) ? undefined : point.timeline;
    return {
      point,
      bumpRevision,
      ...(await finishMember(target, { ...member, bumpRevision, timeline, signal: request.signal })),
    };
  } catch (error) {
    target.discard();
    throw explain(error, member.dataDir);
  }
}

/** Writes a snapshot file with its digest. The file must not exist. */
export async function restoreBackupToFile(request: RestoreRequest, path: string): Promise<RestoredBackup> {
  assertAbsent(path);
  return await inTemporaryFolder(dirname(path), async (dir) => {
    const point = await rebuildWithRevocations(dir, request, "file");
    request.onProgress?.({ step: "finish" });
    const bumpRevision = request.bump(point);
    if (bumpRevision !== 0n) raiseRevision({ dir, file: firstStateFile, bumpRevision });
    const file = closedStateFile(dir);
    leaveWalMode(file);
    await appendDigest(file, request.signal);
    await throwIfInterrupted(request.signal);
    assertAbsent(path);
    renameSync(file, path);
    syncDirectory(dirname(path));
    return { point, bumpRevision };
  });
}

/** `keep` hands the deletion of the folder over to the caller. */
type FolderWork<T> = (dir: string, keep: () => void) => Promise<T>;

export async function inTemporaryFolder<T>(parent: string, work: FolderWork<T>): Promise<T> {
  let dir: string | undefined;
  let cleaner: ChildProcess | undefined;
  let isKept = false;
  try {
    dir = createScratchDirectory(parent);
    cleaner = deleteIfKilled(dir);
    return await work(dir, () => (isKept = true));
  } catch (error) {
    if (dir !== undefined || !isSystemError(error)) throw explain(error, parent);
    throw new OfflineRefused("path", `cannot write to ${parent}: ${systemErrorMessage(error)}`, { cause: error });
  } finally {
    if (dir !== undefined && !isKept) rmSync(dir, { recursive: true, force: true });
    if (cleaner?.pid !== undefined) cleaner.kill("SIGKILL");
  }
}

/**
 * The folder holds decrypted data, and a killed process cannot delete it. A shell does so when its stdin closes. Without a shell, the next
 * command deletes the folder.
 */
function deleteIfKilled(dir: string): ChildProcess {
  const script = 'read -r _; rm -rf -- "$0"';
  const shell = spawn("/bin/sh", ["-c", script, dir], {
    env: { PATH: process.env["PATH"] },
    detached: true,
    stdio: ["pipe", "ignore", "ignore"],
  });
  return shell.on("error", () => undefined);
}

function assertAbsent(path: string): void {
  if (lstatSync(path, { throwIfNoEntry: false }) !== undefined)
    throw new OfflineRefused("path", `${path} already exists: delete it, or choose another name`);
}

/** Closing a database leaves its WAL behind if there is no space for the checkpoint. */
export function closedStateFile(dir: string): string {
  const path = join(dir, firstStateFile);
  if (hasWal(path)) throw new StorageFailure("full", `${path}: the disk is full`);
  return path;
}

async function appendDigest(path: string, signal: AbortSignal): Promise<void> {
  await using file = await open(path, "a+");
  const [hash, chunk] = [createHash("sha256"), Buffer.allocUnsafe(1024 * 1024)];
  for (let at = 0; ; ) {
    signal.throwIfAborted();
    const { bytesRead } = await file.read(chunk, 0, chunk.length, at);
    if (bytesRead === 0) break;
    hash.update(chunk.subarray(0, bytesRead));
    at += bytesRead;
  }
  await file.writeFile(hash.digest());
  await syncHandle(file);
}

/** The advice in a StorageFailure is meant for a running member, so it is replaced. */
function explain(error: unknown, dir: string): unknown {
  if (error instanceof RevisionLimit) return new OfflineRefused("unsupported", error.message, { cause: error });
  if (!isDiskFull(error) && !["ENOSPC", "EDQUOT"].includes(errorCode(error))) return error;
  return new OfflineRefused("path", `the disk of ${dir} is full: free some space, or use another disk`, {
    cause: error,
  });
}
