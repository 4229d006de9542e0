/**
 * What the client knows of the cluster: which members are behind its endpoints, which cluster they are of, how far away they
 * are, and who leads. It decides where calls go. No call fails because a Status did, or because a leader is unknown.
 */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { publishLeader } from "../diagnostics.js";
import { statusName } from "../errors.js";
import type { Settings } from "../options.js";
import type { Credentials } from "../transport/credentials.js";
import type { Endpoint, Endpoints } from "../transport/endpoints.js";
import { TransportError } from "../transport/transport.js";
import { maintenanceMethods } from "./methods.js";

/** Time for one Status, and for the connection it needs. */
const statusTimeoutMs = 1_000;
/** After the first answer, the others have so much time before the cluster is settled without them. */
const laggardsMs = 500;
/** The weight of the newest measurement in the average round trip. */
const newestShare = 0.3;

/** What a member said of itself. */
export interface StatusAnswer {
  readonly endpoint: Endpoint;
  /** Undefined if it did not answer or refused to tell; `failure` then says why. */
  readonly status: rpc.StatusResponse | undefined;
  readonly failure: unknown;
}

export interface StatusProbeParts {
  readonly settings: Settings;
  readonly endpoints: Endpoints;
  readonly credentials: Credentials;
  readonly leader: LeaderTracker;
  readonly closing: AbortSignal;
  /** Called with the cluster behind an endpoint, which may not be this client's. */
  readonly onCluster: (endpoint: Endpoint, clusterId: bigint) => void;
  readonly onStatus: (endpoint: Endpoint, status: rpc.StatusResponse) => void;
}

/** Asks endpoints for their Status, and settles by the answers which cluster the client is of. */
export class StatusProbe {
  /** Whether the client's cluster is certain. Until then it can turn out to be another than that of the first answer. */
  isSettled = false;
  private readonly parts: StatusProbeParts;
  private settling: Promise<void> | undefined;
  /** Requests under way. */
  private readonly pending = new Set<Promise<unknown>>();
  private readonly learners = new Set<Endpoint>();
  /** Answers that the leader has not been learned from yet. */
  private readonly answers = new Map<Endpoint, rpc.StatusResponse>();

  constructor(parts: StatusProbeParts) {
    this.parts = parts;
  }

  /**
   * Undefined if the client's cluster is settled, or if there is one endpoint only. Else asks all, and resolves when most agree
   * and their leader is among them, when all have answered or failed, or when the slow ones have had their time: the cluster of
   * most is then this client's.
   */
  settled(): Promise<void> | undefined {
    const { endpoints } = this.parts;
    if (this.isSettled || endpoints.size < 2) return undefined;
    this.settling ??= this.settleByMost().finally(() => {
      this.settling = undefined;
    });
    return this.settling;
  }

  /** Takes the client's cluster as settled, since a call was answered. */
  settle(): void {
    this.isSettled = true;
    this.learnLeader();
  }

  /** Whether an endpoint is a learner's. It is avoided, but may be promoted at any time. */
  get hasLearners(): boolean {
    return this.learners.size > 0;
  }

  /** Notes what the member behind the endpoint has shown to be. */
  mark(endpoint: Endpoint, kind: "learner" | "voter"): void {
    endpoint.learner = kind === "learner";
    if (endpoint.learner) this.learners.add(endpoint);
    else this.learners.delete(endpoint);
  }

  /** Whether it is known which cluster is behind the endpoint's connection, or there is nothing to compare it with. */
  isVerified(endpoint: Endpoint): boolean {
    const { endpoints } = this.parts;
    return endpoint.verified || (endpoints.clusterId === undefined && endpoints.size < 2);
  }

  /** Asks the endpoint for its cluster; undefined if that is verified already. */
  verified(endpoint: Endpoint): Promise<StatusAnswer> | undefined {
    return this.isVerified(endpoint) ? undefined : this.ask(endpoint);
  }

  /** Asks every endpoint. */
  askAll(): Promise<StatusAnswer[]> {
    return Promise.all(this.parts.endpoints.all().map((endpoint) => this.ask(endpoint)));
  }

  /** Asks one endpoint. Never rejects. */
  ask(endpoint: Endpoint): Promise<StatusAnswer> {
    const asked = this.answerOf(endpoint);
    this.pending.add(asked);
    void asked.then(() => this.pending.delete(asked));
    return asked;
  }

  /** Resolves when no request is under way. */
  async close(): Promise<void> {
    await Promise.all(this.pending);
  }

  private settleByMost(): Promise<void> {
    const all = this.parts.endpoints.all();
    return new Promise((resolve) => {
      const waiting = new Set(all);
      let timer: NodeJS.Timeout | undefined;
      const done = (): void => {
        clearTimeout(timer);
        this.takePrevailing();
        resolve();
      };
      const leaveLaggards = (): void => {
        for (const endpoint of waiting) endpoint.lateAtMs = this.parts.settings.clock.now();
        done();
      };
      const take = ({ endpoint, status }: StatusAnswer): void => {
        waiting.delete(endpoint);
        const most = (this.parts.endpoints.prevailing()?.count ?? 0) * 2 > all.length;
        if (waiting.size === 0 || (most && this.hasLeaderAnswered())) done();
        else if (status !== undefined) timer ??= setTimeout(leaveLaggards, laggardsMs);
      };
      for (const endpoint of all) void this.ask(endpoint).then(take);
    });
  }

