/** Fetches and formats the status of continuous backup, for `backup status` and `doctor`. */
import { BackupState } from "../../../proto/gen/litecd/backup.js";
import { Code } from "../../../proto/status.js";
import { formatSpan } from "../../backup/verdict.js";
import { type CallOptions, isEtcdError, type RawClient } from "../../client/index.js";

export { type BackupFault, findBackupFaults, formatSpan } from "../../backup/verdict.js";

/** Resolves to undefined if the server is etcd, which has no continuous backup. */
export async function fetchBackupState(
  { backup }: RawClient,
  check: boolean,
  options: CallOptions,
): Promise<BackupState | undefined> {
  try {
    return (await backup.backupStatus({ check }, options)).state ?? BackupState.create();
  } catch (error) {
    if (isEtcdError(error) && error.grpcStatus === Code.UNIMPLEMENTED) return undefined;
    throw error;
  }
}

export function describeSafeRevision({ safeRevision, safeRevisionOrLater }: BackupState): string {
  return `revision ${safeRevision}${safeRevisionOrLater ? " or later" : ""}`;
}

/** Formats the age of a server's timestamp. Clocks differ a little, so a timestamp up to a minute in the future counts as now. */
export function formatAge(timeMs: bigint, nowMs: number): string {
  const ageMs = nowMs - Number(timeMs);
  return ageMs < -60_000 ? `${formatSpan(-ageMs)} in the future` : `${formatSpan(Math.max(0, ageMs))} ago`;
}

/** Converts a time of the status to RFC 3339. Returns null for 0, which means unknown, and for a time that a Date cannot hold. */
export function toTimestamp(timeMs: bigint): string | null {
  const time = new Date(Number(timeMs));
  return timeMs <= 0n || Number.isNaN(time.getTime()) ? null : time.toISOString();
}
