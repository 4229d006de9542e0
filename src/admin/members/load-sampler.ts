/** Samples the members' metrics and status repeatedly, and reports each member's load since the previous sample. */
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { hasAutoMaintenance, isResponding, knownRevisions } from "../health/check-support.js";
import { type ReportedCertificate, reportedCertificates } from "../health/client-certificates.js";
import { sampleMember } from "../health/gather-facts.js";
import { type Facts, knownValue, type MemberFacts, unknown } from "../health/types.js";
import type { PrefixWrites, WriteCounter } from "../keys/write-counter.js";
import { type ClusterClients, mergeClients } from "./cluster-clients.js";
import { type Probe, type SurveyedMember, surveyMembers } from "./member-reachability.js";
import type { Metrics } from "./parse-metrics.js";

/** The source of per-prefix write counts. */
type Counter = Pick<WriteCounter, "problem" | "take">;

/** The load and status of one member. Undefined fields are unknown. */
export interface MemberLoad {
  readonly id: bigint;
  /** Empty for a member that has never started. */
  readonly name: string;
  readonly isLearner: boolean;
  /** The client URLs that the member advertises in the member list. */
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  /** An endpoint at which the member has responded, and which is known to lead to this cluster. */
  readonly endpoint?: string | undefined;
  /**
   * The member's role. "silent" means that the member does not respond. "unknown" means that it responds but refuses this user's status
   * request.
   */
  readonly role: "leader" | "follower" | "learner" | "silent" | "unknown";
  /** The reason why the role is "silent" or "unknown". */
  readonly problem: string | undefined;
  readonly version: string | undefined;
  /** The index of the last applied Raft log entry. */
  readonly appliedIndex: bigint | undefined;
  readonly callsPerSecond: number | undefined;
  /** Latency of a linearizable read. */
  readonly readMs: number | undefined;
  /** Mean WAL fsync latency. */
  readonly fsyncMs: number | undefined;
  readonly sizeBytes: bigint | undefined;
  readonly inUseBytes: bigint | undefined;
  readonly quotaBytes: bigint | undefined;
  /** True if the member runs with `--auto-maintenance`. Its quota then applies to `inUseBytes` instead of `sizeBytes`. */
  readonly hasAutoMaintenance?: boolean;
  /** The continuous backup according to the member's metrics. */
  readonly backup?: "off" | "healthy" | "unhealthy" | undefined;
  readonly clientCertificates?: readonly ReportedCertificate[];
}

export interface Measurement {
  readonly time: Date;
  /** Length of the measured interval. */
  readonly seconds: number;
  readonly revision: bigint | undefined;
  /** The rate of write transactions. */
  readonly revisionsPerSecond: number | undefined;
  readonly members: readonly MemberLoad[];
  /** The input for the `doctor` checks, without the facts that need writes, hashes, listings or further connections. */
  readonly facts: Facts;
  readonly parts: readonly PrefixWrites[];
  /** The reason why writes per prefix cannot be counted, or undefined if they are counted. */
  readonly partsProblem: string | undefined;
  readonly clients: ClusterClients;
  /** Whether every responding member reports its clients. The prefixes in `clients` then cover all requests. */
  readonly seesAllClients: boolean;
}

interface MemberSample {
  readonly surveyed: SurveyedMember;
  readonly facts: MemberFacts;
  readonly readMs: number | undefined;
  readonly metrics: Metrics | undefined;
  readonly atMs: number;
}

interface Sample extends Pick<Facts, "clusters" | "unreachableEndpoints"> {
  readonly atMs: number;
  readonly revision: bigint | undefined;
  readonly members: ReadonlyMap<bigint, MemberSample>;
  readonly parts: readonly PrefixWrites[];
}

/**
 * A member that takes longer than this to respond counts as unresponsive. The limit keeps one slow member from delaying the whole sample.
 */
const responseTimeoutMs = 2_000;

export class LoadSampler {
  private readonly probe: Probe;
  private readonly counter: Counter;
  private before: Sample;

  private constructor(probe: Probe, counter: Counter, before: Sample) {
    this.probe = probe;
    this.counter = counter;
    this.before = before;
  }

  /** Takes the first sample. Throws OperationError if no endpoint returns the member list. */
  static async start(cluster: ConnectedCluster, counter: Counter, grants?: Probe["grants"]): Promise<LoadSampler> {
    const probe = { cluster, grants, timeoutMs: Math.min(responseTimeoutMs, cluster.deadline().timeoutMs) };
    return new LoadSampler(probe, counter, await takeSample(probe, counter));
  }

  /** See {@link Measurement.seesAllClients}. A member whose request merely failed counts as one that reports its clients. */
  get seesAllClients(): boolean {
    const reports = [...this.before.members.values()].flatMap(
      ({ facts }) => (isResponding(facts) && facts.clients) || [],
    );
    return (
      reports.some(({ kind }) => kind === "known") &&
      reports.every((one) => one.kind === "known" || one.isFailure === true)
    );
  }

  /** Returns the activity since the previous measurement, or since the start. */
  async measure(): Promise<Measurement> {
    const { before } = this;
    const now = await takeSample(this.probe, this.counter);
    this.before = now;
    const seconds = (now.atMs - before.atMs) / 1_000;
    const isKnown = now.revision !== undefined && before.revision !== undefined;
    const revisions = isKnown ? Number(now.revision - before.revision) : undefined;
    return {
      time: new Date(),
      seconds,
      revision: now.revision,
      revisionsPerSecond: revisions === undefined ? undefined : Math.max(0, revisions) / seconds,
      members: [...now.members].map(([id, member]) => toMemberLoad(member, before.members.get(id))),
      facts: toFacts(now, before),
      parts: now.parts,
      partsProblem: this.counter.problem,
      clients: mergeClients([...now.members.values()].map(({ facts }) => facts)),
      seesAllClients: this.seesAllClients,
    };
  }
}

