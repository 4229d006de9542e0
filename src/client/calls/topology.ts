/**
 * Tracks the cluster topology for routing: each endpoint's member, cluster ID and latency, and the current leader. A failed Status request
 * or an unknown leader never fails a call by itself.
 */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { publishLeader } from "../diagnostics.js";
import { statusName } from "../errors.js";
import type { Settings } from "../options.js";
import type { Credentials } from "../transport/auth-tokens.js";
import type { Endpoint, Endpoints } from "../transport/endpoint-balancer.js";
import { TransportError } from "../transport/transport.js";
import { maintenanceMethods } from "./rpc-table.js";

/** Timeout of a Status request. Connecting to the endpoint has a separate timeout of the same length. */
const statusTimeoutMs = 1_000;
/**
 * Maximum wait for the remaining endpoints after the first Status response. After this time, the client adopts the cluster that most
 * responses report. Misconfigured endpoints can belong to different clusters.
 */
const slowEndpointWaitMs = 500;
/** Weight of the latest sample in the moving average of the round-trip time. */
const rttSampleWeight = 0.3;

/** The result of a Status request to one endpoint. */
export interface StatusResult {
  readonly endpoint: Endpoint;
  /** Undefined if the request failed. `failure` then holds the error. */
  readonly status: rpc.StatusResponse | undefined;
  readonly failure: unknown;
}

export interface StatusProbeParts {
  readonly settings: Settings;
  readonly endpoints: Endpoints;
  readonly credentials: Credentials;
  readonly leader: LeaderTracker;
  readonly closing: AbortSignal;
  /** Called with an endpoint's cluster ID, which may differ from the client's. */
  readonly onCluster: (endpoint: Endpoint, clusterId: bigint) => void;
  readonly onStatus: (endpoint: Endpoint, status: rpc.StatusResponse) => void;
}

/** Requests Status from the endpoints and uses the responses to determine the client's cluster. */
export class StatusProbe {
  /** Whether the choice of the client's cluster is final. Until then, the cluster ID from the first response is provisional. */
  isSettled = false;
  private readonly parts: StatusProbeParts;
  private settling: Promise<void> | undefined;
  /** Requests in flight. */
  private readonly pending = new Set<Promise<unknown>>();
  private readonly learners = new Set<Endpoint>();
  /** Responses not yet passed to the leader tracker. */
  private readonly responses = new Map<Endpoint, rpc.StatusResponse>();

  constructor(parts: StatusProbeParts) {
    this.parts = parts;
  }

  /**
   * Probes all endpoints and adopts the cluster that most of them report. Resolves as soon as one of these happens:
   *
   * - A majority agrees on the cluster, and the leader has responded.
   * - All endpoints have responded or failed.
   * - `slowEndpointWaitMs` has passed since the first response.
   *
   * Returns undefined if the choice is already final or there is only one endpoint.
   */
  settled(): Promise<void> | undefined {
    const { endpoints } = this.parts;
    if (this.isSettled || endpoints.size < 2) return undefined;
    this.settling ??= this.settleByMajority().finally(() => {
      this.settling = undefined;
    });
    return this.settling;
  }

  /** Makes the choice of the client's cluster final. Runs once an application request has received a response. */
  settle(): void {
    this.isSettled = true;
    this.learnLeader();
  }

  /** Whether any endpoint is a learner. Routing avoids learners, but a learner can be promoted at any time. */
  get hasLearners(): boolean {
    return this.learners.size > 0;
  }

  /** Records whether the endpoint's member is a learner. */
  mark(endpoint: Endpoint, kind: "learner" | "voter"): void {
    endpoint.learner = kind === "learner";
    if (endpoint.learner) this.learners.add(endpoint);
    else this.learners.delete(endpoint);
  }

  /**
   * Whether a write can be sent to the endpoint without first checking its cluster ID. True if the endpoint's connection has already been
   * checked. Also true if it is the only endpoint and the client has no cluster ID yet.
   */
  isVerified(endpoint: Endpoint): boolean {
    const { endpoints } = this.parts;
    return endpoint.verified || (endpoints.clusterId === undefined && endpoints.size < 2);
  }

  /** Requests Status from the endpoint to check its cluster ID. Returns undefined if no check is needed. */
  verified(endpoint: Endpoint): Promise<StatusResult> | undefined {
    return this.isVerified(endpoint) ? undefined : this.probe(endpoint);
  }

  probeAll(): Promise<StatusResult[]> {
    return Promise.all(this.parts.endpoints.all().map((endpoint) => this.probe(endpoint)));
  }

