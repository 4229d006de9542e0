/** Implements `client.cluster` (membership changes) and syncs the client's endpoints with the member list. */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { isError, toError } from "../../base/error-values.js";
import { mismatchTexts, type StoreMatch } from "../../base/revisions/separate-stores.js";
import type { CallOptions } from "../calls/options.js";
import { clusterMethods, memberListAs, statusAs } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { EtcdError, isEtcdError } from "../errors.js";
import { withJson } from "../json/json-form.js";
import type { ReadOptions } from "../kv/read-write-types.js";
import type { Cluster, MemberInfo } from "./admin-types.js";

export class ClusterCalls implements Cluster {
  private readonly calls: Calls;

  constructor(calls: Calls) {
    this.calls = calls;
  }

  async members(
    options: CallOptions & { readonly consistency?: ReadOptions["consistency"] | undefined } = {},
  ): Promise<MemberInfo[]> {
    const request = { linearizable: options.consistency !== "serializable" };
    const { members } = await this.calls.unary(clusterMethods.memberList, request, options);
    return members.map(toMemberInfo);
  }

  add(peerUrls: readonly string[], options: CallOptions = {}): Promise<MemberInfo> {
    return this.addAs({ peerURLs: [...peerUrls], isLearner: false }, options);
  }

  addLearner(peerUrls: readonly string[], options: CallOptions = {}): Promise<MemberInfo> {
    return this.addAs({ peerURLs: [...peerUrls], isLearner: true }, options);
  }

  async update(id: bigint, peerUrls: readonly string[], options: CallOptions = {}): Promise<MemberInfo[]> {
    const request = { ID: id, peerURLs: [...peerUrls] };
    return (await this.calls.unary(clusterMethods.memberUpdate, request, options)).members.map(toMemberInfo);
  }

  async promote(id: bigint, options: CallOptions = {}): Promise<MemberInfo[]> {
    return (await this.calls.unary(clusterMethods.memberPromote, { ID: id }, options)).members.map(toMemberInfo);
  }

  async remove(id: bigint, options: CallOptions = {}): Promise<MemberInfo[]> {
    return (await this.calls.unary(clusterMethods.memberRemove, { ID: id }, options)).members.map(toMemberInfo);
  }

  private async addAs(request: rpc.MemberAddRequest, options: CallOptions): Promise<MemberInfo> {
    const { member } = await this.calls.unary(clusterMethods.memberAdd, request, options);
    if (member !== undefined) return toMemberInfo(member);
    throw new EtcdError("the MemberAdd response does not contain the added member", {
      code: "Other",
      grpcStatus: Code.INTERNAL,
      outcome: "applied",
    });
  }
}

function toMemberInfo(member: rpc.Member): MemberInfo {
  return withJson({
    id: member.ID,
    name: member.name,
    peerUrls: member.peerURLs,
    clientUrls: member.clientURLs,
    learner: member.isLearner,
  });
}

/** The status of one of the client's endpoints. */
export interface EndpointInfo {
  /** The endpoint, as it appears in the client's list. */
  readonly endpoint: string;
  /** The ID of the endpoint's member, or undefined if the endpoint did not respond. */
  readonly memberId: bigint | undefined;
  /** The server version as `major.minor.patch`, or undefined if the endpoint did not respond. */
  readonly version: string | undefined;
  /** Whether the member is a learner, which does not vote. */
  readonly learner: boolean;
  /** The reason why the endpoint did not respond or cannot be used. */
  readonly failure?: Error;
}

/** Information about the cluster, as returned by `ready()`. */
export interface ClusterInfo {
  /** The cluster ID. */
  readonly clusterId: bigint;
  /** The store revision of the responding member. */
  readonly revision: bigint;
  /** The highest Raft term that the client has seen. */
  readonly raftTerm: bigint;
  /** The member ID of the leader, or undefined if it is unknown. */
  readonly leader: bigint | undefined;
  /** One entry for each of the client's endpoints. */
  readonly endpoints: readonly EndpointInfo[];
}

/** Implements `ready()` and `sync()`: gathers cluster information and keeps the endpoints in sync with the member list. */
export class MemberSync {
  private readonly calls: Calls;
  private timer: NodeJS.Timeout | undefined;
  private running: Promise<void> = Promise.resolve();

  /** Starts a periodic sync if `syncIntervalMs` is set. */
  constructor(calls: Calls) {
    this.calls = calls;
    const { syncIntervalMs } = calls.context.settings;
    if (syncIntervalMs === undefined) return;
    this.timer = setInterval(() => this.syncInBackground(), syncIntervalMs);
    // The timer must not keep the process alive.
    this.timer.unref();
  }

