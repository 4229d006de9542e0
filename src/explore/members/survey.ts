/**
 * Finds the members of a cluster and checks which of them respond. Fetches the member list from the configured endpoints, then queries each
 * member at its advertised URLs. An unresponsive member costs one call timeout.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { Member, MemberListResponse, StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import type { CallOptions } from "../../client/index.js";
import { isEtcdError } from "../../client/index.js";
import { deadlineCause, deadlineText, errorText } from "../error-text.js";
import { ExitCode, Failure } from "../failure.js";
import { type Answer, known, unknown } from "../health/facts.js";
import type { ReachedCluster } from "../reached-cluster.js";
import { connectTrouble, troubleAt } from "./endpoint-trouble.js";

export interface Surveyed {
  readonly member: Member;
  /** The advertised client URLs. `problem` is undefined if the member responds at that URL. */
  readonly urls: readonly { readonly url: string; readonly problem: string | undefined }[];
  /** An endpoint at which the member responds: an advertised URL, or else a configured endpoint. */
  readonly endpoint: string | undefined;
  readonly status: Answer<StatusResponse>;
}

export interface Survey {
  readonly members: readonly Surveyed[];
  /** The configured endpoints that respond, with their cluster IDs. The first one supplied the member list. */
  readonly clusters: readonly { readonly endpoint: string; readonly clusterId: bigint }[];
  /** The configured endpoints that do not respond and that no member advertises, so nothing else reports them. */
  readonly strangers: readonly { readonly endpoint: string; readonly why: string }[];
}

/** Returns the result of a call, or the reason why it failed. */
export async function answerOf<T>(call: Promise<T>): Promise<Answer<T>> {
  try {
    return known(await call);
  } catch (error) {
    return unknown(whyNot(error));
  }
}

/** Returns the cause of a timeout as the client reports it, or else the server's error text. */
function whyNot(error: unknown): string {
  const cause = deadlineCause(error)?.replace(/^\S+: (?=\S)/, "");
  return cause ?? errorText(error);
}

/** The cluster being probed, and the timeout of one request to one member. */
export interface Look {
  readonly cluster: ReachedCluster;
  readonly timeoutMs: number;
}

/** A response within this time makes the diagnostic connection unnecessary. TLS servers would log a warning about that connection. */
const promptMs = 250;

/**
 * Retries a call as the client does, except after "no leader". A paused member returns that error immediately for a linearizable read and
 * for a token that is newer than its state. Retrying until the deadline would make the member look dead.
 */
async function unlessPaused<T>(
  options: CallOptions & { readonly timeoutMs: number },
  ask: (options: CallOptions) => Promise<T>,
): Promise<T> {
  const startedMs = performance.now();
  try {
    return await ask({ ...options, retry: "none" });
  } catch (error) {
    const timeoutMs = Math.floor(options.timeoutMs - (performance.now() - startedMs));
    const mayPass = isEtcdError(error) && error.retryable && error.code !== "NoLeader";
    if (!mayPass || timeoutMs <= 0 || errorText(error) === deadlineText) throw error;
    return ask({ ...options, timeoutMs });
  }
}

/** Calls one endpoint. A connection failure is detected in about a second and gets a specific error message. */
async function askAt<T>(
  { cluster, timeoutMs }: Look,
  endpoint: string,
  ask: (options: CallOptions) => Promise<T>,
): Promise<Answer<T>> {
  const { url } = cluster.web(endpoint);
  const abort = new AbortController();
  let failure: unknown;
  const options = { ...cluster.at(endpoint, { timeoutMs }), timeoutMs, signal: abort.signal };
  const call = unlessPaused(options, ask).then(known, (error: unknown) => {
    failure = error;
    return undefined;
  });
  const isPrompt = await Promise.race([call.then(() => true), delay(promptMs, false, { ref: false })]);
  const trouble = isPrompt ? undefined : await connectTrouble(url);
  if (trouble !== undefined) abort.abort();
  const reason = isPrompt || trouble !== undefined ? trouble : troubleAt(url);
  const answer = await call;
  if (answer !== undefined) return answer;
  if (trouble !== undefined) return unknown(trouble);
  if (errorText(failure) === deadlineText) return unknown((await reason) ?? whyNot(failure));
  return { ...unknown(whyNot(failure)), isRefusal: true };
}

/** The member list from one configured endpoint. */
interface Listed {
  readonly endpoint: string;
  readonly list: Answer<MemberListResponse>;
}

