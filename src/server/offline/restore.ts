/**
 * A data directory made from a snapshot: the first member, or one of several, of a new cluster with the snapshot's keys,
 * leases and users.
 */
import { existsSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { compareVersions, serverVersion } from "../../base/versions.js";
import { clusterIdOf, memberIdOf } from "../config/bootstrap-checks.js";
import type { InitialMember } from "../config/config.js";
import { openLogStore } from "../raft-log/log-store.js";
import { restoredOrigin, writeOriginRecord } from "../raft-log/origin.js";
import { placeLog } from "../raft-log/wal-directory.js";
import { StorageFailure } from "../sqlite/failure.js";
import { createDirectory, firstStateFile, syncDirectory } from "../sqlite/files.js";
import { inspectStateFile } from "../state/inspect.js";
import { RevisionLimit, restoreState } from "../state/restore.js";
import type { Member } from "../state/types.js";
import { type ConvertOptions, convertBackend, type EtcdBackend, withBackend } from "./etcd.js";
import { assertOurFile, copyDatabase, isBboltFile, OfflineRefused } from "./files.js";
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
  assertPlace(options);
  const dir = join(options.dataDir, "member");
  const hadDataDir = existsSync(options.dataDir);
  try {
    return await restoreInto(dir, options);
  } catch (error) {
    rmSync(hadDataDir ? dir : options.dataDir, { recursive: true, force: true });
    if (options.walDir !== undefined) rmSync(options.walDir, { recursive: true, force: true });
    throw error instanceof RevisionLimit ? new OfflineRefused("unsupported", error.message, { cause: error }) : error;
  }
}

function assertPlace({ dataDir, walDir }: RestoreOptions): void {
  if (existsSync(dataDir) && !isEmptyDirectory(dataDir)) {
    throw new OfflineRefused("place", `data-dir ${JSON.stringify(dataDir)} not empty or could not be read`);
  }
  if (walDir === undefined) return;
  if (existsSync(walDir)) throw new OfflineRefused("place", `wal-dir ${JSON.stringify(walDir)} exists`);
}

function isEmptyDirectory(path: string): boolean {
  try {
    return readdirSync(path).length === 0;
  } catch {
    return false; // "could not be read": the caller says so
  }
}

/** The state first: without a log there is no member, so a restore that is cut off cannot be taken for one. */
async function restoreInto(dir: string, options: RestoreOptions): Promise<Restored> {
  const { snapshot, hashCheck, onProgress, bumpRevision } = options;
  const path = join(dir, firstStateFile);
  const prepare = (): string | undefined => {
    const isEtcds = isBboltFile(snapshot);
    createDirectory(dir);
    return isEtcds ? undefined : path;
  };
  await copyDatabase({ from: snapshot, hashCheck, onProgress, prepare });
  if (existsSync(path)) assertOurFile(path);
  else await withBackend(snapshot, (backend) => convert(backend, { dir, file: firstStateFile, onProgress }));
  const { identity, members } = newCluster(options);
  try {
    const digest = restoreState({ dir, file: firstStateFile, clusterId: identity.clusterId, members, bumpRevision });
    writeOriginRecord(dir, { origin: restoredOrigin(digest) });
  } catch (error) {
    if (error instanceof StorageFailure && error.reason === "corrupt") throw damaged(snapshot);
    throw error;
  }
  if (inspectStateFile(path) === undefined) throw damaged(snapshot);
  syncDirectory(dir);
  placeLog({ dir, walDir: options.walDir, hasData: false });
  beginLog(dir, identity, members);
  return identity;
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
function beginLog(dir: string, identity: Restored, members: readonly Member[]): void {
  const membership = { voters: members.map(({ id }) => id), learners: [] };
  const createdSeconds = Math.floor(Date.now() / 1000);
  openLogStore({ dir, bootstrap: { kind: "found", identity, membership, founders: [], createdSeconds } }).close();
}
