/** Snapshot restore: creates the data directory for one member of a new cluster, with the snapshot's keys, leases and users. */
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { drainPendingEvents } from "../../base/async/timers.js";
import { compareVersions, serverVersion } from "../../base/versions.js";
import { computeClusterId, computeMemberId } from "../config/bootstrap-checks.js";
import type { InitialMember } from "../config/config.js";
import { backupOrigin, restoredOrigin, writeOriginRecord } from "../peer/origin.js";
import type { Bootstrap, Identity } from "../raft-log/types.js";
import { firstStateFile, syncDirectory } from "../sqlite/data-directory-files.js";
import { copyWal } from "../sqlite/read-offline.js";
import { findDamage, migrateStateFile } from "../state/file/inspect-state-file.js";
import { type RestoreStateOptions, type RevisionBump, restoreState } from "../state/file/restore.js";
import { RevisionLimit } from "../state/kv/skipped-revisions.js";
import type { Member } from "../state/types.js";
import { lockContainingDirectory } from "./directory-lock.js";
import { type ConvertOptions, convertBackend, type EtcdBackend, withBackend } from "./etcd-backend.js";
import { NewDirectory, type NewDirectoryPaths } from "./restore-directory.js";
import { assertLitecdFile, copyDatabase, hasDigest, isBboltFile, OfflineRefused } from "./snapshot-files.js";
import { damagedError } from "./snapshot-status.js";

/** One member of the cluster that a restore creates. */
export interface NewMember extends NewDirectoryPaths {
  /** All members of the new cluster. */
  readonly initialCluster: readonly InitialMember[];
  /** Name of the member to restore; must be in `initialCluster`. */
  readonly name: string;
  readonly clusterToken: string;
  /** The ids of a single-member cluster. By default, ids are derived from the peer URLs and `clusterToken`. */
  readonly identity?: Identity;
}