async function takeSample(probe: Probe, counter: Counter): Promise<Sample> {
  const { members, clusters, unreachableEndpoints } = await surveyMembers(probe);
  const [atMs, parts] = [performance.now(), counter.take()];
  const samples = await Promise.all(members.map((surveyed) => takeMemberSample(probe, surveyed)));
  return {
    atMs,
    revision: knownRevisions(members).toSorted((left, right) => Number(right - left))[0],
    members: new Map(samples.map((sample) => [sample.surveyed.member.ID, sample])),
    parts,
    clusters,
    unreachableEndpoints,
  };
}

async function takeMemberSample(probe: Probe, surveyed: SurveyedMember): Promise<MemberSample> {
  const facts = await sampleMember(probe, surveyed, "read first");
  return {
    surveyed,
    facts,
    readMs: knownValue(facts.read),
    metrics: knownValue(facts.metrics),
    atMs: performance.now(),
  };
}

function toFacts({ members: samples, clusters, unreachableEndpoints }: Sample, before: Sample): Facts {
  const absent = unknown("not sampled");
  const earlier = (id: bigint): MemberFacts["metrics"] => before.members.get(id)?.facts.metrics ?? absent;
  const members = [...samples].map(([id, { facts }]) => ({ ...facts, earlierMetrics: earlier(id) }));
  const unsampled = { leases: absent, writes: absent, hotspots: undefined, keys: undefined, ownCertificate: undefined };
  return { nowMs: Date.now(), members, clusters, unreachableEndpoints, ...unsampled };
}

function toMemberLoad(now: MemberSample, before: MemberSample | undefined): MemberLoad {
  const { member, status, endpoint, isUnproven } = now.surveyed;
  const known = knownValue(status);
  const quota = known?.dbSizeQuota || now.metrics?.sum("etcd_server_quota_backend_bytes");
  return {
    id: member.ID,
    name: member.name,
    isLearner: member.isLearner,
    clientUrls: member.clientURLs,
    peerUrls: member.peerURLs,
    endpoint: isUnproven === true ? undefined : endpoint,
    role: getRole(now.surveyed, known),
    problem: status.kind === "unknown" ? status.why : undefined,
    version: known?.version,
    appliedIndex: known?.raftAppliedIndex,
    callsPerSecond: callsPerSecond(now, before),
    readMs: now.readMs,
    fsyncMs: fsyncMs(now, before),
    sizeBytes: known?.dbSize,
    inUseBytes: known?.dbSizeInUse,
    quotaBytes: known === undefined || !quota ? undefined : BigInt(quota),
    hasAutoMaintenance: hasAutoMaintenance(now.facts),
    backup: getBackup(now.metrics),
    clientCertificates: now.metrics === undefined ? [] : reportedCertificates(now.metrics),
  };
}

function getBackup(metrics: Metrics | undefined): MemberLoad["backup"] {
  // A member without a leader lacks the verdict, and a proxy in front of the member may serve other metrics.
  if (metrics?.sum("etcd_server_has_leader") !== 1) return undefined;
  const verdict = metrics.sum("litecd_backup_healthy");
  return verdict === undefined ? "off" : verdict === 1 ? "healthy" : "unhealthy";
}

function getRole({ member, endpoint }: SurveyedMember, status: StatusResponse | undefined): MemberLoad["role"] {
  if (status === undefined) return endpoint === undefined ? "silent" : "unknown";
  if (member.isLearner) return "learner";
  return status.leader === member.ID ? "leader" : "follower";
}

/** Returns the increase of a counter. Undefined if either value is missing or the member restarted in between. */
function counterIncrease(
  now: MemberSample,
  before: MemberSample | undefined,
  of: (metrics: Metrics) => number | undefined,
) {
  const [late, early] = [now.metrics && of(now.metrics), before?.metrics && of(before.metrics)];
  return late === undefined || early === undefined || late < early ? undefined : late - early;
}

/** Matches the labels of all RPCs except those that the sampler and the console send for monitoring. */
const clientCallLabels = /^(?!.*grpc_method="(?:Status|MemberList|BackupStatus|ClientLoad)")/;

function callsPerSecond(now: MemberSample, before: MemberSample | undefined): number | undefined {
  const count = counterIncrease(now, before, (metrics) => metrics.sum("grpc_server_started_total", clientCallLabels));
  if (count === undefined || before === undefined) return undefined;
  const ownReads = now.readMs === undefined ? 0 : 1;
  return Math.max(0, count - ownReads) / ((now.atMs - before.atMs) / 1_000);
}

function fsyncMs(now: MemberSample, before: MemberSample | undefined): number | undefined {
  const name = "etcd_disk_wal_fsync_duration_seconds";
  const count = counterIncrease(now, before, (metrics) => metrics.sum(`${name}_count`));
  const seconds = counterIncrease(now, before, (metrics) => metrics.sum(`${name}_sum`));
  return count === undefined || count === 0 || seconds === undefined ? undefined : (seconds * 1_000) / count;
}
