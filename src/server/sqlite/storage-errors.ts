/** Storage errors: failures that must end the process, and reasons for refusing to open a data directory. */
import { errorMessage, isError } from "../../base/error-values.js";

/** The kind of failure that stopped the member. */
export type FailureReason = "io" | "full" | "corrupt" | "lostTail" | "other";

/**
 * A read or write whose outcome cannot be trusted. The process must exit with {@link StorageFailure.exitCode}, without retrying, rolling
 * back, closing or checkpointing. After a failed fsync, the contents of the disk are unknown, and a later successful fsync proves nothing.
 * The next start rereads everything from disk.
 */
export class StorageFailure extends Error {
  override readonly name = "StorageFailure";
  readonly exitCode = 70;
  readonly reason: FailureReason;

  constructor(reason: FailureReason, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.reason = reason;
  }
}

/** Whether the error shows that files are corrupt, or contradict each other. */
export function isDamage(error: unknown): error is StorageFailure {
  return error instanceof StorageFailure && (error.reason === "corrupt" || error.reason === "lostTail");
}

/** Why a data directory was not opened. Nothing was changed; an operator has to act. */
export type RefusalReason =
  | "inUse"
  /** The operating system denies access to the directory, or cannot lock it. */
  | "unusable"
  | "missingDriver"
  /** Written by a newer litecd. */
  | "unsupportedVersion"
  /** The file has an older schema, and a read-only connection cannot migrate it. */
  | "olderVersion"
  /** The database belongs to another application. */
  | "foreign"
  | "notInitialized"
  | "wrongCluster"
  /** The Raft log is not in the expected location. */
  | "misplacedLog";

/** The data directory cannot be used in its current state. The message says what to do. */
export class StorageRefused extends Error {
  override readonly name = "StorageRefused";
  readonly reason: RefusalReason;

  constructor(reason: RefusalReason, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.reason = reason;
  }
}

/** A copy of the state could not be written because of a problem with the destination. The state itself is unaffected. */
export class ExportFailed extends Error {
  override readonly name = "ExportFailed";
}

/** Converts a SQLite or file system error to a {@link StorageFailure}. Returns any other error unchanged. */
export function asFailure(error: unknown, where: string): unknown {
  const code = errorCode(error);
  if (code === undefined) return error;
  const text = errorMessage(error);
  const reason = classifyErrorCode(code);
  const remedy = code === "SQLITE_READONLY_ROLLBACK" ? rollbackAdvice : (advice[reason] ?? "");
  return new StorageFailure(reason, `${where}: ${text} (${code})${remedy}`, { cause: error });
}

/** A read-only connection cannot roll back an interrupted change of the page size (page-size.ts). */
const rollbackAdvice = "; the member was interrupted while it converted this file, so start and stop the member first";

const advice: Partial<Record<FailureReason, string>> = {
  corrupt: "; replace this member",
  full: "; free up space on this disk, then restart the member",
};

export function isDiskFull(error: unknown): error is StorageFailure {
  return error instanceof StorageFailure && error.reason === "full";
}

/** Returns the driver's `SQLITE_*` code or the file system's errno name, or undefined for litecd's own errors. */
function errorCode(error: unknown): string | undefined {
  if (!isError(error) || error instanceof StorageFailure) return undefined;
  const code = (error as { code?: unknown }).code;
  if (typeof code !== "string") return undefined;
  return code.startsWith("SQLITE_") || /^E[A-Z0-9]+$/.test(code) ? code : undefined;
}

function classifyErrorCode(code: string): FailureReason {
  // SQLITE_IOERR_SHMSIZE means that the WAL index could not grow.
  if (["SQLITE_FULL", "SQLITE_IOERR_SHMSIZE", "ENOSPC", "EDQUOT"].includes(code)) return "full";
  // SQLite type-checks the whole row on update, so SQLITE_CONSTRAINT_DATATYPE means that corruption changed a value's type.
  const damaged = ["SQLITE_NOTADB", "SQLITE_CONSTRAINT_DATATYPE"];
  if (code.startsWith("SQLITE_CORRUPT") || damaged.includes(code)) return "corrupt";
  if (code.startsWith("SQLITE_IOERR") || code.startsWith("SQLITE_CANTOPEN") || !code.startsWith("SQLITE_")) return "io";
  return "other";
}

export function noSpaceForCopy(path: string, cause: unknown): ExportFailed {
  return new ExportFailed(`no space for ${path}; free some disk space, or retry under a lower write load`, { cause });
}
