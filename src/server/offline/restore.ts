/**
 * A data directory made from a snapshot: the first member, or one of several, of a new cluster with the snapshot's keys,
 * leases and users.
 */
import { existsSync, statSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as nextTick } from "node:timers/promises";
import { compareVersions, serverVersion } from "../../base/versions.js";
import { clusterIdOf, memberIdOf } from "../config/bootstrap-checks.js";
import type { InitialMember } from "../config/config.js";
import { restoredOrigin, writeOriginRecord } from "../raft-log/origin.js";
import type { Bootstrap } from "../raft-log/types.js";
import { copyWal } from "../sqlite/at-rest.js";
import { firstStateFile, syncDirectory } from "../sqlite/files.js";
import { findDamage, migrateStateFile } from "../state/inspect.js";
import { RevisionLimit, restoreState } from "../state/restore.js";
import type { Member } from "../state/types.js";
import { type ConvertOptions, convertBackend, type EtcdBackend, withBackend } from "./etcd.js";
import { assertOurFile, copyDatabase, hasDigest, isBboltFile, OfflineRefused } from "./files.js";
import { lockDirectoryOf } from "./lock.js";
import { NewDirectory } from "./new-directory.js";
import { damaged } from "./read.js";

export interface RestoreOptions {
  /** The snapshot, of litecd or of etcd, or a copy of a state file or of etcd's database if its digest is not to be checked. */
  readonly snapshot: string;
  /** Made if it is missing; must be empty. */
  readonly dataDir: string;
  /** Where the log is to be, if not in the data directory; must not exist. */
  readonly walDir: string | undefined;
  /** All members of the new cluster. */
  readonly initialCluster: readonly InitialMember[];
  /** Which of them this is. */
  readonly name: string;
  readonly clusterToken: string;
  readonly hashCheck: "check" | "skip";
  /** Added to the revision, with all history marked as compacted; 0 for neither. */
  readonly bumpRevision: bigint;
  /** Told how much is copied, in bytes. */
  readonly onProgress?: ((doneBytes: number, totalBytes: number) => void) | undefined;
  /** Aborts the restore, which then removes what it has written. */
  readonly signal?: AbortSignal | undefined;
}

/** Who the restored member is. */
export interface Restored {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/**
 * Writes the data directory; whatever fails leaves nothing behind. Every member of the new cluster has to be restored from the
 * same snapshot with the same flags. Rejects with OfflineRefused, StorageRefused, StorageFailure and the system's errors.
 */
export async function restoreSnapshot(options: RestoreOptions): Promise<Restored> {
  const target = new NewDirectory(options);
  try {
    await copyState(target, options);
    return await restoreInto(target, options);
  } catch (error) {
    target.discard();
    throw error instanceof RevisionLimit ? new OfflineRefused("unsupported", error.message, { cause: error }) : error;
  }
}

/** Locks the new directory, and copies or converts the snapshot into its first state file. */
async function copyState(target: NewDirectory, options: RestoreOptions): Promise<void> {
  const { snapshot, hashCheck, signal } = options;
  const path = join(target.dir, firstStateFile);
  const onProgress = (doneBytes: number, totalBytes: number): void => {
    signal?.throwIfAborted();
    options.onProgress?.(doneBytes, totalBytes);
  };
  const prepare = (): string | undefined => {
    const isEtcds = isBboltFile(snapshot);
    target.lock();
    return isEtcds ? undefined : path;
  };
  using _ = lockDirectoryOf(snapshot);
  await copyDatabase({ from: snapshot, hashCheck, onProgress, prepare });
  if (!existsSync(path)) {
    return await withBackend(snapshot, (backend) =>
      convert(backend, { dir: target.dir, file: firstStateFile, onProgress }),
    );
  }
  // The state file of a killed member has its newest commits in the WAL.
  if (!hasDigest(statSync(snapshot).size)) copyWal(snapshot, path);
  assertOurFile(path);
}

/** The identity comes last, so a restore that is cut off cannot be taken for a member. */
async function restoreInto(target: NewDirectory, options: RestoreOptions): Promise<Restored> {
  const { snapshot, bumpRevision, signal } = options;
  const { dir } = target;
  const { identity, members } = newCluster(options);
  const path = join(dir, firstStateFile);
  if (!migrateStateFile(path)) throw damaged(snapshot);
  // Before the rewrite, since a bumped revision would hide changes that are newer than the stored one.
  const why = findDamage(path);
  if (why !== undefined) throw damaged(snapshot, why);
  await throwIfInterrupted(signal);
  const digest = restoreState({ dir, file: firstStateFile, clusterId: identity.clusterId, members, bumpRevision });
  writeOriginRecord(dir, { origin: restoredOrigin(digest) });
  syncDirectory(dir);
  await throwIfInterrupted(signal);
  target.finish(bootstrapOf(identity, members));
  return identity;
}

/** A signal that arrived during synchronous work is delivered when the event loop next polls, which takes up to two ticks. */
async function throwIfInterrupted(signal: AbortSignal | undefined): Promise<void> {
  await nextTick();
  await nextTick();
  signal?.throwIfAborted();
}

/** An etcd that is newer than what this program knows may keep things that would be lost without a word. */
async function convert(backend: EtcdBackend, options: ConvertOptions): Promise<void> {
  const { storageVersion: version } = backend.meta;
  if (version !== "" && compareVersions(minorOf(version), minorOf(serverVersion)) > 0) {
    const limit = `this litectl reads those of etcd ${minorOf(serverVersion)} and older`;
    throw new OfflineRefused("unsupported", `the snapshot has storage version ${version}; ${limit}`);
  }
  await convertBackend(backend, options);
}

/** x.y of x.y.z. */
function minorOf(version: string): string {
  return version.split(".", 2).join(".");
}

function newCluster({ initialCluster, name, clusterToken }: RestoreOptions): { identity: Restored; members: Member[] } {
  const self = initialCluster.find((member) => member.name === name);
  if (self === undefined) {
    throw new OfflineRefused("unsupported", `${JSON.stringify(name)} is no member of the initial cluster`);
  }
  const members = initialCluster.map(({ peerUrls }) => ({
    id: memberIdOf(peerUrls, clusterToken),
    name: "",
    peerUrls,
    clientUrls: [],
    learner: false,
  }));
  const clusterId = clusterIdOf(initialCluster, clusterToken);
  return { identity: { clusterId, memberId: memberIdOf(self.peerUrls, clusterToken) }, members };
}

/**
 * The log of a founder, with one difference: it does not name the founders, from whom a state file that is lost would be made
 * again, without the snapshot's keys.
 */
function bootstrapOf(identity: Restored, members: readonly Member[]): Bootstrap {
  const membership = { voters: members.map(({ id }) => id), learners: [] };
  const createdSeconds = Math.floor(Date.now() / 1000);
  return { kind: "found", identity, membership, founders: [], createdSeconds };
}
