/**
 * Finds the members of a cluster and checks which of them respond. Fetches the member list from the configured endpoints, then queries each
 * member at its advertised URLs. An unresponsive member delays the result by one call timeout.
 */

import { setTimeout as delay } from "node:timers/promises";
import type { Member, MemberListResponse, StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { keyBytes } from "../../base/keys/keys.js";
import { mismatchTexts } from "../../base/revisions/separate-stores.js";
import type { CallOptions } from "../../client/index.js";
import { isEtcdError } from "../../client/index.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { deadlineCause, deadlineText, errorText } from "../error-text.js";
import { forceNewClusterAdvice } from "../health/quorum-checks.js";
import { type Fetched, known, knownValue, type MemberFacts, type Unknown, unknown } from "../health/types.js";
import type { Grants } from "../keys/readable-keys.js";
import { OperationError } from "../operation-error.js";
import { moveMetadata } from "../transfer/fence-calls.js";
import { isConfigured, matchAdvertised } from "./advertised-urls.js";
import { diagnoseConnection, diagnoseEndpoint, silentMessage } from "./endpoint-probe.js";
import { lookUpHost } from "./host-lookup.js";
import { PageNotServed } from "./http-pages.js";

export interface SurveyedMember extends Pick<MemberFacts, "urls" | "status"> {
  readonly member: Member;
  /** An endpoint at which the member responds: an advertised URL that is proven, or a configured endpoint, or else an unproven URL. */
  readonly endpoint: string | undefined;
  /** Set if the endpoint may lead to another store with the same IDs. It then serves only for diagnosis. */
  readonly isUnproven?: boolean;
}

export interface Survey {
  readonly members: readonly SurveyedMember[];
  /** The configured endpoints that respond, with their cluster IDs. The endpoint that supplied the member list comes first. */
  readonly clusters: readonly { readonly endpoint: string; readonly clusterId: bigint }[];
  /** The configured endpoints that do not respond and that no member advertises. Advertised endpoints are reported in `members` instead. */
  readonly unreachableEndpoints: readonly { readonly endpoint: string; readonly why: string }[];
}

/** Returns the result of a call, or the reason why it failed. */
export async function tryFetch<T>(call: Promise<T>): Promise<Fetched<T>> {
  try {
    return known(await call);
  } catch (error) {
    return toUnknown(error);
  }
}

export async function responseOrUndefined<T>(call: Promise<T>): Promise<T | undefined> {
  return knownValue(await tryFetch(call));
}

/** Whether the user lacks a permission. etcd's Maintenance service returns these errors without their usual codes before 3.6. */
export function isDenied(error: unknown): boolean {
  if (!isEtcdError(error)) return false;
  return (
    error.grpcStatus === Code.PERMISSION_DENIED ||
    ["PermissionDenied", "UserEmpty", "UserNotFound"].includes(error.code) ||
    /^auth: (?:permission denied|user name is empty|user not found)$/.test(error.serverMessage)
  );
}

export function toUnknown(error: unknown): Unknown {
  const isUnsupported =
    error instanceof PageNotServed ||
    (isEtcdError(error) && (error.grpcStatus === Code.UNIMPLEMENTED || error.code === "NotSupportedForLearner"));
  // Any request at a revision can be overtaken by a compaction.
  const isExpected = isUnsupported || isDenied(error) || isEtcdError(error, "Compacted");
  return { ...unknown(describeError(error)), ...(isExpected ? {} : { isFailure: true }) };
}

/** For a timeout, returns the underlying cause, such as a refused connection. Otherwise returns the error text. */
function describeError(error: unknown): string {
  const cause = deadlineCause(error)?.replace(/^(?!TLS: )\S+: (?=\S)/, "");
  return cause ?? errorText(error);
}

/** The cluster being probed, and the timeout of one request to one member. */
export interface Probe {
  readonly cluster: ConnectedCluster;
  readonly timeoutMs: number;
  /** The user's current permissions, if known. A probe that is repeated then sends no requests that would be denied. */
  readonly grants?: (() => Grants) | undefined;
  /** Awaited before the survey adds entries to the Raft log. */
  readonly beforeEntries?: () => Promise<unknown>;
}

/**
 * If a call takes longer than this, a second connection is opened to diagnose the endpoint. Faster calls skip this diagnosis, because the
 * extra connection makes TLS servers log a warning.
 */
const fastResponseMs = 250;

/**
 * Retries a call on transient errors, except "no leader". A member that is paused for lack of disk space returns "no leader" immediately,
 * both for linearizable reads and for auth tokens issued after it paused. Retrying until the deadline would make that member look
 * unreachable.
 */
async function retryUnlessNoLeader<T>(
  options: CallOptions & { readonly timeoutMs: number },
  send: (options: CallOptions) => Promise<T>,
): Promise<T> {
  const startedMs = performance.now();
  try {
    return await send({ ...options, retry: "none" });
  } catch (error) {
    const timeoutMs = Math.floor(options.timeoutMs - (performance.now() - startedMs));
    // A call that overlaps a change of permissions fails with AuthOldRevision, which says nothing about the member.
    const isTransient =
      isEtcdError(error) && (error.retryable || error.code === "AuthOldRevision") && error.code !== "NoLeader";
    if (!isTransient || timeoutMs <= 0 || errorText(error) === deadlineText) throw error;
    return send({ ...options, timeoutMs });
  }
}

/**
 * Calls one endpoint. A connection failure is detected in about a second and gets a specific error message.
 * A call that times out during a slow DNS lookup is repeated once, with more time.
 */
async function callEndpoint<T>(
  { cluster, timeoutMs }: Probe,
  endpoint: string,
  send: (options: CallOptions) => Promise<T>,
  isRepeated = false,
): Promise<Fetched<T>> {
  const { url } = cluster.web(endpoint);
  const abort = new AbortController();
  let failure: unknown;
  const options = { ...cluster.at(endpoint, { timeoutMs }), timeoutMs, signal: abort.signal };
  const call = retryUnlessNoLeader(options, send).then(known, (error: unknown) => {
    failure = error;
    return undefined;
  });
  const isFast = await Promise.race([call.then(() => true), delay(fastResponseMs, false, { ref: false })]);
  const diagnosis = isFast ? undefined : diagnoseConnection(url);
  // An open connection works without DNS, so a response does not wait for the diagnosis.
  const connectProblem = await Promise.race([diagnosis, call.then((response) => (response ? undefined : diagnosis))]);
  if (connectProblem !== undefined) abort.abort();
  const reason = isFast || connectProblem !== undefined ? connectProblem : diagnoseEndpoint(url);
  const result = await call;
  if (result !== undefined) return result;
  if (connectProblem !== undefined) return unknown(connectProblem);
  if (errorText(failure) !== deadlineText) return { ...toUnknown(failure), isRefusal: true };
  const { slow } = await lookUpHost(url);
  if (slow !== undefined && !isRepeated)
    return callEndpoint({ cluster, timeoutMs: timeoutMs + slow.ms }, endpoint, send, true);
  const why = describeError(failure);
  // For a failed TLS handshake, the client's own error is the most precise.
  if (why.includes("TLS: ")) return unknown(why);
  // The probe has connected, so the client timed out in the TLS handshake.
  const isSilent = !isFast && why.startsWith("connection timed out");
  return unknown((await reason) ?? (isSilent ? silentMessage : why));
}

/** The member list from one configured endpoint. */
interface EndpointMemberList {
  readonly endpoint: string;
  readonly list: Fetched<MemberListResponse>;
}

/** The endpoint responds, but is a gRPC proxy that lists proxies instead of members. */
export class ProxyEndpointError extends OperationError {}

/**
 * Lists the members and fetches the status of each. Throws OperationError if no endpoint returns the member list, and ProxyEndpointError if
 * a proxy hides it.
 */
export async function surveyMembers(probe: Probe): Promise<Survey> {
  const { client, endpoints } = probe.cluster;
  const lists = endpoints.map(async (endpoint): Promise<EndpointMemberList> => {
    // Any member returns its local member list, even without a quorum.
    const list = await callEndpoint(probe, endpoint, (options) =>
      client.raw.cluster.memberList({ linearizable: false }, options),
    );
    return { endpoint, list };
  });
  const { endpoint: first, list: response } = await firstList(lists);
  const { members } = response;
  // A gRPC proxy returns a list of proxies, which have no member IDs. Treating them as members would wrongly report a lost quorum.
  if (members.length > 0 && members.every(({ ID }) => ID === 0n)) {
    const help =
      "Set --endpoints to the address of a member, or start 'litecd grpc-proxy' with --advertise-client-url \"\".";
    throw new ProxyEndpointError("failed", `${first} is a gRPC proxy and does not list the cluster's members\n${help}`);
  }
  const allLists = Promise.all(lists);
  const surveyed = await Promise.all(
    members.toSorted(byName).map((member) => surveyMember(probe, response, member, allLists)),
  );
  const clusters = (await allLists).flatMap(({ endpoint, list }) => {
    return list.kind === "known" ? [{ endpoint, clusterId: list.value.header?.clusterId ?? 0n }] : [];
  });
  const isFirst = ({ endpoint }: { readonly endpoint: string }): number => (endpoint === first ? 0 : 1);
  const toUrl = (endpoint: string): string => probe.cluster.web(endpoint).url;
  const advertised = new Set(members.flatMap(({ clientURLs }) => clientURLs.map(toUrl)));
  const unreachableEndpoints = (await allLists).flatMap(({ endpoint, list }) => {
    return list.kind === "known" || advertised.has(toUrl(endpoint)) ? [] : [{ endpoint, why: list.why }];
  });
  return {
    unreachableEndpoints,
    members: surveyed,
    clusters: clusters.toSorted((left, right) => isFirst(left) - isFirst(right)),
  };
}

const noQuorumAdvice =
  "A restarted member responds only when it has a quorum. Start the missing members. If addresses have changed, start every member " +
  `with all the new addresses. If a majority is permanently lost, ${forceNewClusterAdvice}`;

/** Returns the member list of the first endpoint to respond, without waiting for the others. */
async function firstList(
  lists: readonly Promise<EndpointMemberList>[],
): Promise<{ readonly endpoint: string; readonly list: MemberListResponse }> {
  const successfulLists = lists.map(async (one) => {
    const { endpoint, list } = await one;
    if (list.kind === "unknown") throw new Error(list.why);
    return { endpoint, list: list.value };
  });
  try {
    return await Promise.any(successfulLists);
  } catch {
    const reasons = (await Promise.all(lists)).map(({ endpoint, list }) => {
      return `${endpoint}: ${list.kind === "unknown" ? list.why : ""}`;
    });
    if (reasons.some((reason) => reason.endsWith(silentMessage))) reasons.push(noQuorumAdvice);
    throw new OperationError("failed", `failed to get the member list from any endpoint\n${reasons.join("\n")}`);
  }
}

/** Compares members by name in natural order, so m2 sorts before m10. Members that have never started have no name and sort last. */
function byName(left: Member, right: Member): number {
  if (left.name === "" || right.name === "") return right.name.length - left.name.length;
  return left.name.localeCompare(right.name, "en", { numeric: true });
}

async function surveyMember(
  probe: Probe,
  response: MemberListResponse,
  member: Member,
  lists: Promise<readonly EndpointMemberList[]>,
): Promise<SurveyedMember> {
  // If the configured member is cut off from its peers, no proof is possible. Unless there is a sign of a tunnel, they are still diagnosed.
  const isDirect = response.members.some(
    ({ ID, clientURLs }) =>
      ID === response.header?.memberId && clientURLs.some((url) => isConfigured(probe.cluster, url)),
  );
  const urlStatuses = await Promise.all(
    member.clientURLs.map(async (url) => {
      const status = await statusAt(probe, url, member.ID);
      const { cluster, beforeEntries } = probe;
      const match = isReachable(status) ? await matchAdvertised(cluster, url, { beforeEntries }) : "unknown";
      if (match === "same") return { url, status, isUnproven: false };
      // A member without a leader cannot be compared, but neither can it pass for a quorum or accept a test write.
      const isHarmless = match === "unknown" && (isDirect || (knownValue(status)?.leader ?? 0n) === 0n);
      return { url, status: isHarmless ? status : unknown(mismatchTexts[match]), isUnproven: true };
    }),
  );
  const urls = urlStatuses.map(({ url, status }) => ({
    url,
    problem: isReachable(status) ? undefined : failureReason(status),
  }));
  const best =
    urlStatuses.find(({ status }) => status.kind === "known") ?? urlStatuses.find(({ status }) => isReachable(status));
  if (best?.isUnproven === false) return { member, urls, endpoint: best.url, status: best.status };
  const named = (await lists).find(({ list }) => list.kind === "known" && list.value.header?.memberId === member.ID);
  const other = named === undefined ? undefined : await statusAt(probe, named.endpoint, member.ID);
  if (other !== undefined && isReachable(other)) return { member, urls, endpoint: named?.endpoint, status: other };
  return { member, urls, endpoint: best?.url, status: (best ?? urlStatuses[0])?.status ?? unlisted, isUnproven: true };
}

const unlisted = unknown("the member advertises no client URL");

function isReachable(result: Fetched<unknown>): boolean {
  return result.kind === "known" || result.isRefusal === true;
}

function failureReason(result: Fetched<unknown>): string | undefined {
  return result.kind === "unknown" ? result.why : undefined;
}

/**
 * Fetches the status and checks that it comes from the expected member. A different member may respond, for example if all members
 * advertise `localhost`.
 */
async function statusAt(probe: Probe, endpoint: string, memberId: bigint): Promise<Fetched<StatusResponse>> {
  const result = await callEndpoint(probe, endpoint, (options) =>
    probe.cluster.client.raw.maintenance.status({}, options),
  );
  if (result.kind === "unknown" || result.value.header?.memberId === memberId) return result;
  return unknown(mismatchTexts.member);
}

/** Returns the latency of a linearizable or serializable read, in ms. A permission error counts as a successful read. */
export async function timeRead(
  { cluster, timeoutMs, grants }: Probe,
  endpoint: string,
  { serializable = false } = {},
): Promise<number> {
  const startedMs = performance.now();
  const request = { key: keyBytes(grants?.().readable[0]?.start || "health"), serializable };
  try {
    const targetedOptions = { ...cluster.at(endpoint, { timeoutMs, metadata: moveMetadata }), timeoutMs };
    await retryUnlessNoLeader(targetedOptions, (options) => cluster.client.raw.kv.range(request, options));
  } catch (error) {
    if (!isDenied(error)) throw error;
  }
  return performance.now() - startedMs;
}
