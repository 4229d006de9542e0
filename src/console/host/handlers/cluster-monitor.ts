/**
 * Monitors the health and load of the cluster for the console. Takes a sample every two seconds, for as long as a browser page keeps
 * polling.
 */

import { setTimeout as delay } from "node:timers/promises";
import type { ConnectedCluster } from "../../../admin/connected-cluster.js";
import { type Diagnosis, examine, examineWithoutLogin } from "../../../admin/health/diagnosis.js";
import { skippedCheckLines, summarize } from "../../../admin/health/diagnosis-summary.js";
import { describeLostQuorum, metricsAt } from "../../../admin/members/leader-from-metrics.js";
import { LoadSampler, type Measurement, type MemberLoad } from "../../../admin/members/load-sampler.js";
import { memberName } from "../../../admin/members/member-name.js";
import { type Probe, ProxyEndpointError } from "../../../admin/members/member-reachability.js";
import { hexId } from "../../../base/text/format-numbers.js";
import type {
  Alert,
  BackupView,
  CertificateView,
  ClusterResponse,
  ClusterSample,
  DoctorResponse,
  Health,
  Load,
  MemberView,
} from "../../cluster-messages.js";
import { describeError, isOutage } from "../request-context.js";
import {
  backupAlerts,
  buildAlerts,
  buildProxyAlerts,
  certificateAlerts,
  lockedOutAlert,
  proxyOutageAlert,
  unreachableAlert,
} from "./alerts.js";
import { BackupMonitor } from "./backup-monitor.js";
import { CertificateMonitor } from "./certificate-monitor.js";

const intervalMs = 2_000;
/** Maximum number of samples retained for the charts: one hour's worth. */
const samplesMax = 1_800;
const idleMsMax = 60_000;
const certificatesShownMax = 20;

export const unknownFigures = {
  members: 0,
  leader: "",
  revision: undefined,
  sizeBytes: undefined,
  quotaBytes: undefined,
};
const proxyNote =
  "The console is connected to a gRPC proxy, which does not list the cluster's members. " +
  "To see the members and their load, set --endpoints to the address of a member.";

export class ClusterMonitor implements Disposable {
  private readonly cluster: ConnectedCluster;
  private readonly samples: ClusterSample[] = [];
  private latest: { readonly measurement: Measurement; readonly alerts: readonly Alert[] } | undefined;
  private problem: string | undefined;
  /**
   * Describes the lost quorum. Set when sampling fails and the endpoints' metrics show that no member has a leader. Valid only while
   * `problem` is set.
   */
  private lostQuorum: string | undefined;
  /** Set while the endpoint is a gRPC proxy that hides the members. The alerts then come from requests through the proxy. */
  private proxyAlerts: readonly Alert[] | undefined;
  private backup: BackupView | undefined;
  private certificates: readonly CertificateView[] = [];
  private lastRequestMs = 0;
  private stop: AbortController | undefined;
  private readonly onReplaced: () => void;
  private readonly grants: Probe["grants"];
  private revision = 0n;
  private examining: Promise<Diagnosis> | undefined;

  /**
   * `onReplaced` is called when the cluster's revision decreases. A decrease means that the data was replaced, for example by a restore.
   */
  constructor(cluster: ConnectedCluster, onReplaced: () => void, grants?: Probe["grants"]) {
    this.grants = grants;
    this.cluster = cluster;
    this.onReplaced = onReplaced;
  }

  get health(): Health | undefined {
    this.start();
    const health = this.memberHealth();
    if (health === undefined) return undefined;
    const troubles = [
      ...health.troubles,
      ...backupAlerts(this.backup, this.cluster),
      ...certificateAlerts(this.certificates, this.cluster),
    ];
    return { ...health, troubles, backup: this.backup?.state };
  }

  private memberHealth(): Health | undefined {
    if (this.proxyAlerts !== undefined) return { troubles: this.proxyAlerts, ...unknownFigures };
    if (this.latest === undefined) return this.problem === undefined ? undefined : this.unreachableHealth();
    const { measurement, alerts } = this.latest;
    const { members, revision } = measurement;
    if (this.problem !== undefined) return { ...this.unreachableHealth(), members: members.length };
    const leader = members.find(({ role }) => role === "leader");
    const largest = members.toSorted((one, other) => Number((other.sizeBytes ?? 0n) - (one.sizeBytes ?? 0n)))[0];
    return {
      troubles: alerts,
      members: members.length,
      leader: leader === undefined ? "" : memberName(leader),
      revision: toNumber(revision),
      sizeBytes: toNumber(largest?.sizeBytes),
      quotaBytes: toNumber(largest?.quotaBytes),
    };
  }

