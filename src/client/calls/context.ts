/** What all calls of a client share: settings, endpoints, credentials, and what is known of the cluster. */
import type { ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { sleep } from "../../base/abort.js";
import type { Settings } from "../options.js";
import type { ClientState, Links, StatusBoard } from "../status-events.js";
import type { Credentials } from "../transport/credentials.js";
import { type Endpoint, type Endpoints, type Preference, wrongCluster } from "../transport/endpoints.js";
import { type MethodFacts, TransportError } from "../transport/transport.js";
import { authMethods, serializableRange } from "./methods.js";
import type { CallOptions, Target } from "./options.js";
import { StoreCheck } from "./store-check.js";
import { type LeaderTracker, StatusProbe } from "./topology.js";

/** All endpoints are asked for an unknown leader at most this often. */
const leaderSearchPauseMs = 500;
/** While there are calls, distances and learners are looked at again this often. */
const probePauseMs = 5_000;
/** How long a lost leader's successor is waited for: an election takes one to two seconds with etcd's default timers. */
const successorWaitMsMax = 3_000;
const successorPauseMs = 100;

/** An answer from another cluster: it must not reach the caller. */
export class ForeignAnswer extends TransportError {
  constructor(endpoint: Endpoint, expected: bigint | undefined, sent: boolean) {
    const cause = wrongCluster(endpoint, expected);
    super(cause.message, { grpcStatus: Code.UNAVAILABLE, sent, cause });
  }
}

export class ClientContext {
  readonly settings: Settings;
  readonly endpoints: Endpoints;
  readonly credentials: Credentials;
  readonly leader: LeaderTracker;
  readonly board: StatusBoard;
  readonly statusProbe: StatusProbe;
  readonly stores: StoreCheck;
  readonly links: Links;
  private readonly closer = new AbortController();
  private askedMs = Number.NEGATIVE_INFINITY;
  private probedMs = Number.NEGATIVE_INFINITY;
  /** Status requests that no call waits for; `close` does. */
  private background: Promise<unknown> = Promise.resolve();
  /** The metadata of calls that add none of their own, without and with the demand for a leader. */
  private readonly records: {
    token: string | undefined;
    plain: Record<string, string>;
    leader: Record<string, string>;
  };
  /** Endpoints that have been reported as being of another cluster. */
  private readonly reportedForeign = new WeakSet<Endpoint>();
  /** The latest revision that answered a serializable read of this client. */
  private revisionRead = 0n;

  constructor(parts: Pick<ClientContext, "settings" | "endpoints" | "credentials" | "leader" | "board" | "links">) {
    this.settings = parts.settings;
    this.endpoints = parts.endpoints;
    this.credentials = parts.credentials;
    this.leader = parts.leader;
    this.board = parts.board;
    this.links = parts.links;
    this.records = { token: undefined, ...recordsFor(undefined) };
    const onCluster = (endpoint: Endpoint, clusterId: bigint): void => {
      endpoint.clusterId = clusterId;
      // Until the client's cluster is settled, no endpoint is of another one.
      if (this.statusProbe.isSettled) this.checkCluster(endpoint);
    };
    this.stores = new StoreCheck({ ...parts, closing: this.closing });
    const onStatus = this.stores.observeStatus.bind(this.stores);
    this.statusProbe = new StatusProbe({ ...parts, closing: this.closing, onCluster, onStatus });
  }

  /** Aborts when the client closes. */
  get closing(): AbortSignal {
    return this.closer.signal;
  }

  get state(): ClientState {
    return this.closing.aborted ? "closed" : this.links.state;
  }

  async close(): Promise<void> {
    this.closer.abort();
    this.endpoints.close();
    await this.background;
    await this.statusProbe.close();
    await this.stores.close();
    this.board.close();
  }

  /** The token for a call. Authenticate, which fetches tokens, needs none. */
  token(path: string): string | undefined | Promise<string | undefined> {
    return path === authMethods.authenticate.path ? undefined : this.credentials.token();
  }

  /**
   * What travels with a call. Equal metadata is the same object, so a transport may cache what it makes of it. Calls
   * that need a leader demand one by default: a member without one would hold a linearizable read for seven seconds.
   */
  metadata(facts: MethodFacts, token: string | undefined, options: CallOptions): Readonly<Record<string, string>> {
    const { records } = this;
    if (records.token !== token) Object.assign(records, { token, ...recordsFor(token) });
    const requireLeader = options.requireLeader ?? (this.settings.requireLeader && facts.leader !== "irrelevant");
    const record = requireLeader ? records.leader : records.plain;
    return options.metadata === undefined ? record : { ...record, ...options.metadata };
  }

  /** Resolves when enough is known to send the call anywhere; undefined if it is. Never rejects. */
  preparations(target: Target, { path, kind }: MethodFacts): Promise<void> | undefined {
    const unlisted = this.endpoints.lookedUp();
    if (unlisted !== undefined) return unlisted;
    if (typeof target === "object" && "endpoint" in target) return undefined;
    const { routing } = this.settings;
    // Status may need a token, and so cannot come before the login.
    if (path === authMethods.authenticate.path) return undefined;
    if (target !== "any") return this.statusProbe.settled();
    if (routing === "pinned") return undefined;
    return kind === "write" || routing !== "spread" ? this.statusProbe.settled() : undefined;
  }

  /** The leader's member id if the call should go there and the leader is known. */
  leaderFor(target: Target, facts: MethodFacts): bigint | undefined {
    return this.wantsLeader(target, facts) ? this.leader.leader : undefined;
  }

  /** Resolves when it is known who leads, for a call that should wait for that; undefined if it should not. */
  leaderSearch(target: Target, facts: MethodFacts): Promise<void> | undefined {
    if (!this.wantsLeader(target, facts)) return undefined;
    if (this.leader.awaitsSuccessor) return this.leader.refresh(() => this.awaitSuccessor());
    const endpoint = this.leader.leader === undefined ? undefined : this.endpoints.ofMember(this.leader.leader);
    if (endpoint !== undefined && endpoint.failure === undefined) return undefined;
    if (target === "leader") return this.leader.refresh(() => this.askAll());
    if (endpoint !== undefined || !this.leaderIsElsewhere()) this.askInBackground(leaderSearchPauseMs);
    return undefined;
  }

  /** How to choose among endpoints that would all do. */
  policyFor(facts: MethodFacts): Preference["policy"] {
    const nearest = this.settings.routing === "nearest" && facts.kind === "read";
    if (nearest || this.statusProbe.hasLearners) this.probeNowAndThen();
    if (nearest) return "nearest";
    // Serializable reads stay with one member while it works, so that they do not go back in time.
    return facts === serializableRange && this.settings.routing !== "spread" ? "same" : "turn";
  }

  /** Learns from an answer. Throws a ForeignAnswer if it comes from another cluster. */
  accept(endpoint: Endpoint, header: ResponseHeader | undefined, { kind }: MethodFacts): void {
    endpoint.answers++;
    if (endpoint.failure !== undefined) endpoint.failure = undefined;
    if (header === undefined) return;
    if (header.clusterId !== endpoint.clusterId || !endpoint.verified) {
      if (header.clusterId !== 0n) this.learnCluster(endpoint, header.clusterId, kind);
      if (this.endpoints.isForeign(endpoint)) {
        throw new ForeignAnswer(endpoint, this.endpoints.clusterId, kind !== "read");
      }
      endpoint.verified = true;
    }
    this.leader.observe(endpoint, header);
  }

  /** Learns from an answer that the caller gets whichever cluster it comes from, since it named the endpoint. */
  acceptUnchecked(endpoint: Endpoint, header: ResponseHeader | undefined): void {
    endpoint.answers++;
    endpoint.failure = undefined;
    const { clusterId } = this.endpoints;
    const ours = header !== undefined && (clusterId === undefined || clusterId === header.clusterId);
    if (ours) this.leader.observe(endpoint, header);
  }

  publishUnhealthy(endpoint: Endpoint, cause: Error, attempt: number): void {
    this.board.publish({ type: "unhealthy", endpoint: endpoint.name, cause, attempt });
  }

  /**
   * Throws for the answer to a serializable read that is older than an earlier one, if another endpoint may do better: the
   * reads of a client do not go back in time.
   */
  checkReadOrder(endpoint: Endpoint, header: ResponseHeader | undefined): void {
    if (header === undefined || this.settings.routing === "spread") return;
    if (header.revision >= this.revisionRead) {
      this.revisionRead = header.revision;
      return;
    }
    const others = this.endpoints.all().some((other) => other !== endpoint && other.failure === undefined);
    if (!others) {
      // Nobody has what was read before: reads go on from here, as after the restore of an older backup.
      this.revisionRead = header.revision;
      return;
    }
    throw new TransportError("the member is behind what was read before", { grpcStatus: Code.UNAVAILABLE, sent: true });
  }

  /** After a failed call: other endpoints are preferred for a while. */
  markFailed(endpoint: Endpoint, cause: Error): void {
    endpoint.failure = { atMs: this.settings.clock.now(), cause };
    endpoint.verified = false;
    this.leader.lose(endpoint.memberId);
  }

  /** Asks every endpoint for its Status, which tells who leads and which member is behind the endpoint. */
  async askAll(): Promise<void> {
    await this.statusProbe.askAll();
  }

  private wantsLeader(target: Target, { leader }: MethodFacts): boolean {
    if (this.endpoints.size < 2) return false;
    const { routing } = this.settings;
    const leads = routing === "leader-writes" || routing === "nearest";
    return target === "leader" || (target === "any" && leader === "serves" && leads);
  }

  /** True if asking again cannot find the leader: all endpoints are shared, or all members are known and none leads. */
  private leaderIsElsewhere(): boolean {
    const all = this.endpoints.all();
    if (all.every(({ shared }) => shared)) return true;
    return this.leader.leader !== undefined && all.every(({ shared, memberId }) => shared || memberId !== undefined);
  }

  private probeNowAndThen(): void {
    const nowMs = this.settings.clock.now();
    if (nowMs - this.probedMs < probePauseMs) return;
    this.probedMs = nowMs;
    this.askInBackground(0);
  }

  private askInBackground(pauseMs: number): void {
    const nowMs = this.settings.clock.now();
    if (nowMs - this.askedMs < pauseMs) return;
    this.askedMs = nowMs;
    this.background = this.leader.refresh(() => this.askAll());
  }

  /** Ends when a new leader is known. If that takes too long, the lost one is forgotten, and any member has to do. */
  private async awaitSuccessor(): Promise<void> {
    const { clock } = this.settings;
    const untilMs = clock.now() + successorWaitMsMax;
    while (this.leader.awaitsSuccessor && clock.now() < untilMs && !this.closing.aborted) {
      await this.askAll();
      if (this.leader.awaitsSuccessor) await sleep(successorPauseMs, this.closing);
    }
    if (this.leader.awaitsSuccessor) this.leader.forget();
  }

  /**
   * Learns which cluster answered a call. The first answer settles the client's own, unless it is that of a spread read,
   * which may have gone to any endpoint.
   */
  private learnCluster(endpoint: Endpoint, clusterId: bigint, kind: MethodFacts["kind"]): void {
    endpoint.clusterId = clusterId;
    this.endpoints.clusterId ??= clusterId;
    const byChance = kind === "read" && this.settings.routing === "spread" && this.endpoints.size > 1;
    if (!this.statusProbe.isSettled && !byChance && !this.endpoints.isForeign(endpoint)) this.statusProbe.settle();
    this.checkCluster(endpoint);
  }

  /** Reports an endpoint once when it turns out to be of another cluster. */
  private checkCluster(endpoint: Endpoint): void {
    const cause = this.endpoints.reasonAgainst(endpoint);
    if (cause === undefined) {
      this.reportedForeign.delete(endpoint);
      return;
    }
    if (this.reportedForeign.has(endpoint)) return;
    this.reportedForeign.add(endpoint);
    endpoint.forgetMembers();
    this.settings.log({ level: "warn", message: cause.message, endpoint: endpoint.name });
    this.publishUnhealthy(endpoint, cause, 1);
  }
}

/** The API level that this client speaks: servers count clients by it in their metrics. */
const clientApiVersion = "3.7";

function recordsFor(token: string | undefined): { plain: Record<string, string>; leader: Record<string, string> } {
  const plain = { "client-api-version": clientApiVersion, ...(token === undefined ? {} : { token }) };
  return { plain, leader: { ...plain, hasleader: "true" } };
}
