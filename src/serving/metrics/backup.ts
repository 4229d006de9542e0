/** Definitions of the metrics of continuous backup. Only members with `--backup-url` export them. */
import { counter, gauge, type Instruments, type Metrics, register } from "./definitions.js";

const definitions = {
  healthy: gauge(
    "litecd_backup_healthy",
    "1 if the backup is healthy, as litectl backup status reports it. 0 if it is not, or if this member cannot reach a leader.",
  ),
  lagSeconds: gauge(
    "litecd_backup_lag_seconds",
    "Age of the oldest applied log entry that cannot be restored from the backup yet, or 0 if the backup has caught up.",
  ),
  safeTimestampSeconds: gauge(
    "litecd_backup_safe_timestamp_seconds",
    "Unix time of the newest write that can be restored from the backup, or 0 if unknown. Does not advance in an idle cluster.",
  ),
  snapshotTimestampSeconds: gauge(
    "litecd_backup_snapshot_timestamp_seconds",
    "Unix time of the newest complete snapshot in the backup, or 0 if unknown.",
  ),
  uploadedBytes: counter(
    "litecd_backup_uploaded_bytes_total",
    "Total bytes that this member has uploaded to the backup.",
  ),
  failures: counter("litecd_backup_failures_total", "Total number of failed backup operations on this member."),
  gaps: counter(
    "litecd_backup_gaps_total",
    "Total number of gaps that this member has found in the backup. The points within a gap cannot be restored.",
  ),
} as const;

export type BackupMetrics = Instruments<typeof definitions>;

/** Adds the backup metrics to a member's metrics. Call it at most once per member. */
export function addBackupMetrics(metrics: Pick<Metrics, "add">): BackupMetrics {
  return register(definitions, (metric) => metrics.add(metric));
}
