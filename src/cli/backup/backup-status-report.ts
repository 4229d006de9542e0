/** The output of `backup status`. */
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import {
  type BackupFault,
  describeSafeRevision,
  formatAge,
  formatSpan,
  toTimestamp,
} from "../../admin/health/backup-status.js";
import type { ResultOf } from "../output/results.js";
import { escapeLineFeeds } from "../terminal/control-characters.js";

type Row = readonly [label: string, value: string];

export function backupStatusReport(
  state: BackupState,
  faults: readonly BackupFault[],
  nowMs: number,
): ResultOf<"report"> {
  const rows = [...verdictRows(faults), ...(state.url === "" ? [] : detailRows(state, nowMs))].map(
    // The server's text must not forge a line, in a pipe either.
    ([label, value]): Row => [label, escapeLineFeeds(value)],
  );
  const width = Math.max(...rows.map(([label]) => label.length)) + 2;
  return {
    kind: "report",
    text: rows.map(([label, value]) => `${`${label}:`.padEnd(width)}${value}\n`).join(""),
    table: { columns: ["FIELD", "VALUE"], rows },
    data: {
      healthy: faults.length === 0,
      reasons: faults.map(({ message }) => message),
      url: state.url || null,
      timeline: state.timeline || null,
      encrypted: state.encrypted,
      revision: state.revision,
      safe_revision: state.safeRevision === 0n ? null : state.safeRevision,
      ...(state.safeRevisionOrLater ? { revision_or_later: true } : {}),
      safe_time: toTimestamp(state.safeTimeMs),
      lag_ms: state.url === "" ? null : state.lagMs,
      snapshot_time: toTimestamp(state.snapshotTimeMs),
      uploading_snapshot: state.uploadingSnapshot,
      failing: state.failing,
      last_error: state.lastError || null,
      last_error_time: toTimestamp(state.lastErrorTimeMs),
      problems: state.problems.map(({ message, resolved }) => ({ message, resolved })),
      warnings: state.warnings.length === 0 ? undefined : state.warnings,
      unbroken_since:
        state.unbrokenSinceRevision === 0n
          ? undefined
          : { revision: state.unbrokenSinceRevision, time: toTimestamp(state.unbrokenSinceMs) },
    },
  };
}

function verdictRows(faults: readonly BackupFault[]): readonly Row[] {
  if (faults.length === 0) return [["Status", "healthy"]];
  if (faults[0]?.kind === "off")
    return [["Status", "not configured; to enable continuous backup, start every member with --backup-url"]];
  return [["Status", "unhealthy"], ...faults.map(({ message }): Row => ["Problem", message])];
}

function detailRows(state: BackupState, nowMs: number): readonly Row[] {
  const formatTime = (timeMs: bigint): string | undefined => {
    const timestamp = toTimestamp(timeMs);
    return timestamp === null ? undefined : `${timestamp} (${formatAge(timeMs, nowMs)})`;
  };
  const { safeIndex, safeRevision, lastError } = state;
  const absent = state.failing ? "unknown" : "none";
  const safe = [safeRevision === 0n ? undefined : describeSafeRevision(state), formatTime(state.safeTimeMs)];
  const snapshot = [
    formatTime(state.snapshotTimeMs) ?? absent,
    state.uploadingSnapshot ? "uploading one now" : undefined,
  ];
  const error = [formatTime(state.lastErrorTimeMs), state.failing ? undefined : "recovered"];
  const since = joinKnown([`revision ${state.unbrokenSinceRevision}`, formatTime(state.unbrokenSinceMs)]);
  return [
    ...state.warnings.map((message): Row => ["Warning", message]),
    ["URL", state.url],
    ["Timeline", state.timeline || "none yet"],
    ["Encryption", state.encrypted ? "age" : "none"],
    ...(state.unbrokenSinceRevision === 0n ? [] : [["Unbroken since", since] as const]),
    ["Newest safe write", safeIndex === 0n ? absent : joinKnown(safe) || "unknown"],
    ["Cluster revision", String(state.revision)],
    ["Lag", formatSpan(Number(state.lagMs))],
    ["Last snapshot", joinKnown(snapshot)],
    ["Last error", lastError === "" ? "none" : `${joinKnown(error) || "now"}: ${lastError}`],
    ...state.problems.filter(({ resolved }) => resolved).map(({ message }): Row => ["Earlier problem", message]),
  ];
}

function joinKnown(parts: readonly (string | undefined)[]): string {
  return parts.filter((part) => part !== undefined).join(", ");
}