  /** Resolves once a member has responded. Rejects like any other call. */
  async ready(options: CallOptions = {}): Promise<ClusterInfo> {
    const { context } = this.calls;
    const { header } = await this.calls.unary(statusAs.ready, {}, options);
    const results = await context.statusProbe.probeAll();
    const endpoints = results.map(({ endpoint, status, failure }): EndpointInfo => {
      const { name } = endpoint;
      const reason = context.endpoints.wrongClusterError(endpoint) ?? failure;
      const memberId = status?.header?.memberId;
      const info = { endpoint: name, memberId, version: status?.version, learner: status?.isLearner ?? false };
      return withJson(isError(reason) ? { ...info, failure: reason } : info);
    });
    return withJson({
      clusterId: context.endpoints.clusterId ?? header?.clusterId ?? 0n,
      revision: header?.revision ?? 0n,
      raftTerm: context.leader.term,
      leader: context.leader.leader,
      endpoints,
    });
  }

  /**
   * Replaces the endpoints with the client URLs of all started voting members. Rejects without changing anything if every URL is
   * unreachable or belongs to another cluster. Leaves out the URLs that may lead to another store with the same IDs.
   */
  async sync(options: CallOptions = {}): Promise<void> {
    const { endpoints, settings } = this.calls.context;
    const list = await this.calls.unary(memberListAs.sync, { linearizable: true }, options);
    // A member that has not started has no name and no URLs yet.
    const startedVoters = list.members.filter(({ isLearner, name }) => !isLearner && name !== "");
    const isUsable = (url: string): boolean => settings.tls === undefined || !url.startsWith("http:");
    const urls = [...new Set(startedVoters.flatMap(({ clientURLs }) => clientURLs.filter(isUsable)))];
    const current = endpoints.names();
    if (urls.length > 0 && urls.length === current.length && urls.every((url) => current.includes(url))) return;
    const isChosen = (url: string): boolean => current.some((name) => withoutScheme(name) === withoutScheme(url));
    const tried = await Promise.all(urls.map((url) => this.tried(url, isChosen(url))));
    const failures = tried.map(
      ({ match, failure }) => failure ?? (match === "same" ? undefined : new Error(mismatchTexts[match])),
    );
    if (failures.every((failure) => failure !== undefined)) throw unreachableError(urls, failures);
    const usable = urls.filter((_, at) => tried[at]?.match === "same");
    if (!this.calls.context.closing.aborted) endpoints.replace(usable);
  }

  async close(): Promise<void> {
    clearInterval(this.timer);
    await this.running;
  }

  /** Probes a URL, and compares its store with the client's. */
  private async tried(url: string, isChosen: boolean): Promise<{ match: StoreMatch; failure?: Error }> {
    const { endpoints, statusProbe, storeCheck } = this.calls.context;
    const known = endpoints.all().find(({ name }) => name === url);
    const endpoint = known ?? endpoints.probe(url);
    try {
      const { status, failure } = await statusProbe.probe(endpoint);
      const problem = endpoints.wrongClusterError(endpoint);
      if (problem !== undefined || (status === undefined && !endpoint.verified))
        return { match: isChosen ? "same" : "unknown", failure: problem ?? toError(failure) };
      const own = endpoints.pick({ target: "any", leader: undefined, avoid: undefined, policy: "same" });
      const match = isChosen || own === undefined ? "same" : await storeCheck.match(own, endpoint);
      return { match };
    } finally {
      if (known === undefined) endpoint.close();
    }
  }

  private syncInBackground(): void {
    const { settings, closing } = this.calls.context;
    this.running = this.running.then(() =>
      this.sync().catch((cause: unknown) => {
        if (!isEtcdError(cause)) throw cause;
        if (!closing.aborted)
          settings.log({
            level: "warn",
            message: `failed to sync the endpoints with the member list: ${cause.message}`,
            cause,
          });
      }),
    );
  }
}

function withoutScheme(url: string): string {
  return url.replace(/^https?:\/\//i, "");
}

function unreachableError(urls: readonly string[], failures: readonly Error[]): EtcdError {
  const texts = failures.map((failure, index) => `${urls[index]}: ${failure.message}`);
  const what = urls.length === 0 ? "no member advertises a client URL" : "none of the members' client URLs is usable";
  return new EtcdError([what, ...texts].join("; "), {
    code: "ConnectFailed",
    grpcStatus: Code.UNAVAILABLE,
    outcome: "not-applied",
    retryable: true,
    ...(failures.length === 0 ? {} : { cause: new AggregateError(failures, what) }),
  });
}
