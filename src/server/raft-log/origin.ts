/**
 * origin.json identifies the history that a member's data belongs to. Cluster and member ids depend only on peer URLs and the token, so
 * members with matching ids can still have started from different data, which Raft cannot detect. Members compare origins when they
 * connect.
 *
 * The origin is a separate file so that older versions can run on the same directory. It is not in the state file, because a restore by an
 * older version would carry the old origin over to the new cluster.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { StorageRefused } from "../sqlite/failure.js";
import { syncDirectory, syncFile } from "../sqlite/files.js";
import type { InitialState } from "./types.js";

const originFile = "origin.json";
/** An origin is sent in a header and printed in logs. */
const originPattern = /^[\w.-]{1,128}$/;
const forcedPrefix = "forced-";

export interface OriginRecord {
  /** Absent for an initial member that started empty, and in data written by a version without this file. */
  readonly origin?: string | undefined;
  /** Whether the last start used `--force-new-cluster`. */
  readonly forceFlagUsed?: boolean | undefined;
}

/** The origin of a cluster restored from a snapshot, from the revision and the hash of the restored state. */
export function restoredOrigin({ revision, hash }: { readonly revision: number; readonly hash: number }): string {
  return `snapshot-rev${revision}-${hash.toString(16).padStart(8, "0")}`;
}

/** The origin of the history that `--force-new-cluster` starts. `nonce` is random. */
export function forcedOrigin(nonce: number): string {
  return forcedPrefix + nonce.toString(16).padStart(8, "0");
}

export function isForcedOrigin(origin: string | undefined): boolean {
  return origin?.startsWith(forcedPrefix) === true;
}

export function isValidOrigin(text: unknown): text is string {
  return typeof text === "string" && originPattern.test(text);
}

/** Returns the origin, or undefined if unknown. Only a member that bootstrapped an empty cluster has the initial members in its log. */
export function memberOrigin({ origin }: OriginRecord, { initialMembers = [] }: InitialState): string | undefined {
  return origin ?? (initialMembers.length > 0 ? "empty" : undefined);
}

/** Throws StorageRefused if the file is damaged. */
export function readOriginRecord(dir: string): OriginRecord {
  const path = join(dir, originFile);
  if (!existsSync(path)) return {};
  const record = parseRecord(readFileSync(path, "utf8"));
  if (record !== undefined) return record;
  const remedy = "copy it from another member of this cluster, or delete it and start without --force-new-cluster";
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

/** Replaces the file atomically and durably. The caller holds the directory's lock, or is creating the directory. */
export function writeOriginRecord(dir: string, record: OriginRecord): void {
  const path = join(dir, originFile);
  const temporary = `${path}.tmp`;
  writeFileSync(temporary, `${JSON.stringify(record)}\n`, { mode: 0o600 });
  syncFile(temporary);
  renameSync(temporary, path);
  syncDirectory(dir);
}
