/** Measures a cluster again and again: what its members did since the last time, from their metrics and from the API. */
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import type { WriteCounter, WrittenPart } from "../keys/write-counter.js";
import type { ReachedCluster } from "../reached-cluster.js";
import { Metrics } from "./metrics.js";
import { answerOf, type Look, type Surveyed, surveyMembers, timeRead } from "./survey.js";
import { readPage } from "./web-pages.js";

/** Who says which keys were written. */
type Counter = Pick<WriteCounter, "problem" | "take">;

/** What is undefined is not known. */
export interface MemberLoad {
  readonly id: bigint;
  /** Empty for a member that has never started. */
  readonly name: string;
  readonly isLearner: boolean;
  /** As advertised in the member list. */
  readonly clientUrls: readonly string[];
  readonly peerUrls: readonly string[];
  /** "unknown" for one that answers, but not to this user. */
  readonly role: "leader" | "follower" | "learner" | "silent" | "unknown";
  /** Why it is silent or unknown. */
  readonly problem: string | undefined;
  readonly version: string | undefined;
  /** Index of the last entry of the log that its store has. */
  readonly appliedIndex: bigint | undefined;
  readonly callsPerSecond: number | undefined;
  /** How long a read took that needs a quorum. */
  readonly readMs: number | undefined;
  /** The mean of what the disk took to store a batch of the log. */
  readonly fsyncMs: number | undefined;
  readonly sizeBytes: bigint | undefined;
  readonly inUseBytes: bigint | undefined;
  readonly quotaBytes: bigint | undefined;
}

export interface Measurement {
  readonly time: Date;
  /** The time that was measured. */
  readonly seconds: number;
  readonly revision: bigint | undefined;
  /** Transactions that wrote. */
  readonly revisionsPerSecond: number | undefined;
  readonly members: readonly MemberLoad[];
  readonly parts: readonly WrittenPart[];
  /** Why nobody counts the written keys; undefined if somebody does. */
  readonly partsProblem: string | undefined;
}

interface MemberSample {
  readonly surveyed: Surveyed;
  readonly readMs: number | undefined;
  readonly metrics: Metrics | undefined;
  readonly atMs: number;
}

interface Sample {
  readonly atMs: number;
  readonly revision: bigint | undefined;
  readonly members: ReadonlyMap<bigint, MemberSample>;
  readonly parts: readonly WrittenPart[];
}

/** A member that takes longer to answer counts as silent, so that it does not hold up the others' numbers. */
const answerMsMax = 2_000;

export class Measurer {
  private readonly look: Look;
  private readonly counter: Counter;
  private before: Sample;

  private constructor(look: Look, counter: Counter, before: Sample) {
    this.look = look;
    this.counter = counter;
    this.before = before;
  }

  /** Begins to measure. Throws Failure if no endpoint tells who the members are. */
  static async start(cluster: ReachedCluster, counter: Counter): Promise<Measurer> {
    const look = { cluster, timeoutMs: Math.min(answerMsMax, cluster.deadline().timeoutMs) };
    return new Measurer(look, counter, await sampleOf(look, counter));
  }

  /** What happened since the last measurement, or since the start. */
  async measure(): Promise<Measurement> {
    const { before } = this;
    const now = await sampleOf(this.look, this.counter);
    this.before = now;
    const seconds = (now.atMs - before.atMs) / 1_000;
    const isKnown = now.revision !== undefined && before.revision !== undefined;
    const revisions = isKnown ? Number(now.revision - before.revision) : undefined;
    return {
      time: new Date(),
      seconds,
      revision: now.revision,
      revisionsPerSecond: revisions === undefined ? undefined : Math.max(0, revisions) / seconds,
      members: [...now.members].map(([id, member]) => loadOf(member, before.members.get(id))),
      parts: now.parts,
      partsProblem: this.counter.problem,
    };
  }
}

async function sampleOf(look: Look, counter: Counter): Promise<Sample> {
  const { members } = await surveyMembers(look);
  const revisions = members.flatMap(({ status }) => {
    return status.kind === "known" ? [status.value.header?.revision ?? 0n] : [];
  });
  const [atMs, parts] = [performance.now(), counter.take()];
  const samples = await Promise.all(members.map((surveyed) => sampleMember(look, surveyed)));
  return {
    atMs,
    revision: revisions.toSorted((left, right) => Number(right - left))[0],
    members: new Map(samples.map((sample) => [sample.surveyed.member.ID, sample])),
    parts,
  };
}

async function sampleMember(look: Look, surveyed: Surveyed): Promise<MemberSample> {
  const { endpoint, member } = surveyed;
  if (endpoint === undefined) return { surveyed, readMs: undefined, metrics: undefined, atMs: performance.now() };
  const read = member.isLearner ? undefined : await answerOf(timeRead(look, endpoint));
  const page = await answerOf(readPage(look.cluster.web(endpoint), "/metrics", look.timeoutMs));
  return {
    surveyed,
    readMs: read?.kind === "known" ? read.value : undefined,
    metrics: page.kind === "known" ? new Metrics(page.value.text) : undefined,
    atMs: performance.now(),
  };
}

function loadOf(now: MemberSample, before: MemberSample | undefined): MemberLoad {
  const { member, status } = now.surveyed;
  const known = status.kind === "known" ? status.value : undefined;
  const quota = known?.dbSizeQuota || now.metrics?.sum("etcd_server_quota_backend_bytes");
  return {
    id: member.ID,
    name: member.name,
    isLearner: member.isLearner,
    clientUrls: member.clientURLs,
    peerUrls: member.peerURLs,
    role: roleOf(now.surveyed, known),
    problem: status.kind === "unknown" ? status.why : undefined,
    version: known?.version,
    appliedIndex: known?.raftAppliedIndex,
    callsPerSecond: callsPerSecond(now, before),
    readMs: now.readMs,
    fsyncMs: fsyncMs(now, before),
    sizeBytes: known?.dbSize,
    inUseBytes: known?.dbSizeInUse,
    quotaBytes: known === undefined || !quota ? undefined : BigInt(quota),
  };
}

function roleOf({ member, endpoint }: Surveyed, status: StatusResponse | undefined): MemberLoad["role"] {
  if (status === undefined) return endpoint === undefined ? "silent" : "unknown";
  if (member.isLearner) return "learner";
  return status.leader === member.ID ? "leader" : "follower";
}

/** How much a counter has grown; undefined without both values, or if the member was started in between. */
function growth(now: MemberSample, before: MemberSample | undefined, of: (metrics: Metrics) => number | undefined) {
  const [late, early] = [now.metrics && of(now.metrics), before?.metrics && of(before.metrics)];
  return late === undefined || early === undefined || late < early ? undefined : late - early;
}

/** All calls but those with which the members are measured. */
const calls = /^(?!.*grpc_method="(?:Status|MemberList)")/;

function callsPerSecond(now: MemberSample, before: MemberSample | undefined): number | undefined {
  const count = growth(now, before, (metrics) => metrics.sum("grpc_server_started_total", calls));
  if (count === undefined || before === undefined) return undefined;
  const own = now.readMs === undefined ? 0 : 1;
  return Math.max(0, count - own) / ((now.atMs - before.atMs) / 1_000);
}

function fsyncMs(now: MemberSample, before: MemberSample | undefined): number | undefined {
  const name = "etcd_disk_wal_fsync_duration_seconds";
  const count = growth(now, before, (metrics) => metrics.sum(`${name}_count`));
  const seconds = growth(now, before, (metrics) => metrics.sum(`${name}_sum`));
  return count === undefined || count === 0 || seconds === undefined ? undefined : (seconds * 1_000) / count;
}
