/**
 * The origin of a member's data, stored in origin.json. An origin is a string that identifies how the cluster's data began: empty, from a
 * particular snapshot, or with `--force-new-cluster`. Cluster and member ids depend only on the peer URLs and the cluster token. Members
 * with matching ids may therefore have started from different data. Raft cannot detect such a mismatch, so members compare origins when
 * they connect.
 *
 * The origin has its own file so that older versions of litecd can run on the same directory. If the origin were in the state file,
 * snapshots would contain it. A restore by an older version would then give the new cluster the old cluster's origin.
 */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { writeAtomically } from "../../base/files/atomic-write.js";
import type { InitialState } from "../raft-log/types.js";
import { StorageRefused } from "../sqlite/storage-errors.js";

const originFile = "origin.json";
/** The format of a valid origin. It is restricted because origins are sent in HTTP headers and printed in logs. */
const originPattern = /^[\w.-]{1,128}$/;
const forcedPrefix = "forced-";
const backupPrefix = "backup-";

export interface OriginRecord {
  /**
   * Undefined for an initial member of a cluster that started empty. Also undefined if the data was written by an older version of litecd.
   */
  readonly origin?: string | undefined;
  /** Whether the last start used `--force-new-cluster`. */
  readonly forceFlagUsed?: boolean | undefined;
}

interface Digest {
  readonly revision: number;
  readonly hash: number;
  readonly willSkip?: boolean;
}

/** Returns the origin of a cluster restored from a snapshot. It is derived from the revision and the hash of the restored state. */
export function restoredOrigin(digest: Digest): string {
  return `snapshot-rev${digest.revision}-${digestSuffix(digest)}`;
}

/** Like {@link restoredOrigin}, for a point of a continuous backup. It shows the restore's `--rev` and `--bump-revision`. */
export function backupOrigin(digest: Digest, bump: number): string {
  return `${backupPrefix}rev${digest.revision - bump}-bump${bump}-${digestSuffix(digest)}`;
}

function digestSuffix({ hash, willSkip }: Digest): string {
  return hash.toString(16).padStart(8, "0") + (willSkip === true ? "-raised" : "");
}

export function isBackupOrigin(origin: string | undefined): boolean {
  return origin?.startsWith(backupPrefix) === true;
}

/** Returns the origin of a cluster started with `--force-new-cluster`. `nonce` is a random number. */
export function forcedOrigin(nonce: number): string {
  return forcedPrefix + nonce.toString(16).padStart(8, "0");
}

export function isForcedOrigin(origin: string | undefined): boolean {
  return origin?.startsWith(forcedPrefix) === true;
}

export function isValidOrigin(text: unknown): text is string {
  return typeof text === "string" && originPattern.test(text);
}

/**
 * Returns this member's origin, or undefined if it is unknown. If no origin is recorded but raft.db lists the initial members, this member
 * bootstrapped an empty cluster, so its origin is "empty".
 */
export function memberOrigin({ origin }: OriginRecord, { initialMembers = [] }: InitialState): string | undefined {
  return origin ?? (initialMembers.length > 0 ? "empty" : undefined);
}

/** Throws StorageRefused if the file is damaged. */
export function readOriginRecord(dir: string): OriginRecord {
  const path = join(dir, originFile);
  if (!existsSync(path)) return {};
  const record = parseRecord(readFileSync(path, "utf8"));
  if (record !== undefined) return record;
  const remedy =
    "copy this file from another member of this cluster, or delete the file and start without --force-new-cluster";
  throw new StorageRefused("unusable", `${path} is damaged: ${remedy}`);
}

function parseRecord(text: string): OriginRecord | undefined {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    return undefined; // not JSON: the caller reports the file as damaged
  }
  if (typeof parsed !== "object" || parsed === null) return undefined;
  const { origin, forceFlagUsed } = parsed as Record<string, unknown>;
  if (origin !== undefined && !isValidOrigin(origin)) return undefined;
  if (forceFlagUsed !== undefined && typeof forceFlagUsed !== "boolean") return undefined;
  return { origin, forceFlagUsed };
}

/** Replaces origin.json atomically and durably. The caller must hold the lock on the directory, or be creating the directory. */
export function writeOriginRecord(dir: string, record: OriginRecord): Promise<void> {
  return writeAtomically(join(dir, originFile), ".tmp", (file) => file.write(`${JSON.stringify(record)}\n`));
}
