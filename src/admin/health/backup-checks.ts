/** The `doctor` checks of continuous backup. They report nothing for a cluster without one. */
import { BackupCause, type BackupState } from "../../../proto/gen/litecd/backup.js";
import { type Probe, tryFetch } from "../members/member-reachability.js";
import { type BackupFault, fetchBackupState, findBackupFaults } from "./backup-status.js";
import { type Check, found, metricOf, noFindings, skipped } from "./check-support.js";
import { type Facts, type Finding, known, type MemberFacts, unknown } from "./types.js";

/** `endpoint` is that of a member with a quorum. If the listing of the object store takes too long, uses the status without it. */
export async function fetchBackup(
  { cluster, timeoutMs }: Probe,
  members: readonly Pick<MemberFacts, "metrics">[],
  endpoint: string | undefined,
): Promise<Pick<Facts, "backup">> {
  const fetchState = async (check: boolean) => {
    if (endpoint === undefined) return unknown("there is no quorum");
    return await tryFetch(fetchBackupState(cluster.client.raw, check, cluster.at(endpoint, { timeoutMs })));
  };
  const quick = await fetchState(false);
  if (quick.kind === "unknown") return members.some(hasBackupUrl) ? { backup: quick } : {};
  if (quick.value === undefined)
    return members.some(hasBackupUrl) ? { backup: unknown("the member runs a release without continuous backup") } : {};
  const full = await fetchState(true);
  if (full.kind === "known") return { backup: known({ state: full.value ?? quick.value }) };
  if (quick.value.url === "") return members.some(hasBackupUrl) ? { backup: full } : {};
  return { backup: known({ state: quick.value, unchecked: full }) };
}

/** Metrics need neither a quorum nor the root role. */
function hasBackupUrl(member: Pick<MemberFacts, "metrics">): boolean {
  return metricOf(member, "litecd_backup_lag_seconds") !== undefined;
}

/** Without a leader, the metric is always 0, and other checks report the cause. */
function exportsUnhealthy(member: Pick<MemberFacts, "metrics">): boolean {
  return metricOf(member, "litecd_backup_healthy") === 0 && metricOf(member, "etcd_server_has_leader") === 1;
}

/** A listing can time out because the backup is large. If uploads are also this late, the store has probably stopped responding. */
const uncheckedLagMs = 3000;

function withBackup(
  evaluate: (faults: readonly BackupFault[], state: BackupState) => readonly Finding[],
): Check["run"] {
  return ({ backup }) => {
    if (backup === undefined) return noFindings;
    if (backup.kind === "unknown") return skipped(backup);
    const { state, unchecked } = backup.value;
    const lagMsMax = unchecked === undefined ? undefined : Number(state.intervalMs) + uncheckedLagMs;
    return found(...evaluate(findBackupFaults(state, lagMsMax), state));
  };
}

/** Returns the messages of the faults of these kinds. */
function messagesOf(faults: readonly BackupFault[], ...kinds: readonly BackupFault["kind"][]): readonly string[] {
  return faults.filter(({ kind }) => kinds.includes(kind)).map(({ message }) => message);
}

/** Capitalizes a clause, unless it starts with a name from the server, such as that of an object. */
function toSentence(clause: string): string {
  return clause.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()).replace(/\.$/, "");
}

function stopped(faults: readonly BackupFault[]): readonly Finding[] {
  return messagesOf(faults, "stopped").map((message) => ({
    level: "critical",
    what: toSentence(message),
    meaning: "Only the leader uploads, so new writes are not backed up.",
    help: "Restart the other members with the same --backup-url, one at a time.",
  }));
}

const adviceByCause: Readonly<Partial<Record<BackupCause, Pick<Finding, "meaning" | "help">>>> = {
  [BackupCause.RECIPIENTS]: {
    meaning: "A leader change can stop the backup, or change the key that a restore needs.",
    help: "Give every member the same --backup-recipient, and restart them one at a time. Keep all private keys that 'litectl backup verify' needs.",
  },
  [BackupCause.RETENTION]: {
    meaning: "Older restore points are deleted as soon as no member has the longer retention.",
    help: "Give every member the same --backup-retention, and restart them one at a time.",
  },
  [BackupCause.CREDENTIALS]: {
    meaning: "The backup stops when the leader's current credentials expire, or when the leader restarts.",
    help: "Fix the leader's IAM role, token file or credentials file. The leader retries by itself.",
  },
};

/** The lag, beyond the upload interval, at which a backup that is behind becomes critical. */
const criticalLagMs = 15 * 60_000;

function behind(faults: readonly BackupFault[], state: BackupState): readonly Finding[] {
  const messages = messagesOf(faults, "empty", "behind", "failing");
  if (messages.length === 0) return [];
  const advice = state.failing ? adviceByCause[state.lastErrorCause] : undefined;
  return [
    {
      level: state.lagMs - state.intervalMs > criticalLagMs ? "critical" : "warning",
      what: toSentence(messages.join("; ")),
      meaning: "Writes that are not in the backup would be lost with the cluster. The cluster itself is not affected.",
      help:
        advice?.help ??
        `Run 'litectl backup status', and check that the leader can write to and read from ${state.url}.`,
    },
  ];
}

function problems(faults: readonly BackupFault[]): readonly Finding[] {
  return faults
    .filter(({ kind }) => kind === "problem")
    .map(({ message, cause = BackupCause.UNCLASSIFIED }) => ({
      level: "warning",
      what: toSentence(message),
      meaning: "Points in time are missing from the backup, or may go missing.",
      help: "Run 'litectl backup status' for details, and 'litectl backup list URL' to see what can be restored.",
      ...adviceByCause[cause],
    }));
}

const problemCheck: Check["run"] = (facts) => {
  const outcome = withBackup(problems)(facts);
  if (facts.backup?.kind === "unknown" && facts.members.some(exportsUnhealthy))
    return found(
      ...problems([{ kind: "problem", message: "the members' metrics report that the backup is unhealthy" }]),
    );
  const unchecked = facts.backup?.kind === "known" ? facts.backup.value.unchecked : undefined;
  if (unchecked === undefined) return outcome;
  return { ...skipped({ ...unchecked, why: `listing the backup: ${unchecked.why}` }), findings: outcome.findings };
};

export const backupChecks: readonly Check[] = [
  { name: "backup-stopped", needs: "more", run: withBackup(stopped) },
  { name: "backup-behind", needs: "more", run: withBackup(behind) },
  { name: "backup-problem", needs: "more", run: problemCheck },
];
