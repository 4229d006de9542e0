/** Builds and validates the settings of continuous backup. No error quotes the URL or a recipient, either of which may hold a secret. */
import { isAbsolute, relative, resolve, sep } from "node:path";
import { assertRecipient } from "../../backup/age-keys.js";
import { parseStoreUrl } from "../../backup/store/url.js";
import { errorMessage } from "../../base/error-values.js";
import type { BackupConfig, ServerConfig } from "./config.js";
import { type FlagName, type FlagValues, flags } from "./flags.js";
import { ConfigError, type Settings } from "./settings.js";

const dependentFlags = [
  "backup-recipient",
  "backup-interval",
  "backup-snapshot-interval",
  "backup-retention",
  "backup-log-bytes",
] as const satisfies readonly FlagName[];

/** Throws ConfigError if a backup flag is set without `--backup-url`. {@link assertBackupUsable} validates the values. */
export function backupConfig(values: FlagValues, settings: Settings): Pick<ServerConfig, "backup"> {
  if (values["backup-url"] === "") {
    const stray = dependentFlags.find((name) => {
      // The sample config file lists the defaults.
      if (settings.source === "file")
        return String(values[name]) !== String(flags[name].parse(flags[name].defaultText));
      return settings.isSet(name) && String(values[name]) !== "";
    });
    if (stray !== undefined) throw new ConfigError(`--${stray} requires --backup-url`, 2);
    return {};
  }
  return {
    backup: {
      url: values["backup-url"],
      recipients: values["backup-recipient"],
      intervalMs: values["backup-interval"],
      snapshotIntervalMs: values["backup-snapshot-interval"],
      retentionMs: values["backup-retention"],
      logBytesMax: values["backup-log-bytes"],
    },
  };
}

/** Throws ConfigError if the backup settings are invalid. `resolvePath` returns the absolute path by which directories are compared. */
export function assertBackupUsable(
  { backup, dataDir, walDir }: Pick<ServerConfig, "backup" | "dataDir" | "walDir">,
  resolvePath: (path: string) => string = resolve,
): void {
  if (backup === undefined) return;
  const location = checked("--backup-url", () => parseStoreUrl(backup.url));
  for (const recipient of backup.recipients) checked("--backup-recipient", () => assertRecipient(recipient));
  checkBounds(backup);
  if (location.kind !== "file") return;
  for (const [flag, directory] of Object.entries({ "--data-dir": dataDir, "--wal-dir": walDir })) {
    if (directory === undefined || !contains(resolvePath(directory), resolvePath(location.path))) continue;
    throw new ConfigError(
      `--backup-url is inside ${flag} (${directory}), so the backup would be lost with the data: use a directory on another disk`,
      2,
    );
  }
}

function checked<Result>(flag: string, check: () => Result): Result {
  try {
    return check();
  } catch (error) {
    throw new ConfigError(`${flag}: ${errorMessage(error)}`, 2);
  }
}

/** Rejects a number that was meant as MiB. */
const logBytesMin = 4096;

function checkBounds({ intervalMs, snapshotIntervalMs, retentionMs, logBytesMax }: BackupConfig): void {
  const rules: readonly (readonly [holds: boolean, message: string])[] = [
    [intervalMs >= 10 && intervalMs <= 3_600_000, "--backup-interval must be between 10ms and 1h"],
    [snapshotIntervalMs >= intervalMs, "--backup-snapshot-interval must be at least --backup-interval"],
    // In a config file, `backup-retention: 30` means 30 ns, which would delete all but the newest chain.
    [
      retentionMs === 0 || retentionMs >= 1,
      "--backup-retention must be a period such as 7d (in a config file, in nanoseconds), or 0 to keep everything",
    ],
    [logBytesMax >= logBytesMin, `--backup-log-bytes must be at least ${logBytesMin} bytes`],
  ];
  const broken = rules.find(([holds]) => !holds);
  if (broken !== undefined) throw new ConfigError(broken[1], 2);
}

function contains(directory: string, path: string): boolean {
  const rest = relative(directory, path);
  return rest.split(sep)[0] !== ".." && !isAbsolute(rest);
}
