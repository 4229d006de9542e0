/**
 * Who is in the cluster, and who answers. Asked are the endpoints of the command line, for the member list, and then the members at the
 * URLs that the list advertises. A member that does not answer costs the time of one call.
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
  /** Each client URL that it advertises, with what is wrong with it; undefined if the member answers there. */
  readonly urls: readonly { readonly url: string; readonly problem: string | undefined }[];
  /** Where the member answers: an advertised URL, or else an endpoint of the command line. */
  readonly endpoint: string | undefined;
  readonly status: Answer<StatusResponse>;
}

export interface Survey {
  readonly members: readonly Surveyed[];
  /** Endpoints of the command line that answer, and which cluster does. The first one has told who the members are. */
  readonly clusters: readonly { readonly endpoint: string; readonly clusterId: bigint }[];
  /** Endpoints of the command line that do not answer and that no member advertises, so that nothing else tells of them. */
  readonly strangers: readonly { readonly endpoint: string; readonly why: string }[];
}

/** The answer to a call, or why there is none. */
export async function answerOf<T>(call: Promise<T>): Promise<Answer<T>> {
  try {
    return known(await call);
  } catch (error) {
    return unknown(whyNot(error));
  }
}

/** The client's own words for why nobody answered, or else the server's refusal. */
function whyNot(error: unknown): string {
  const cause = deadlineCause(error)?.replace(/^\S+: (?=\S)/, "");
  return cause ?? errorText(error);
}

/** A cluster that is looked at, and the time for one question to one member. */
export interface Look {
  readonly cluster: ReachedCluster;
  readonly timeoutMs: number;
}

/** An answer that comes this fast needs no second connection, which servers with TLS would complain about in their logs. */
const promptMs = 250;

/**
 * Repeats a call as the client does, except after "no leader". A paused member says that at once to a read that needs the leader
 * and to a token that is newer than its state. Repeating the call until its deadline would make the member look dead.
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

/** A call at one endpoint. Where no connection can be made, that is found out in about a second, and in words of its own. */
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

/** What an endpoint of the command line says about who the members are. */
interface Listed {
  readonly endpoint: string;
  readonly list: Answer<MemberListResponse>;
}

/** Throws Failure (1) if no endpoint tells who the members are. */
export async function surveyMembers(look: Look): Promise<Survey> {
  const { client, endpoints } = look.cluster;
  const asked = endpoints.map(async (endpoint): Promise<Listed> => {
    // Any member tells the list that it knows, quorum or not.
    const list = await askAt(look, endpoint, (options) =>
      client.raw.cluster.memberList({ linearizable: false }, options),
    );
    return { endpoint, list };
  });
  const { endpoint: first, members } = await firstList(asked);
  // A proxy lists proxies, which have no ids. To judge them as members would find a cluster without a quorum.
  if (members.length > 0 && members.every(({ ID }) => ID === 0n)) {
    const help = 'Name a member as the endpoint, or start litecd grpc-proxy with --advertise-client-url "".';
    throw new Failure(ExitCode.Error, `${first} is a gRPC proxy, which does not tell who the members are\n${help}`);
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

/** The list of the endpoint that answers first: nobody waits for the others. */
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
    throw new Failure(ExitCode.Error, `no endpoint tells who the members are\n${reasons.join("\n")}`);
  }
}

/** m2 before m10; one that has never started has no name, and comes last. */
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

const unlisted = unknown("it advertises no URL");

function isThere(answer: Answer<unknown>): boolean {
  return answer.kind === "known" || answer.isRefusal === true;
}

function whyOf(answer: Answer<unknown>): string | undefined {
  return answer.kind === "unknown" ? answer.why : undefined;
}

/** The status of this very member: where all advertise `localhost`, another one answers. */
async function statusAt(look: Look, endpoint: string, memberId: bigint): Promise<Answer<StatusResponse>> {
  const answer = await askAt(look, endpoint, (options) => look.cluster.client.raw.maintenance.status({}, options));
  if (answer.kind === "unknown" || answer.value.header?.memberId === memberId) return answer;
  return unknown("another member answers there");
}

/**
 * Milliseconds of a read that needs a quorum, or of a serializable one, which does not. Being denied the key is as good an answer as
 * getting it.
 */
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
