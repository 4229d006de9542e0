/**
 * Collects the data ("facts") that the `doctor` checks evaluate. Every request has a timeout. A member that does not respond gets no
 * further requests.
 */

import { setTimeout as delay } from "node:timers/promises";
import type { HashKVResponse, StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import { status as errors, guardedLeaseId, guardLockId, isMoveLease } from "../../../proto/status.js";
import { emptyEntry } from "../../base/revisions/separate-stores.js";
import { type CallOptions, type EtcdClient, isEtcdError } from "../../client/index.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { findHotspots, type Hotspots } from "../keys/hotspots.js";
import { everything } from "../keys/readable-keys.js";
import { openUsage } from "../keys/usage.js";
import { storeCallMsMax } from "../members/advertised-urls.js";
import { ownCertificate } from "../members/certificates.js";
import { fetchMemberClients } from "../members/cluster-clients.js";
import { isPaused } from "../members/disk-shortage.js";
import { lookUpHost } from "../members/host-lookup.js";
import { type Page, readMetricsPage } from "../members/http-pages.js";
import {
  type Probe,
  responseOrUndefined,
  type Survey,
  type SurveyedMember,
  surveyMembers,
  timeRead,
  tryFetch,
} from "../members/member-reachability.js";
import { Metrics } from "../members/parse-metrics.js";
import { fetchBackup } from "./backup-checks.js";
import { highestCommitIndex, highQuotaUsage, isResponding, knownRevisions } from "./check-support.js";
import { fetchCertificates, fetchTrust } from "./gather-certificates.js";
import { reportedRejections } from "./peer-certificate-evidence.js";
import { findSeparateStores } from "./separate-stores.js";
import {
  type Facts,
  type Fetched,
  known,
  knownValue,
  type MemberFacts,
  type SeparateStores,
  unknown,
} from "./types.js";

/** Keys are counted only if there are at least this many leases. */
const leaseCountThreshold = 1_000;

/** Enough to fill the screen of `top`. */
const clientsMax = 40;

/** Collects the facts. Each request is limited to `--command-timeout`. Throws OperationError if no endpoint returns the member list. */
export async function gather(cluster: ConnectedCluster): Promise<Facts> {
  let earlier: Promise<BackupState | undefined> | undefined;
  const readBackup = async (): Promise<BackupState | undefined> =>
    (await responseOrUndefined(cluster.client.raw.backup.backupStatus({}, { timeoutMs: storeCallMsMax })))?.state;
  const beforeEntries = () => (earlier ??= readBackup());
  const facts = await gatherWith({ cluster, timeoutMs: cluster.deadline().timeoutMs, beforeEntries });
  // The comparison of advertised addresses adds log entries. They are backed up too, and would hide the age of the last real write.
  const [before, backup] = [await earlier, facts.backup && knownValue(facts.backup)];
  if (backup === undefined || before?.safeRevision !== backup.state.safeRevision) return facts;
  return { ...facts, backup: known({ ...backup, state: { ...backup.state, safeTimeMs: before.safeTimeMs } }) };
}

async function gatherWith(probe: Probe): Promise<Facts> {
  const { cluster } = probe;
  const surveying = surveyMembers(probe);
  const [survey, separateStores] = await Promise.all([
    surveying,
    findSeparateStores(cluster, cluster.endpoints, surveying),
  ]);
  const first = separateStores[0]?.endpoints[0];
  await using client = first === undefined ? undefined : cluster.loginAt?.(first);
  if (first === undefined || client === undefined) return await gatherFrom(probe, survey, separateStores);
  // Some endpoints do not replicate to each other. An auth token is valid only in the store that issued it, so examine only the first
  // store.
  const singleStoreProbe = { ...probe, cluster: withSingleEndpoint(cluster, first, client) };
  return await gatherFrom(singleStoreProbe, await surveyMembers(singleStoreProbe), separateStores);
}

function findGuardedLeases(ids: ReadonlySet<bigint>): readonly bigint[] | undefined {
  return ids.has(guardLockId) ? [...ids].filter((id) => !isMoveLease(id) && ids.has(guardedLeaseId(id))) : undefined;
}

function withSingleEndpoint(cluster: ConnectedCluster, endpoint: string, client: EtcdClient): ConnectedCluster {
  return {
    client,
    endpoints: [endpoint],
    name: cluster.name,
    user: cluster.user,
    deadline: () => cluster.deadline(),
    longDeadline: () => cluster.longDeadline(),
    at: (target, options) => cluster.at(target, options),
    web: (target) => cluster.web(target),
  };
}

async function gatherFrom(probe: Probe, survey: Survey, separateStores: readonly SeparateStores[]): Promise<Facts> {
  const { cluster } = probe;
  const { members, clusters, unreachableEndpoints } = survey;
  const first = await Promise.all(members.map((surveyed) => probeMember(probe, surveyed)));
  const quorumEndpoint = first.find(({ read }) => read.kind === "known")?.endpoint;
  // The test writes are backed up too, and would hide the age of the last real write.
  const backup = await fetchBackup(probe, first, quorumEndpoint);
  const writes =
    quorumEndpoint === undefined
      ? unknown("there is no quorum")
      : await tryFetch(sendProbeWrites(probe, quorumEndpoint));
  // The check of peer certificates compares the peer traffic in the two scrapes, so they must be apart even without test writes.
  if (writes.kind === "unknown" && first.some(({ metrics }) => reportedRejections(metrics).length > 0))
    await delay(writesMsMin);
  const rescraped = await Promise.all(first.map((member) => rescrapeMetrics(probe, member)));
  const hashed = await withHashes(probe, rescraped);
  const queryEndpoint = quorumEndpoint ?? rescraped.find(isResponding)?.endpoint;
  const callOptions = queryEndpoint === undefined ? undefined : cluster.at(queryEndpoint, cluster.deadline());
  const listed =
    callOptions === undefined ? unknown("no member is responding") : await tryFetch(listLeases(cluster, callOptions));
  const leases = listed.kind === "known" ? known(listed.value.length) : listed;
  const isMany = leases.kind === "known" && leases.value >= leaseCountThreshold;
  const endpoints = [...cluster.endpoints, ...members.flatMap(({ endpoint }) => endpoint ?? [])];
  const lookups = await Promise.all(endpoints.map((endpoint) => lookUpHost(cluster.web(endpoint).url)));
  return {
    nowMs: Date.now(),
    members: await recheckLaggingMembers(probe, hashed),
    clusters,
    separateStores,
    unreachableEndpoints,
    slowLookup: lookups.find(({ slow }) => slow !== undefined)?.slow?.text,
    leases,
    guardedLeases: findGuardedLeases(new Set(knownValue(listed))),
    writes,
    hotspots:
      callOptions !== undefined && rescraped.some(isShortOfSpace)
        ? await tryFetch(countUsage(cluster, callOptions))
        : undefined,
    keys: isMany && callOptions !== undefined ? await tryFetch(countKeys(cluster, callOptions)) : undefined,
    ownCertificate: ownCertificate(cluster.web(cluster.endpoints[0] ?? "")),
    ...(await fetchTrust(probe, first, quorumEndpoint)),
    ...backup,
  };
}

/**
 * Collects the facts that are cheap enough to poll: a member's status, one read, its metrics and its busiest clients. With "read first",
 * the metrics count the read and do not delay it.
 */
export async function sampleMember(
  probe: Probe,
  { member, urls, endpoint, status }: SurveyedMember,
  order: "read first" | "at once",
): Promise<MemberFacts> {
  const { ID: id, name, isLearner } = member;
  const silent = unknown("the member is not responding");
  const reading = endpoint === undefined || isLearner ? undefined : tryFetch(timeRead(probe, endpoint));
  if (order === "read first") await reading;
  const clients = endpoint === undefined ? silent : fetchMemberClients(probe, endpoint, { limit: clientsMax });
  const page =
    endpoint === undefined ? { metrics: silent, clockAheadMs: silent } : await scrapeMetrics(probe, endpoint);
  const read = (await reading) ?? silent;
  const unprobed = { certificates: [], later: undefined, hash: silent, earlierMetrics: silent };
  const agreementMs = read.kind === "known" ? known(0) : silent;
  return {
    id,
    name,
    isLearner,
    urls,
    endpoint,
    status,
    read,
    agreementMs,
    clients: await clients,
    ...page,
    ...unprobed,
  };
}

async function probeMember(probe: Probe, surveyed: SurveyedMember): Promise<MemberFacts> {
  const [certificates, facts] = await Promise.all([
    fetchCertificates(probe, surveyed.member),
    sampleMember(probe, surveyed, "at once"),
  ]);
  if (facts.endpoint === undefined || facts.read.kind === "unknown") return { ...facts, certificates };
  return { ...facts, certificates, agreementMs: await tryFetch(measureLinearizableOverhead(probe, facts.endpoint)) };
}

/** Number of reads to time. The fastest is used, since a single read can be delayed by unrelated work. */
const agreementReads = 3;

/** Returns how much longer a linearizable read takes than a serializable read, in ms. */
async function measureLinearizableOverhead(probe: Probe, endpoint: string): Promise<number> {
  const [linearizableMs, serializableMs]: [number[], number[]] = [[], []];
  for (let at = 0; at < agreementReads; at++) {
    serializableMs.push(await timeRead(probe, endpoint, { serializable: true }));
    linearizableMs.push(await timeRead(probe, endpoint));
  }
  return Math.max(0, Math.min(...linearizableMs) - Math.min(...serializableMs));
}

const writesMsMin = 1_000;
const writesMsMax = 3_000;
const writePauseMs = 100;

/**
 * Makes the members write to disk for a few seconds, so that even an idle cluster has fsync metrics. Each write is a request to revoke
 * lease 0. No lease has that ID, so the request goes through the Raft log but changes no data.
 */
async function sendProbeWrites({ cluster, timeoutMs }: Probe, endpoint: string): Promise<true> {
  const startedMs = performance.now();
  const passedMs = (): number => performance.now() - startedMs;
  for (let writes = 0; passedMs() < writesMsMin || (writes < 2 && passedMs() < writesMsMax); writes++) {
    await cluster.client.raw.lease.leaseRevoke(emptyEntry, cluster.at(endpoint, { timeoutMs })).catch((error) => {
      if (!isEtcdError(error, "LeaseNotFound")) throw error;
    });
    await delay(writePauseMs);
  }
  return true;
}

/** Scrapes the metrics a second time. The port has just served them, so every error is a failure. */
async function rescrapeMetrics(probe: Probe, member: MemberFacts): Promise<MemberFacts> {
  const { endpoint, metrics: earlierMetrics } = member;
  if (endpoint === undefined || earlierMetrics.kind === "unknown") return member;
  const { metrics } = await scrapeMetrics(probe, endpoint);
  return { ...member, earlierMetrics, metrics: metrics.kind === "known" ? metrics : { ...metrics, isFailure: true } };
}

/** A user is waiting for the count. A part of it would blame the first keys, so it is dropped after this time. */
const usageMsMax = 20_000;

async function countUsage({ client }: ConnectedCluster, options: CallOptions): Promise<Hotspots> {
  const bounded = { ...options, signal: AbortSignal.timeout(usageMsMax) };
  return await findHotspots(await openUsage({ client, intervals: everything, options: bounded }));
}

function isShortOfSpace(member: MemberFacts): boolean {
  const isAlarmed = knownValue(member.status)?.errors.some((text) => text.includes("NOSPACE")) === true;
  return isAlarmed || knownValue(highQuotaUsage(member)) !== undefined;
}

async function scrapeMetrics(
  { cluster, timeoutMs }: Probe,
  endpoint: string,
): Promise<Pick<MemberFacts, "metrics" | "clockAheadMs">> {
  // A slow lookup must not count as clock skew. Its result is cached for the request.
  await lookUpHost(cluster.web(endpoint).url);
  const sentMs = Date.now();
  const page = await tryFetch(readMetricsPage(cluster.web(endpoint), timeoutMs));
  if (page.kind === "unknown") {
    const why = { ...page, why: `/metrics: ${page.why}` };
    return { metrics: why, clockAheadMs: why };
  }
  return {
    metrics: known(new Metrics(page.value.text)),
    clockAheadMs: aheadMs(page.value, (sentMs + Date.now()) / 2),
  };
}

/** Returns how far the member's clock is ahead, in ms. Adds half a second, because the Date header is rounded down to whole seconds. */
function aheadMs({ dateMs }: Page, nowMs: number): Fetched<number> {
  return dateMs === undefined ? unknown("/metrics has no Date header") : known(dateMs + 500 - nowMs);
}

/** Adds each member's HashKV result. Members are hashed one at a time, since hashing reads the whole store and can block writes. */
async function withHashes(probe: Probe, members: readonly MemberFacts[]): Promise<readonly MemberFacts[]> {
  if (members.filter(isResponding).length < 2) return members;
  // Skip members that are paused for lack of disk space. Their latest revision may already be compacted on the other members.
  if (members.some(isPaused)) {
    const others = await withHashes(
      probe,
      members.filter((member) => !isPaused(member)),
    );
    return members.map(
      (member) => others.find(({ id }) => id === member.id) ?? { ...member, hash: unknown("the member is paused") },
    );
  }
  const first = await hashesAt(probe, members);
  const compactions = new Set(first.map(({ hash }) => (hash.kind === "known" ? hash.value.compactRevision : hash.why)));
  // Hashes are comparable only if the compact revisions are equal. If a compaction is in progress, it finishes quickly, so retry once.
  const isCompacting = compactions.size > 1 || compactions.has(errors.Compacted.message);
  return isCompacting ? hashesAt(probe, members) : first;
}

async function hashesAt(probe: Probe, members: readonly MemberFacts[]): Promise<readonly MemberFacts[]> {
  const revisions = knownRevisions(members);
  const revision = revisions.reduce((least, one) => (one < least ? one : least), revisions[0] ?? 0n);
  const hashed: MemberFacts[] = [];
  for (const member of members) {
    const { endpoint, status } = member;
    // Skip members whose status is unknown. `revision` was chosen from the known statuses, so those members may not have reached it.
    const canHash = endpoint !== undefined && status.kind === "known";
    hashed.push(
      canHash ? { ...member, hash: await hashAt(probe, endpoint, revision) } : { ...member, hash: unknownHash(status) },
    );
  }
  return hashed;
}

function unknownHash(status: MemberFacts["status"]): MemberFacts["hash"] {
  return status.kind === "unknown" ? status : unknown("the member is not responding");
}

function hashAt({ cluster, timeoutMs }: Probe, endpoint: string, revision: bigint): Promise<Fetched<HashKVResponse>> {
  return tryFetch(cluster.client.raw.maintenance.hashKV({ revision }, cluster.at(endpoint, { timeoutMs })));
}

async function listLeases(cluster: ConnectedCluster, options: CallOptions): Promise<readonly bigint[]> {
  return (await cluster.client.raw.lease.leaseLeases({}, options)).leases.map(({ ID }) => ID);
}

async function countKeys(cluster: ConnectedCluster, options: CallOptions): Promise<number> {
  const every = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
  const { count } = await cluster.client.raw.kv.range({ ...every, countOnly: true, serializable: true }, options);
  return Number(count);
}

/** Long enough for a healthy member to catch up, in ms. */
const catchUpMs = 1_000;

/**
 * Fetches the status of lagging members again, first immediately and then after a pause. Every member of a busy cluster lags slightly, so a
 * single sample does not show a problem.
 */
async function recheckLaggingMembers(probe: Probe, members: readonly MemberFacts[]): Promise<readonly MemberFacts[]> {
  const newest = highestCommitIndex(members);
  const isBehind = ({ status, later }: MemberFacts): boolean => {
    const latest = later ?? knownValue(status);
    return latest !== undefined && latest.raftAppliedIndex < newest;
  };
  let current = members;
  for (const pauseMs of [0, catchUpMs]) {
    if (!current.some(isBehind)) break;
    await delay(pauseMs);
    current = await Promise.all(
      current.map(async (member) => {
        return isBehind(member) ? { ...member, later: await fetchStatus(probe, member.endpoint ?? "") } : member;
      }),
    );
  }
  return current;
}

function fetchStatus({ cluster, timeoutMs }: Probe, endpoint: string): Promise<StatusResponse | undefined> {
  return responseOrUndefined(cluster.client.raw.maintenance.status({}, cluster.at(endpoint, { timeoutMs })));
}
