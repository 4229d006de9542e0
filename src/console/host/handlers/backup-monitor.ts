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
import { isEtcdError } from "../../../client/index.js";
import type { BackupView } from "../../cluster-messages.js";
import { describeError } from "../request-context.js";

const listingIntervalMs = 30_000;
const off = withNote("not configured", "Start litecd with --backup-url. For etcd, use litectl snapshot agent.");

export class BackupMonitor {
  private readonly cluster: ConnectedCluster;
  private listed = withNote("unknown", "The leader is listing the backup.");
  private nextListingMs = 0;

  constructor(cluster: ConnectedCluster) {
    this.cluster = cluster;
  }

  /** `members` is empty behind a proxy that hides them. */
  async view(members: readonly Pick<MemberLoad, "role" | "backup">[], timeoutMs: number): Promise<BackupView> {
    const responding = members.filter(({ role }) => role !== "silent");
    const leader = members.find(({ role }) => role === "leader");
    const isOff = responding.length > 0 && responding.every(({ backup }) => backup === "off");
    if (isOff && responding.length === members.length) return off;
    try {
      const state = await fetchBackupState(this.cluster.client.raw, false, { timeoutMs });
      const view = toView(state);
      // An earlier release finds some faults only when it is asked to list the store.
      const isPartial =
        view === off ? members.some(({ backup }) => backup === "on") : view.state === "healthy" && !state?.settings;
      if (!isPartial) return view;
      void this.list();
      return this.listed.state === "healthy" ? view : this.listed;
    } catch (error) {
      if (isOff) return off;
      const verdicts = [leader, ...members].map((member) => member?.backup);
      const state = verdicts.find((verdict) => verdict === "healthy" || verdict === "unhealthy") ?? "unknown";
      const isDenied = isEtcdError(error, "PermissionDenied");
      return withNote(state, isDenied ? "The details need the root role." : describeError(error));
    }
  }

  private async list(): Promise<void> {
    if (performance.now() < this.nextListingMs) return;
    this.nextListingMs = Infinity;
    this.listed = await fetchBackupState(this.cluster.client.raw, true, { timeoutMs: listingIntervalMs }).then(
      toView,
      (error: unknown) => withNote("unknown", describeError(error)),
    );
    this.nextListingMs = performance.now() + listingIntervalMs;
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
