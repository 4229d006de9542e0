/** Gives the console the verdict of `backup status`. If the user may not request the status, the verdict comes from the metrics. */

import type { BackupState } from "../../../../proto/gen/litecd/backup.js";
import type { ConnectedCluster } from "../../../admin/connected-cluster.js";
import {
  describeSafeRevision,
  fetchBackupState,
  findBackupFaults,
  formatAge,
  formatSpan,
} from "../../../admin/health/backup-status.js";
import type { MemberLoad } from "../../../admin/members/load-sampler.js";
import type { Probe } from "../../../admin/members/member-reachability.js";
import { isEtcdError } from "../../../client/index.js";
import type { BackupView } from "../../cluster-messages.js";
import { describeError } from "../request-context.js";

const off = withNote("not configured", "Start litecd with --backup-url. For etcd, use litectl snapshot agent.");

export class BackupMonitor {
  private readonly cluster: ConnectedCluster;
  private readonly grants: Probe["grants"];

  constructor(cluster: ConnectedCluster, grants?: Probe["grants"]) {
    this.grants = grants;
    this.cluster = cluster;
  }

  /** `members` is empty behind a proxy that hides them. */
  async view(members: readonly Pick<MemberLoad, "role" | "backup">[], timeoutMs: number): Promise<BackupView> {
    const responding = members.filter(({ role }) => role !== "silent");
    const leader = members.find(({ role }) => role === "leader");
    const isOff = responding.length > 0 && responding.every(({ backup }) => backup === "off");
    if (isOff && responding.length === members.length) return off;
    const verdicts = [leader, ...members].map((member) => member?.backup);
    const state = verdicts.find((verdict) => verdict === "healthy" || verdict === "unhealthy") ?? "unknown";
    const denied = isOff ? off : withNote(state, "The details need the root role.");
    // Without metrics, only the request shows whether the server has a backup at all.
    if (this.grants?.().isRoot === false && state !== "unknown") return denied;
    try {
      return toView(await fetchBackupState(this.cluster.client.raw, false, { timeoutMs }));
    } catch (error) {
      return isOff || isEtcdError(error, "PermissionDenied") ? denied : withNote(state, describeError(error));
    }
  }
}

function withNote(state: BackupView["state"], note: string): BackupView {
  return { state, facts: [note], faults: [], warnings: [] };
}

function toView(state: BackupState | undefined): BackupView {
  const faults = state === undefined ? [] : findBackupFaults(state);
  if (state === undefined || faults[0]?.kind === "off") return off;
  const from = state.unbrokenSinceRevision > 0n ? `from revision ${state.unbrokenSinceRevision} ` : "";
  const facts = [
    state.url,
    faults.length === 0 && `Restorable ${from}up to ${describeSafeRevision(state)}`,
    state.safeIndex > 0n && `Lag ${formatSpan(Number(state.lagMs))}`,
    state.snapshotTimeMs > 0n && `Last snapshot ${formatAge(state.snapshotTimeMs, Date.now())}`,
  ];
  return {
    state: faults.length === 0 ? "healthy" : "unhealthy",
    facts: facts.flatMap((fact) => fact || []),
    faults: faults.map(({ message }) => message),
    warnings: state.warnings,
  };
}