export interface RestoreOptions extends NewMember {
  /** Path of a litecd or etcd snapshot. If the hash check is skipped, it may also be a copy of a state file or etcd database. */
  readonly snapshot: string;
  readonly hashCheck: "check" | "skip";
  /** By default, the new cluster skips revisions. */
  readonly bumpRevision: RevisionBump | undefined;
  /** Called with the number of bytes copied so far. */
  readonly onProgress?: ((doneBytes: number, totalBytes: number) => void) | undefined;
  /** Aborts the restore. An aborted restore removes everything that it has written. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Creates the data directory, and leaves nothing behind on failure. Every member of the new cluster must be restored from the same snapshot
 * with the same cluster flags. Rejects with OfflineRefused, StorageRefused, StorageFailure or a system error.
 */
export async function restoreSnapshot(options: RestoreOptions): Promise<Identity> {
  const target = new NewDirectory(options);
  try {
    await copySoundState(target, options);
    return await finishMember(target, options);
  } catch (error) {
    target.discard();
    throw error instanceof RevisionLimit ? new OfflineRefused("unsupported", error.message, { cause: error }) : error;
  }
}

type CopyTarget = Pick<NewDirectory, "dir" | "lock">;
type CopySource = Pick<RestoreOptions, "snapshot" | "hashCheck" | "signal" | "onProgress">;

/** Locks the new directory, copies or converts the snapshot into its first state file, and upgrades and checks that file. */
export async function copySoundState(target: CopyTarget, source: CopySource): Promise<void> {
  await copyState(target, source);
  assertSound(join(target.dir, firstStateFile), source.snapshot);
}

async function copyState(target: CopyTarget, options: CopySource): Promise<void> {
  const { snapshot, hashCheck, signal } = options;
  const path = join(target.dir, firstStateFile);
  const onProgress = (doneBytes: number, totalBytes: number): void => {
    signal?.throwIfAborted();
    options.onProgress?.(doneBytes, totalBytes);
  };
  const prepare = (): string | undefined => {
    const isEtcdSnapshot = isBboltFile(snapshot);
    target.lock();
    return isEtcdSnapshot ? undefined : path;
  };
  using _ = lockContainingDirectory(snapshot);
  await copyDatabase({ from: snapshot, hashCheck, onProgress, prepare });
  if (!existsSync(path)) {
    return await withBackend(snapshot, (backend) =>
      convertSnapshot(backend, { dir: target.dir, file: firstStateFile, onProgress }),
    );
  }
  // A file without a digest may be the state file of a killed member. Its newest commits are then still in the SQLite WAL, so copy the WAL
  // too.
  if (!hasDigest(statSync(snapshot).size)) copyWal(snapshot, path);
  assertLitecdFile(path);
}

/**
 * Call before the file is rewritten. Bumping the revision would hide one kind of damage: changes that are newer than the stored revision.
 */
function assertSound(path: string, snapshot: string): void {
  if (!migrateStateFile(path)) throw damagedError(snapshot);
  const why = findDamage(path);
  if (why !== undefined) throw damagedError(snapshot, why);
}

/**
 * Rewrites the copied state for a member of the new cluster. The member's identity is written last, so that no member can start from a
 * partially restored directory.
 */
export async function finishMember(
  target: NewDirectory,
  options: NewMember & Pick<RestoreOptions, "bumpRevision" | "signal"> & Pick<RestoreStateOptions, "timeline">,
): Promise<Identity> {
  const { timeline, signal, bumpRevision = { known: 0 } } = options;
  const { dir } = target;
  const { identity, members } = newCluster(options);
  await throwIfInterrupted(signal);
  const { clusterId } = identity;
  const digest = restoreState({ dir, file: firstStateFile, clusterId, members, bumpRevision, timeline });
  const added = typeof bumpRevision === "bigint" ? Number(bumpRevision) : 0;
  const origin = timeline === undefined ? restoredOrigin(digest) : backupOrigin(digest, added);
  await writeOriginRecord(dir, { origin });
  syncDirectory(dir);
  await throwIfInterrupted(signal);
  target.finish(restoredBootstrap(identity, members));
  return identity;
}

/** Throws if the restore was aborted, even by an OS signal that arrived during synchronous work. */
export async function throwIfInterrupted(signal: AbortSignal | undefined): Promise<void> {
  await drainPendingEvents();
  signal?.throwIfAborted();
}

/** Converts an etcd snapshot. A snapshot from a newer etcd is rejected, because the conversion could silently drop some of its data. */
export async function convertSnapshot(backend: EtcdBackend, options: ConvertOptions): Promise<void> {
  const { storageVersion: version } = backend.meta;
  if (version !== "" && compareVersions(majorMinor(version), majorMinor(serverVersion)) > 0) {
    const limit = `this litectl supports snapshots of etcd ${majorMinor(serverVersion)} and older`;
    throw new OfflineRefused("unsupported", `the snapshot has storage version ${version}; ${limit}`);
  }
  await convertBackend(backend, options);
}

/** Returns the x.y part of x.y.z. */
function majorMinor(version: string): string {
  return version.split(".", 2).join(".");
}

function newCluster({ initialCluster, name, clusterToken, identity }: NewMember): {
  identity: Identity;
  members: Member[];
} {
  const self = initialCluster.find((member) => member.name === name);
  if (self === undefined) {
    throw new OfflineRefused("unsupported", `${JSON.stringify(name)} is not a member of the initial cluster`);
  }
  const members = initialCluster.map(({ peerUrls }) => ({
    id: identity?.memberId ?? computeMemberId(peerUrls, clusterToken),
    name: "",
    peerUrls,
    clientUrls: [],
    learner: false,
  }));
  const clusterId = computeClusterId(initialCluster, clusterToken);
  return { identity: identity ?? { clusterId, memberId: computeMemberId(self.peerUrls, clusterToken) }, members };
}

/**
 * Returns the settings that bootstrap the Raft log. They are the same as for a new cluster, except that `initialMembers` is empty. If the
 * list were filled in, the member would rebuild a lost state file from the log alone, without the snapshot's keys.
 */
function restoredBootstrap(identity: Identity, members: readonly Member[]): Bootstrap {
  const membership = { voters: members.map(({ id }) => id), learners: [] };
  const createdSeconds = Math.floor(Date.now() / 1000);
  return { kind: "initial", identity, membership, initialMembers: [], createdSeconds };
}