  /** Requests Status from one endpoint. Never rejects. */
  probe(endpoint: Endpoint): Promise<StatusResult> {
    const result = this.tryStatus(endpoint);
    this.pending.add(result);
    void result.then(() => this.pending.delete(result));
    return result;
  }

  /** Resolves when no request is in flight. */
  async close(): Promise<void> {
    await Promise.all(this.pending);
  }

  private settleByMajority(): Promise<void> {
    const allEndpoints = this.parts.endpoints.all();
    return new Promise((resolve) => {
      const waiting = new Set(allEndpoints);
      let timer: NodeJS.Timeout | undefined;
      const done = (): void => {
        clearTimeout(timer);
        this.adoptMajorityCluster();
        resolve();
      };
      const skipSlowEndpoints = (): void => {
        for (const endpoint of waiting) endpoint.lateAtMs = this.parts.settings.clock.now();
        done();
      };
      const onResult = ({ endpoint, status }: StatusResult): void => {
        waiting.delete(endpoint);
        const hasMajority = (this.parts.endpoints.majorityCluster()?.count ?? 0) * 2 > allEndpoints.length;
        if (waiting.size === 0 || (hasMajority && this.hasLeaderResponded())) done();
        else if (status !== undefined) timer ??= setTimeout(skipSlowEndpoints, slowEndpointWaitMs);
      };
      for (const endpoint of allEndpoints) void this.probe(endpoint).then(onResult);
    });
  }

  /**
   * Whether the leader has responded. The response with the highest term determines who the leader is. Also true if no
   * leader is reported.
   */
  private hasLeaderResponded(): boolean {
    let newest: rpc.StatusResponse | undefined;
    for (const reply of this.responses.values())
      if (newest === undefined || reply.raftTerm > newest.raftTerm) newest = reply;
    const leader = newest?.leader ?? 0n;
    return leader === 0n || [...this.responses.values()].some(({ header }) => header?.memberId === leader);
  }

  private adoptMajorityCluster(): void {
    const { endpoints, onCluster } = this.parts;
    if (this.isSettled) return;
    // The choice is final if any endpoint responded. An error response counts too, because another probe would get the same error.
    this.isSettled = endpoints.all().some(({ verified }) => verified);
    endpoints.clusterId = endpoints.majorityCluster()?.clusterId ?? endpoints.clusterId;
    for (const endpoint of endpoints.all()) {
      if (endpoint.clusterId !== undefined) onCluster(endpoint, endpoint.clusterId);
    }
    if (this.isSettled) this.learnLeader();
  }

  private async tryStatus(endpoint: Endpoint): Promise<StatusResult> {
    try {
      return { endpoint, status: await this.status(endpoint), failure: undefined };
    } catch (failure) {
      this.learnFailure(endpoint, failure);
      return { endpoint, status: undefined, failure };
    }
  }

  private async status(endpoint: Endpoint): Promise<rpc.StatusResponse> {
    const { settings, credentials, closing } = this.parts;
    const connection = endpoint.connection("calls");
    if (!connection.isReady()) await connection.ready({ timeoutMs: statusTimeoutMs, signal: closing });
    const token = credentials.current;
    const metadata: Record<string, string> = token === undefined ? {} : { token };
    const sentAtMs = settings.clock.now();
    const wire = { metadata, deadlineMs: statusTimeoutMs, signal: closing };
    const reply = await connection.unary(maintenanceMethods.status, {}, wire);
    this.recordRtt(endpoint, settings.clock.now() - sentAtMs);
    endpoint.failure = undefined;
    endpoint.lateAtMs = undefined;
    this.mark(endpoint, reply.isLearner ? "learner" : "voter");
    this.learnCluster(endpoint, reply.header?.clusterId ?? 0n);
    this.responses.set(endpoint, reply);
    this.parts.onStatus(endpoint, reply);
    if (this.isSettled || this.parts.endpoints.size < 2) this.learnLeader();
    return reply;
  }

  /** Updates the leader from the Status responses, ignoring those from other clusters. Called once the choice of cluster is final. */
  private learnLeader(): void {
    const { endpoints, leader } = this.parts;
    for (const [endpoint, { header, leader: memberId, raftTerm }] of this.responses) {
      if (endpoints.isForeign(endpoint)) continue;
      leader.observe(endpoint, header);
      leader.learn({ memberId, term: raftTerm }, header?.memberId ?? 0n);
    }
    this.responses.clear();
  }

  private learnCluster(endpoint: Endpoint, clusterId: bigint): void {
    endpoint.verified = true;
    if (clusterId !== 0n) this.parts.onCluster(endpoint, clusterId);
  }