  /** Whether the leader of the highest term is among the members that answered, so that writes can go there. */
  private hasLeaderAnswered(): boolean {
    let newest: rpc.StatusResponse | undefined;
    for (const reply of this.answers.values())
      if (newest === undefined || reply.raftTerm > newest.raftTerm) newest = reply;
    const leader = newest?.leader ?? 0n;
    return leader === 0n || [...this.answers.values()].some(({ header }) => header?.memberId === leader);
  }

  private takePrevailing(): void {
    const { endpoints, onCluster } = this.parts;
    if (this.isSettled) return;
    // A refusal counts as well: a server that does not say which cluster it is of will not say more next time.
    this.isSettled = endpoints.all().some(({ verified }) => verified);
    endpoints.clusterId = endpoints.prevailing()?.clusterId ?? endpoints.clusterId;
    for (const endpoint of endpoints.all()) {
      if (endpoint.clusterId !== undefined) onCluster(endpoint, endpoint.clusterId);
    }
    if (this.isSettled) this.learnLeader();
  }

  private async answerOf(endpoint: Endpoint): Promise<StatusAnswer> {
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
    this.learnDistance(endpoint, settings.clock.now() - sentAtMs);
    endpoint.failure = undefined;
    endpoint.lateAtMs = undefined;
    this.mark(endpoint, reply.isLearner ? "learner" : "voter");
    this.learnCluster(endpoint, reply.header?.clusterId ?? 0n);
    this.answers.set(endpoint, reply);
    this.parts.onStatus(endpoint, reply);
    if (this.isSettled || this.parts.endpoints.size < 2) this.learnLeader();
    return reply;
  }

  /** Learns who leads from the answers of the client's cluster, once that is settled. */
  private learnLeader(): void {
    const { endpoints, leader } = this.parts;
    for (const [endpoint, { header, leader: memberId, raftTerm }] of this.answers) {
      if (endpoints.isForeign(endpoint)) continue;
      leader.observe(endpoint, header);
      leader.learn({ memberId, term: raftTerm }, header?.memberId ?? 0n);
    }
    this.answers.clear();
  }

  private learnCluster(endpoint: Endpoint, clusterId: bigint): void {
    endpoint.verified = true;
    if (clusterId !== 0n) this.parts.onCluster(endpoint, clusterId);
  }

  /** A server that refuses has answered, without saying which cluster it is of. */
  private learnFailure(endpoint: Endpoint, failure: unknown): void {
    if (this.parts.closing.aborted || !(failure instanceof TransportError)) return;
    if (statusName(failure.message) !== undefined) endpoint.verified = true;
    // An earlier failure tells more than that time ran out, and is kept.
    else if (endpoint.failure === undefined || failure.grpcStatus !== Code.DEADLINE_EXCEEDED)
      endpoint.failure = { atMs: this.parts.settings.clock.now(), cause: failure };
  }

  private learnDistance(endpoint: Endpoint, rttMs: number): void {
    endpoint.rttMs = endpoint.rttMs === undefined ? rttMs : endpoint.rttMs * (1 - newestShare) + rttMs * newestShare;
  }
}

interface LeaderHint {
  readonly memberId: bigint;
  readonly term: bigint;
}

/** Called with every change: another leader, or none that is known. */
type LeaderListener = (change: { readonly memberId: bigint | undefined; readonly term: bigint }) => void;

/** Who leads, as far as Status and the headers of answers tell. A header of a higher term makes that unknown again. */
export class LeaderTracker {
  private known: LeaderHint | undefined;
  /** A leader whose connection broke. Other members may name it for an election timeout more. */
  private lost: LeaderHint | undefined;
  private termMax = 0n;
  private asking: Promise<void> | undefined;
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

  /** Learns from an answer's header: it names the member behind the endpoint, its term, and in some servers the leader. */
  observe(endpoint: Endpoint, header: rpc.ResponseHeader | undefined): void {
    if (header === undefined) return;
    const { memberId, raftTerm, leaderId } = header;
    if (memberId !== endpoint.memberId) endpoint.identify(memberId);
    if (raftTerm > this.termMax) this.seeTerm(raftTerm);
    if (leaderId !== undefined && leaderId !== 0n) this.learn({ memberId: leaderId, term: raftTerm }, memberId);
  }

  /** True while a leader was lost and no successor is known. */
  get awaitsSuccessor(): boolean {
    return this.lost !== undefined;
  }

  /** Learns what the member `saidBy` says of the leader; 0n is no leader. Of a lost leader only its own word counts. */
  learn(hint: LeaderHint, saidBy: bigint): void {
    this.seeTerm(hint.term);
    if (hint.memberId === 0n || hint.term < this.termMax) return;
    const { lost } = this;
    const stale = lost?.memberId === hint.memberId && lost.term === hint.term && saidBy !== hint.memberId;
    if (stale) return;
    this.lost = undefined;
    this.set(hint);
  }

  /** For a connection that broke: if the member behind it led, its successor is awaited. */
  lose(memberId: bigint | undefined): void {
    if (this.known === undefined || this.known.memberId !== memberId) return;
    this.lost = this.known;
    this.set(undefined);
  }

  /** Neither knows a leader nor awaits a successor from here on. */
  forget(): void {
    this.lost = undefined;
    this.set(undefined);
  }

  /** Asks once for all calls that wait. `ask` reports through `learn` and does not reject. */
  refresh(ask: () => Promise<void>): Promise<void> {
    this.asking ??= ask().finally(() => {
      this.asking = undefined;
    });
    return this.asking;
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
