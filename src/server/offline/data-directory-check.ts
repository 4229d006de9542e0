/**
 * Checks that `--data-dir` and `--wal-dir` are usable. If a directory contains etcd's data, or a flag points to a snapshot file, the error
 * explains how to migrate the keys.
 */

import { existsSync, readdirSync, type Stats, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { shellQuote } from "../../base/text/shell-quote.js";
import type { ServerConfig } from "../config/config.js";
import { logFile } from "../raft-log/log-store.js";
import { stateFilePattern } from "../sqlite/data-directory-files.js";
import { containsMember, hasDigest, isBboltFile, isLitecdFile, OfflineRefused } from "./snapshot-files.js";

export type DataLocation = Pick<
  ServerConfig,
  "dataDir" | "walDir" | "name" | "initialCluster" | "initialAdvertisePeerUrls" | "initialClusterToken"
>;

/** Throws OfflineRefused if a directory is unusable, or a system error if a path cannot be inspected. Changes nothing on disk. */
export function assertDataLocationUsable(config: DataLocation): void {
  const { dataDir, walDir } = config;
  assertDirectory("--data-dir", dataDir, config);
  if (!containsMember(join(dataDir, "member"))) assertNoForeignData(config);
  if (walDir === undefined) return;
  assertDirectory("--wal-dir", walDir, config);
  if (containsEtcdWal(walDir) && !containsMember(walDir)) {
    throw locationError(`--wal-dir ${walDir} contains an etcd WAL, which litecd cannot read; use an empty directory`);
  }
}

/** Throws unless `path` is a directory, or does not exist but could be created as a directory. */
function assertDirectory(flag: string, path: string, config: DataLocation): void {
  const [nearest, found] = nearestExisting(resolve(path));
  if (found.isDirectory()) return;
  const isSnapshot = nearest === resolve(path) && found.isFile() && isDatabase(nearest);
  if (!isSnapshot) throw locationError(`${flag} ${path} cannot be a directory: ${nearest} is a file`);
  throw locationError(
    `${flag} ${path} is a snapshot, not a directory. ${migrationAdvice(nearest, `${nearest}.litecd`, config)}`,
  );
}

function nearestExisting(path: string): readonly [path: string, found: Stats] {
  try {
    return [path, statSync(path)];
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if ((code !== "ENOENT" && code !== "ENOTDIR") || dirname(path) === path) throw error;
    return nearestExisting(dirname(path));
  }
}

function isDatabase(path: string): boolean {
  return isBboltFile(path) || (isLitecdFile(path) && basename(path) !== logFile);
}

/** Checks a data directory that has no litecd member. Throws if the directory belongs to etcd or lies inside another data directory. */
function assertNoForeignData(config: DataLocation): void {
  const { dataDir } = config;
  if (containsMember(dataDir) && readdirSync(dataDir).some((name) => stateFilePattern.test(name))) {
    throw locationError(`${dataDir} is inside a data directory; use --data-dir ${dirname(dataDir)}`);
  }
  const database = ["member/snap/db", "snap/db", "db"].map((path) => join(dataDir, path)).find(isEtcdDatabase);
  if (database !== undefined) {
    const problem = `${dataDir} is an etcd data directory, which litecd cannot use directly`;
    const stopAdvice = "First stop etcd with SIGTERM, because SIGKILL can leave the latest writes out of its database";
    throw locationError(`${problem}. ${stopAdvice}. ${migrationAdvice(database, `${dataDir}.litecd`, config)}`);
  }
  if (!["member/wal", "wal"].some((path) => containsEtcdWal(join(dataDir, path)))) return;
  const advice =
    "start etcd, take a snapshot with `etcdctl snapshot save`, and restore it with `litectl snapshot restore`";
  throw locationError(`${dataDir} is an etcd data directory that contains only a WAL: ${advice}`);
}

function isEtcdDatabase(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isFile() === true && isBboltFile(path);
}

function containsEtcdWal(dir: string): boolean {
  return existsSync(dir) && readdirSync(dir).some((name) => /^[0-9a-f]{16}-[0-9a-f]{16}\.wal$/.test(name));
}

/** Returns migration instructions that use this member's flags. */
function migrationAdvice(database: string, dataDir: string, config: DataLocation): string {
  const { walDir, initialCluster } = config;
  const directoryFlags = ["--data-dir", dataDir, ...(walDir === undefined ? [] : ["--wal-dir", `${walDir}.litecd`])];
  const check = hasDigest(statSync(database).size) ? [] : ["--skip-hash-check"];
  const command = ["litectl", "snapshot", "restore", database, ...check, ...directoryFlags, ...identityFlags(config)];
  const repeatAdvice = initialCluster.length > 1 ? " Repeat for every member, using a copy of the same file." : "";
  return `To migrate its keys, run: ${commandLine(command)}; then start litecd with ${commandLine(directoryFlags)}.${repeatAdvice}`;
}

/** Returns the flags that identify the member, omitting those that match the defaults of `litectl snapshot restore`. */
function identityFlags({ name, initialCluster, initialAdvertisePeerUrls, initialClusterToken }: DataLocation) {
  // A member that uses discovery has no list of initial members yet, so list only the member itself.
  const isKnown = initialCluster.some((member) => member.name === name);
  const initialMembers = isKnown ? initialCluster : [{ name, peerUrls: initialAdvertisePeerUrls }];
  const flags = [
    { flag: "--name", value: name, initial: "default" },
    {
      flag: "--initial-cluster",
      value: initialMembers.flatMap((member) => member.peerUrls.map((url) => `${member.name}=${url}`)).join(","),
      initial: "default=http://localhost:2380",
    },
    {
      flag: "--initial-advertise-peer-urls",
      value: initialAdvertisePeerUrls.join(","),
      initial: "http://localhost:2380",
    },
    { flag: "--initial-cluster-token", value: initialClusterToken, initial: "etcd-cluster" },
  ];
  return flags.flatMap(({ flag, value, initial }) => (value === initial ? [] : [flag, value]));
}

function commandLine(words: readonly string[]): string {
  return words.map(shellQuote).join(" ");
}

function locationError(message: string): OfflineRefused {
  return new OfflineRefused("path", message);
}