  /** Records a failed Status request. An error returned by a server counts as a response without a cluster ID. */
  private learnFailure(endpoint: Endpoint, failure: unknown): void {
    if (this.parts.closing.aborted || !(failure instanceof TransportError)) return;
    if (statusName(failure.message) !== undefined) {
      endpoint.verified = true;
      if (endpoint.failure?.isSilence) endpoint.failure = undefined;
    } else if (endpoint.failure === undefined || failure.grpcStatus !== Code.DEADLINE_EXCEEDED) {
      // An earlier failure is more informative than a timeout.
      endpoint.failure = { atMs: this.parts.settings.clock.now(), cause: failure };
    }
  }

  private recordRtt(endpoint: Endpoint, rttMs: number): void {
    endpoint.rttMs =
      endpoint.rttMs === undefined ? rttMs : endpoint.rttMs * (1 - rttSampleWeight) + rttMs * rttSampleWeight;
  }
}

interface LeaderHint {
  readonly memberId: bigint;
  readonly term: bigint;
}

/** Called when the leader changes or becomes unknown. */
type LeaderListener = (change: { readonly memberId: bigint | undefined; readonly term: bigint }) => void;

/** Tracks the leader from Status responses and response headers. A header with a higher term invalidates the known leader. */
export class LeaderTracker {
  private known: LeaderHint | undefined;
  /**
   * The previous leader, if the client's connection to it broke. Other members may keep reporting it as the leader for one more election
   * timeout.
   */
  private lost: LeaderHint | undefined;
  private termMax = 0n;
  private refreshing: Promise<void> | undefined;
  private readonly listener: LeaderListener | undefined;

  constructor(listener?: LeaderListener) {
    this.listener = listener;
  }

  get leader(): bigint | undefined {
    return this.known?.memberId;
  }

  /** The highest term seen. */
  get term(): bigint {
    return this.termMax;
  }

  /** Records a response header: the endpoint's member ID, its term and, on some servers, the leader. */
  observe(endpoint: Endpoint, header: rpc.ResponseHeader | undefined): void {
    if (header === undefined) return;
    const { memberId, raftTerm, leaderId } = header;
    if (memberId !== endpoint.memberId) endpoint.identify(memberId);
    if (raftTerm > this.termMax) this.seeTerm(raftTerm);
    if (leaderId !== undefined && leaderId !== 0n) this.learn({ memberId: leaderId, term: raftTerm }, memberId);
  }

  /** True from the loss of a leader until a new leader is known. */
  get awaitsSuccessor(): boolean {
    return this.lost !== undefined;
  }

  /**
   * Records the leader according to member `reportedBy`. A `hint.memberId` of 0n means no leader. After the client loses its connection to
   * a leader, other members may still report that leader. Within the same term, such reports are ignored unless they come from the leader
   * itself.
   */
  learn(hint: LeaderHint, reportedBy: bigint): void {
    this.seeTerm(hint.term);
    if (hint.memberId === 0n || hint.term < this.termMax) return;
    const { lost } = this;
    const stale = lost?.memberId === hint.memberId && lost.term === hint.term && reportedBy !== hint.memberId;
    if (stale) return;
    this.lost = undefined;
    this.set(hint);
  }

  /** Records a broken connection to a member. If that member was the leader, starts waiting for a new one. */
  lose(memberId: bigint | undefined): void {
    if (this.known === undefined || this.known.memberId !== memberId) return;
    this.lost = this.known;
    this.set(undefined);
  }

  /** Clears the known leader and stops waiting for a new one. */
  forget(): void {
    this.lost = undefined;
    this.set(undefined);
  }

  /** Starts over for another cluster, whose terms may be lower. */
  reset(): void {
    this.forget();
    this.termMax = 0n;
  }

  /** Runs one leader lookup that all waiting calls share. `probe` must pass its result to `learn` and must not reject. */
  refresh(probe: () => Promise<void>): Promise<void> {
    this.refreshing ??= probe().finally(() => {
      this.refreshing = undefined;
    });
    return this.refreshing;
  }

  private seeTerm(term: bigint): void {
    if (term <= this.termMax) return;
    this.termMax = term;
    if (this.known !== undefined && this.known.term < term) this.set(undefined);
  }

  private set(hint: LeaderHint | undefined): void {
    const changed = this.known?.memberId !== hint?.memberId;
    this.known = hint;
    if (!changed) return;
    const change = { memberId: hint?.memberId, term: this.termMax };
    publishLeader(change);
    this.listener?.(change);
  }
}