/** Throws Failure (1) if no endpoint returns the member list. */
export async function surveyMembers(look: Look): Promise<Survey> {
  const { client, endpoints } = look.cluster;
  const asked = endpoints.map(async (endpoint): Promise<Listed> => {
    // Any member returns its local member list, even without a quorum.
    const list = await askAt(look, endpoint, (options) =>
      client.raw.cluster.memberList({ linearizable: false }, options),
    );
    return { endpoint, list };
  });
  const { endpoint: first, members } = await firstList(asked);
  // A proxy lists proxies, which have no IDs. Treating them as members would wrongly report a lost quorum.
  if (members.length > 0 && members.every(({ ID }) => ID === 0n)) {
    const help = 'Use a member as the endpoint, or start litecd grpc-proxy with --advertise-client-url "".';
    throw new Failure(ExitCode.Error, `${first} is a gRPC proxy and does not list the cluster's members\n${help}`);
  }
  const all = Promise.all(asked);
  const surveyed = await Promise.all(members.toSorted(byName).map((member) => surveyMember(look, member, all)));
  const clusters = (await all).flatMap(({ endpoint, list }) => {
    return list.kind === "known" ? [{ endpoint, clusterId: list.value.header?.clusterId ?? 0n }] : [];
  });
  const isFirst = ({ endpoint }: { readonly endpoint: string }): number => (endpoint === first ? 0 : 1);
  const addressOf = (endpoint: string): string => look.cluster.web(endpoint).url;
  const advertised = new Set(members.flatMap(({ clientURLs }) => clientURLs.map(addressOf)));
  const strangers = (await all).flatMap(({ endpoint, list }) => {
    return list.kind === "known" || advertised.has(addressOf(endpoint)) ? [] : [{ endpoint, why: list.why }];
  });
  return { strangers, members: surveyed, clusters: clusters.toSorted((left, right) => isFirst(left) - isFirst(right)) };
}

/** Returns the member list of the first endpoint to respond, without waiting for the others. */
async function firstList(
  asked: readonly Promise<Listed>[],
): Promise<Pick<MemberListResponse, "members"> & Pick<Listed, "endpoint">> {
  const good = asked.map(async (one) => {
    const { endpoint, list } = await one;
    if (list.kind === "unknown") throw new Error(list.why);
    return { endpoint, members: list.value.members };
  });
  try {
    return await Promise.any(good);
  } catch {
    const reasons = (await Promise.all(asked)).map(({ endpoint, list }) => {
      return `${endpoint}: ${list.kind === "unknown" ? list.why : ""}`;
    });
    throw new Failure(ExitCode.Error, `failed to get the member list from any endpoint\n${reasons.join("\n")}`);
  }
}

/** Natural order, so m2 sorts before m10. Members that have never started have no name and sort last. */
function byName(left: Member, right: Member): number {
  if (left.name === "" || right.name === "") return right.name.length - left.name.length;
  return left.name.localeCompare(right.name, "en", { numeric: true });
}

async function surveyMember(look: Look, member: Member, asked: Promise<readonly Listed[]>): Promise<Surveyed> {
  const answers = await Promise.all(member.clientURLs.map((url) => statusAt(look, url, member.ID)));
  const places = member.clientURLs.map((url, at) => ({ url, status: answers[at] ?? unlisted }));
  const urls = places.map(({ url, status }) => ({ url, problem: isThere(status) ? undefined : whyOf(status) }));
  const best = places.find(({ status }) => status.kind === "known") ?? places.find(({ status }) => isThere(status));
  if (best !== undefined) return { member, urls, endpoint: best.url, status: best.status };
  const named = (await asked).find(({ list }) => list.kind === "known" && list.value.header?.memberId === member.ID);
  const other = named === undefined ? undefined : await statusAt(look, named.endpoint, member.ID);
  if (other !== undefined && isThere(other)) return { member, urls, endpoint: named?.endpoint, status: other };
  return { member, urls, endpoint: undefined, status: answers[0] ?? unlisted };
}

const unlisted = unknown("the member advertises no client URL");

function isThere(answer: Answer<unknown>): boolean {
  return answer.kind === "known" || answer.isRefusal === true;
}

function whyOf(answer: Answer<unknown>): string | undefined {
  return answer.kind === "unknown" ? answer.why : undefined;
}

/** Fetches the status and verifies the member ID. If all members advertise `localhost`, a different member may respond. */
async function statusAt(look: Look, endpoint: string, memberId: bigint): Promise<Answer<StatusResponse>> {
  const answer = await askAt(look, endpoint, (options) => look.cluster.client.raw.maintenance.status({}, options));
  if (answer.kind === "unknown" || answer.value.header?.memberId === memberId) return answer;
  return unknown("a different member responds at this address");
}

/** Returns the latency of a linearizable or serializable read, in ms. A permission error counts as a successful read. */
export async function timeRead(
  { cluster, timeoutMs }: Look,
  endpoint: string,
  { serializable = false } = {},
): Promise<number> {
  const startedMs = performance.now();
  const request = { key: Buffer.from("health"), serializable };
  try {
    const aimed = { ...cluster.at(endpoint, { timeoutMs }), timeoutMs };
    await unlessPaused(aimed, (options) => cluster.client.raw.kv.range(request, options));
  } catch (error) {
    if (!isEtcdError(error, "PermissionDenied")) throw error;
  }
  return performance.now() - startedMs;
}