  /** The endpoints at which the members responded in the latest sample. */
  get endpoints(): readonly string[] {
    return this.latest?.measurement.members.flatMap(({ endpoint }) => endpoint ?? []) ?? [];
  }

  /** True if the latest sample failed, or if a voting member responded but could not serve a linearizable read. */
  get isQuorumInDoubt(): boolean {
    const { members = [] } = this.latest?.measurement ?? {};
    return this.problem !== undefined || members.some(cannotServeReads);
  }

  since(timeMs: number): ClusterResponse {
    this.start();
    const measurement = this.latest?.measurement;
    const highestApplied = Math.max(
      0,
      ...(measurement?.members ?? []).map(({ appliedIndex }) => Number(appliedIndex ?? 0n)),
    );
    const members = (measurement?.members ?? []).map((member) => toMemberView(member, highestApplied));
    const role = this.lostQuorum === undefined ? "silent" : "unknown";
    const { problem } = this;
    // The last measurements of unreachable members are omitted because they are stale.
    const unreachable = members.map(({ id, name, clientUrls, peerUrls }) => ({
      id,
      name,
      clientUrls,
      peerUrls,
      role,
      problem,
    }));
    return {
      members: problem === undefined ? members : unreachable,
      moments: this.samples.filter((sample) => sample.timeMs > timeMs),
      backup: this.backup,
      certificates: this.certificates.slice(0, certificatesShownMax),
      note: this.proxyAlerts === undefined ? undefined : proxyNote,
    };
  }

  /** Concurrent callers share one run, because every member hashes its whole store. */
  async runAllChecks(): Promise<DoctorResponse> {
    this.examining ??= examine(this.cluster)
      .catch((error: unknown) => examineWithoutLogin(this.cluster, error, false))
      .finally(() => (this.examining = undefined));
    const diagnosis = await this.examining;
    return { findings: diagnosis.findings, notes: [...skippedCheckLines(diagnosis), summarize(diagnosis)] };
  }

  [Symbol.dispose](): void {
    this.stop?.abort();
    this.stop = undefined;
  }

  /** Starts sampling if it is not running. Sampling stops a minute after the last call of this method. */
  start(): void {
    this.lastRequestMs = performance.now();
    if (this.stop !== undefined || this.cluster.isCopy === true) return;
    this.stop = new AbortController();
    this.latest = undefined; // the previous sample may be hours old
    this.certificates = [];
    this.backup = undefined;
    this.proxyAlerts = undefined;
    void this.run(this.stop.signal);
  }

  /**
   * The sampling loop. If a sample fails, the error is shown as the cluster's health. The loop continues, since the next sample may
   * succeed.
   */
  private async run(signal: AbortSignal): Promise<void> {
    let sampler: LoadSampler | undefined;
    const backups = new BackupMonitor(this.cluster, this.grants);
    const certificates = new CertificateMonitor(this.cluster);
    while (!signal.aborted) {
      try {
        sampler ??= await LoadSampler.start(this.cluster, { take: () => [], problem: undefined }, this.grants);
        // Take the first sample after only 100 ms, so that the page has data to show immediately.
        await delay(this.latest === undefined ? 100 : intervalMs, undefined, { signal });
        const measurement = await sampler.measure();
        const hasQuorum = measurement.members.some(({ readMs }) => readMs !== undefined);
        if (hasQuorum) void this.refreshBackup(backups, measurement.members);
        else this.backup = undefined;
        this.certificates = hasQuorum ? certificates.view(measurement.members, this.grants?.().isRoot) : [];
        this.record(measurement);
        this.problem = undefined;
        this.proxyAlerts = undefined;
      } catch (error) {
        if (signal.aborted) return;
        this.certificates = [];
        if (error instanceof ProxyEndpointError) await this.checkThroughProxy(backups);
        else await this.recordFailure(error);
        await delay(intervalMs, undefined, { signal }).catch(() => undefined);
      }
      if (performance.now() - this.lastRequestMs > idleMsMax) this[Symbol.dispose]();
    }
  }

  /** Runs between two samples, so that a slow response does not delay the members' health. */
  private async refreshBackup(backups: BackupMonitor, members: readonly MemberLoad[]): Promise<void> {
    this.backup ??= { state: "checking", facts: [], faults: [], warnings: [] };
    this.backup = await backups.view(members, intervalMs);
  }

