/** Decides whether a continuous backup is healthy. `backup status`, `doctor`, the console and the members' metric all use this verdict. */
import { BackupCause, type BackupProblem, type BackupState } from "../../proto/gen/litecd/backup.js";
import { formatDuration } from "../base/go/go-formats.js";

/** A reason why the backup is not healthy. */
export interface BackupFault {
  /** "off": no member has a backup URL. "stopped": only followers have one. "empty": nothing can be restored yet. */
  readonly kind: "off" | "stopped" | "empty" | "behind" | "failing" | "problem";
  /** A clause that can contain text from the server. */
  readonly message: string;
  /** Only for "problem". */
  readonly cause?: BackupCause;
}

/** How much longer than the upload interval a healthy backup may lag. */
const lagToleranceMs = 30_000;

/** Returns an empty list if the backup is healthy. */
export function findBackupFaults(
  state: BackupState,
  lagMsMax = lagToleranceMs + Number(state.intervalMs),
): readonly BackupFault[] {
  if (state.url === "") {
    const { configuredMembers: others } = state;
    if (others.length === 0) return [{ kind: "off", message: "continuous backup is not configured" }];
    const message = `the backup has stopped, because the leader has no --backup-url; it is set only on ${others.join(" and ")}`;
    return [{ kind: "stopped", message }];
  }
  const faults: BackupFault[] = [];
  if (state.safeIndex === 0n) {
    const reason = state.uploadingSnapshot ? "; a snapshot is being uploaded" : "";
    // A leader that cannot read the store does not know what the store holds.
    const message = state.failing
      ? "the leader cannot confirm that anything can be restored"
      : `nothing can be restored from the backup yet${reason}`;
    faults.push({ kind: "empty", message });
  } else if (state.lagMs > lagMsMax) {
    const message = `the backup is ${formatSpan(Number(state.lagMs))} behind, more than the limit of ${formatSpan(lagMsMax)}`;
    faults.push({ kind: "behind", message });
  }
  if (state.failing)
    faults.push({ kind: "failing", message: `the backup is failing: ${state.lastError || "see the leader's log"}` });
  const open = state.problems.filter((problem) => !problem.resolved && !repeatsFailure(problem, state));
  return [...faults, ...open.map(({ message, cause }) => ({ kind: "problem", message, cause }) as const)];
}

/** A store that fails uploads usually fails the listing with the same error, and a failed renewal of credentials fails both. */
function repeatsFailure(
  { message, cause }: BackupProblem,
  { failing, lastError, lastErrorCause }: BackupState,
): boolean {
  if (!failing || lastError === "") return false;
  return message.endsWith(lastError) || (cause === BackupCause.CREDENTIALS && lastErrorCause === cause);
}

/** Formats a period in Go's syntax, rounded to a precision that suits its length: "250ms", "2.5s", "3m20s". */
export function formatSpan(ms: number): string {
  const stepMs = ms < 1000 ? 1 : ms < 60_000 ? 100 : 1000;
  return formatDuration(BigInt(Math.round(ms / stepMs) * stepMs) * 1_000_000n);
}
