/** Checks the data and WAL directories before anything is opened, so that a problem is reported as one clear error. */
import { accessSync, constants, existsSync, readdirSync, realpathSync, statSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { isSystemError } from "../../base/go/system-errors.js";
import { accessLogError } from "../clients/access-log.js";
import { assertBackupUsable } from "../config/backup.js";
import type { ServerConfig } from "../config/config.js";
import { ConfigError } from "../config/settings.js";
import { assertDataLocationUsable } from "../offline/data-directory-check.js";
import { StorageRefused } from "../sqlite/storage-errors.js";
import { describeSystemError, nearestExisting } from "../sqlite/system-errors.js";
import { BootstrapRefused, hasData } from "./bootstrap.js";
import { memberDirectory } from "./member.js";

interface FlagDirectory {
  readonly flag: "--data-dir" | "--wal-dir";
  readonly directory: string;
}

/** The directory given in `--data-dir` or `--wal-dir` is not accessible. */
export class DirectoryRefused extends StorageRefused {
  readonly flag: FlagDirectory["flag"];

  constructor({ flag, directory }: FlagDirectory, cause: NodeJS.ErrnoException) {
    const what = flag === "--data-dir" ? "data directory" : "WAL directory";
    super("unusable", `cannot access ${what} ${directory}: ${describeSystemError(cause)}`, { cause });
    this.flag = flag;
  }
}

/**
 * Checks the directories without changing anything on disk. Throws {@link DirectoryRefused}, or OfflineRefused if a directory holds data of
 * another program. Throws ConfigError for invalid backup settings, which a caller of `startServer` may have built without the flag parser.
 */
export function assertUsable(config: ServerConfig): void {
  const { dataDir, walDir } = config;
  checkDirectory({ flag: "--data-dir", directory: dataDir }, () => {
    assertDataLocationUsable(config);
    assertWritable(memberDirectory(config));
    assertNoIgnoredData(config);
  });
  if (walDir !== undefined) checkDirectory({ flag: "--wal-dir", directory: walDir }, () => assertWritable(walDir));
  assertBackupUsable(config, followLinks);
  if (config.accessLog !== undefined) assertAppendable(config.accessLog.path);
}

/** Otherwise, moving the settings into a config file that lacks one of them would start an empty store beside the data or the cluster. */
function assertNoIgnoredData(config: ServerConfig): void {
  if (hasData(memberDirectory(config))) return;
  const used = config.ignoredDataDirs?.find((dataDir) => hasData(memberDirectory({ ...config, dataDir })));
  const setting =
    used === undefined ? config.ignoredCluster : `${used} holds a member's data, but the setting that selects it`;
  if (setting === undefined) return;
  throw new ConfigError(
    `refusing to create an empty store in ${config.dataDir}: ${setting} is misspelled or overridden by the config file. ` +
      "Write that setting under its correct name, in the config file if there is one; or remove it",
    2,
  );
}

/** Does not open the file, because closing a pipe again would end its reader. */
function assertAppendable(path: string): void {
  const exists = existsSync(path);
  try {
    accessSync(exists ? path : `${dirname(path)}/`, W_OK);
  } catch (error) {
    throw isSystemError(error) ? accessLogError(path, error) : error;
  }
  if (exists && statSync(path).isDirectory())
    throw accessLogError(path, { code: "EISDIR", message: "it is a directory" });
}

/** Resolves the symbolic links in the existing part of a path. */
function followLinks(path: string): string {
  const absolute = resolve(path);
  const nearest = nearestExisting(absolute);
  return join(realpathSync(nearest), relative(nearest, absolute));
}

/** Throws if the directory belongs to a managed member. With etcd's flags, that member would accept peers and clients without TLS. */
export function assertNotManaged({ dataDir }: ServerConfig): void {
  if (!existsSync(join(dataDir, "pki", "member.json"))) return;
  throw new BootstrapRefused(
    `${dataDir} belongs to a cluster that was created with litecd init: start it with litecd join`,
  );
}

function checkDirectory(target: FlagDirectory, check: () => void): void {
  try {
    check();
  } catch (error) {
    throw isSystemError(error) ? new DirectoryRefused(target, error) : error;
  }
}

/** Matches the files that a member modifies in place. Other files in the directory are not checked. */
const memberFiles = /^(?:raft\.|state-\d+\.db)/;

const { R_OK, W_OK, X_OK } = constants;

/**
 * Throws the system error if files cannot be created in the directory, or if the member's existing files are not writable. A missing
 * directory passes if it can be created. Changes nothing on disk.
 */
function assertWritable(dir: string): void {
  const path = resolve(dir);
  const nearest = nearestExisting(path);
  const names = nearest === path ? readdirSync(path) : [];
  accessSync(nearest, W_OK | X_OK);
  for (const name of names) {
    const file = join(path, name);
    // Skip a dangling symlink. With `--wal-dir`, `raft.db` is a symbolic link. If its disk is not mounted, a later check reports that.
    if (memberFiles.test(name) && existsSync(file)) accessSync(file, R_OK | W_OK);
  }
}