  private async recordFailure(error: unknown): Promise<void> {
    this.lostQuorum = await this.findLostQuorum();
    this.problem = describeError(error).split("\n")[0];
    this.backup = undefined;
    this.proxyAlerts = undefined;
  }

  /** Checks the cluster with a linearizable read. An error such as "permission denied" is a response, and so is not an outage. */
  private async checkThroughProxy(backups: BackupMonitor): Promise<void> {
    void this.refreshBackup(backups, []);
    const [problem, alarms] = await Promise.all([
      this.cluster.client.count("health", { timeoutMs: intervalMs }).then(
        () => undefined,
        (error: unknown) => (isOutage(error) ? describeError(error) : undefined),
      ),
      // The SDK's names are in lower case, and findings use those of etcd.
      this.cluster.client.maintenance
        .alarms({ timeoutMs: intervalMs })
        .then(
          (raised) => raised.map(({ alarm, memberId }) => ({ kind: alarm.toUpperCase(), id: memberId })),
          describeError,
        ),
    ]);
    this.latest = undefined;
    this.problem = problem;
    this.proxyAlerts =
      problem === undefined ? buildProxyAlerts(alarms, this.cluster) : [proxyOutageAlert(this.cluster)];
  }

  /**
   * Checks the endpoints' metrics for a lost quorum, and returns a description of it. Metrics are used because they need no login. Listing
   * the members may need a login, which fails without a quorum.
   */
  private async findLostQuorum(): Promise<string | undefined> {
    const { cluster } = this;
    const reports = cluster.endpoints.map((endpoint) => metricsAt(endpoint, cluster.web(endpoint), intervalMs));
    return describeLostQuorum(await Promise.all(reports));
  }

  private unreachableHealth(): Health {
    const alert =
      this.lostQuorum === undefined ? unreachableAlert(this.cluster) : lockedOutAlert(this.lostQuorum, this.cluster);
    return { troubles: [alert], ...unknownFigures };
  }

  private record(measurement: Measurement): void {
    this.latest = { measurement, alerts: buildAlerts(measurement.facts, this.cluster) };
    const { members, time, revisionsPerSecond, revision = this.revision } = measurement;
    if (revision < this.revision) this.onReplaced();
    this.revision = revision;
    // Do not chart a sample that covers less than a second. In such a short interval, the console's own requests would appear as a high
    // request rate.
    if (measurement.seconds < 1) return;
    const calls = withoutUndefined(members.map(({ callsPerSecond }) => callsPerSecond));
    const reads = withoutUndefined(members.map(({ readMs }) => readMs));
    const sizes = withoutUndefined(members.map(({ sizeBytes }) => toNumber(sizeBytes)));
    this.samples.push({
      timeMs: time.getTime(),
      callsPerSecond: calls.length === 0 ? undefined : calls.reduce((sum, rate) => sum + rate, 0),
      writesPerSecond: revisionsPerSecond,
      readMs: reads.length === 0 ? undefined : Math.max(...reads),
      sizeBytes: sizes.length === 0 ? undefined : Math.max(...sizes),
      members: Object.fromEntries(members.map((member) => [hexId(member.id), toLoad(member)])),
    });
    if (this.samples.length > samplesMax) this.samples.shift();
  }
}

function cannotServeReads({ role, isLearner, readMs }: MemberLoad): boolean {
  return role !== "silent" && !isLearner && readMs === undefined;
}

function withoutUndefined<T>(values: readonly (T | undefined)[]): T[] {
  return values.filter((value) => value !== undefined);
}

function toLoad({ callsPerSecond, readMs, fsyncMs }: Load): Load {
  return { callsPerSecond, readMs, fsyncMs };
}

function toMemberView(member: MemberLoad, highestApplied: number): MemberView {
  const { id, role, problem, version, appliedIndex, sizeBytes, inUseBytes, quotaBytes } = member;
  return {
    ...toLoad(member),
    id: hexId(id),
    name: memberName(member),
    clientUrls: member.clientUrls,
    peerUrls: member.peerUrls,
    role,
    problem,
    version,
    lag: appliedIndex === undefined ? undefined : highestApplied - Number(appliedIndex),
    sizeBytes: toNumber(sizeBytes),
    inUseBytes: toNumber(inUseBytes),
    countedBytes: toNumber(member.hasAutoMaintenance ? inUseBytes : sizeBytes),
    quotaBytes: toNumber(quotaBytes),
  };
}

function toNumber(value: bigint | undefined): number | undefined {
  return value === undefined ? undefined : Number(value);
}
