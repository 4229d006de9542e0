/**
 * Client-side load balancing and failover. Maintains the client's endpoint list, tracks the health and cluster id of each endpoint, picks
 * the endpoint for each call, and drains endpoints that were removed from the list.
 */
import { Code } from "../../../proto/status.js";
import { toError } from "../../base/error-values.js";
import type { Target } from "../calls/options.js";
import { EtcdError } from "../errors.js";
import { endpointList, type Settings } from "../options.js";
import { discover, parseSrvEndpoint, withoutSecrets } from "./endpoint-urls.js";
import type { Connection, ConnectionEvent, Transport } from "./transport.js";

/** How long an endpoint is deprioritized after a failure. */
const coolDownMs = 5_000;
/** Minimum interval between background SRV lookups. */
const lookupIntervalMs = 5_000;

/** The criteria for `pick`. */
export interface Preference {
  readonly target: Target;
  /** The leader's member id. Set only if the leader is known and the call should be sent to the leader. */
  readonly leader: bigint | undefined;
  /** Endpoints that have already failed for this call. They are tried last. */
  readonly avoid: ReadonlySet<Endpoint> | undefined;
  /**
   * How to choose among equally healthy endpoints. "nearest" picks the endpoint with the lowest round-trip time. "same" keeps picking the
   * same endpoint while it is healthy. "round-robin" rotates through the endpoints.
   */
  readonly policy: "nearest" | "same" | "round-robin";
}

/** Receives connection events and changes to the endpoint list. */
export interface EndpointsListener {
  onConnection(endpoint: Endpoint, event: ConnectionEvent): void;
  onList(names: readonly string[]): void;
}

/** Owns the endpoints and closes their connections. */
export class Endpoints {
  /** The client's cluster id, once known. Endpoints of other clusters are never picked. */
  clusterId: bigint | undefined;
  /** True once any endpoint has connected. */
  wasConnected = false;
  private readonly settings: Settings;
  private readonly transport: Transport;
  private readonly listener: EndpointsListener;
  /** The endpoints as configured. An entry may be a domain whose SRV records list the endpoints. */
  private configured: readonly string[] = [];
  private list: Endpoint[] = [];
  /** Endpoints that are not in the list, but that a call has named in its `target` option. */
  private readonly unlistedEndpoints = new Map<string, Endpoint>();
  /** Endpoints that were removed from the list but still have calls in flight. */
  private readonly retiring = new Set<Endpoint>();
  private roundRobinIndex = Math.floor(Math.random() * 1_000);
  /** The endpoint last picked with the "same" policy. */
  private sticky: Endpoint | undefined;
  private lookup: { readonly atMs: number; readonly done: Promise<void>; failure: Error | undefined } | undefined;

  constructor(settings: Settings, transport: Transport, listener: EndpointsListener) {
    this.settings = settings;
    this.transport = transport;
    this.listener = listener;
    this.configure(settings.endpoints);
  }

  names(): readonly string[] {
    return this.list.length === 0 ? this.configured : this.list.map((endpoint) => endpoint.name);
  }

  all(): readonly Endpoint[] {
    return this.list;
  }

  get size(): number {
    return this.list.length;
  }

  /**
   * Replaces the endpoint list. New calls use the new list immediately. Calls in flight on a removed endpoint are allowed to finish.
   * Streams on a removed endpoint are cancelled once they are idle, or after `drainMsMax`.
   */
  replace(names: string | readonly string[]): void {
    this.configure(endpointList(names));
    this.listener.onList(this.names());
  }

  /** Whether the endpoint belongs to a different cluster than this client. */
  isForeign({ clusterId }: Endpoint): boolean {
    return clusterId !== undefined && this.clusterId !== undefined && clusterId !== this.clusterId;
  }

  get hasForeign(): boolean {
    return this.list.some((endpoint) => this.isForeign(endpoint));
  }

  /** Returns the error for an endpoint of a different cluster, or undefined if the endpoint can be used. */
  wrongClusterError(endpoint: Endpoint): EtcdError | undefined {
    return this.isForeign(endpoint) ? wrongCluster(endpoint, this.clusterId) : undefined;
  }

  /**
   * Returns the cluster that most endpoints belong to. On a tie, the cluster that appears first in the list wins. Returns undefined if no
   * endpoint has responded.
   */
  majorityCluster(): { readonly clusterId: bigint; readonly count: number } | undefined {
    let best: { clusterId: bigint; count: number } | undefined;
    for (const { clusterId } of this.list) {
      if (clusterId === undefined) continue;
      const count = this.list.filter((other) => other.clusterId === clusterId).length;
      if (best === undefined || count > best.count) best = { clusterId, count };
    }
    return best;
  }

  /**
   * Returns undefined if the endpoint list is already known. Otherwise returns a promise that resolves when the SRV lookup has succeeded or
   * failed. The promise never rejects.
   */
  pendingLookup(): Promise<void> | undefined {
    if (this.list.length > 0) return undefined;
    const { lookup } = this;
    const fresh = lookup !== undefined && (lookup.failure === undefined || this.nowMs() - lookup.atMs < 100);
    return fresh ? lookup.done : this.startLookup();
  }

  /** Repeats the SRV lookup in the background, if the endpoints came from DNS. Called when all endpoints fail. */
  refreshFromDns(): void {
    const fromDns = this.configured.some((name) => parseSrvEndpoint(name) !== undefined);
    if (fromDns && this.nowMs() - (this.lookup?.atMs ?? 0) >= lookupIntervalMs) void this.startLookup();
  }

  /** The SRV lookup's error, if the endpoint list is empty because the lookup failed. */
  get lookupFailure(): Error | undefined {
    return this.list.length === 0 ? this.lookup?.failure : undefined;
  }

  /**
   * Returns the endpoint to try next, or undefined if the target is a member with no known endpoint. If no endpoint belongs to the
   * client's cluster, throws an EtcdError, unless the client follows moves.
   */
  pick({ target, leader, avoid, policy }: Preference): Endpoint | undefined {
    if (typeof target === "object" && "endpoint" in target) return this.getOrCreate(target.endpoint);
    if (typeof target === "object") return this.findByMemberId(target.memberId);
    const [first] = this.list;
    if (first !== undefined && this.list.length === 1 && !this.isForeign(first)) return first;
    if (leader !== undefined) {
      const match = this.list.find((endpoint) => endpoint.memberId === leader && this.isUsable(endpoint, avoid));
      if (match !== undefined) return match;
    }
    if (policy === "same" && this.sticky !== undefined && this.isUsable(this.sticky, avoid)) return this.sticky;
    const best = this.best(avoid, policy);
    if (policy === "same") this.sticky = best;
    return best;
  }

  /** Whether an endpoint that stopped responding should be asked whether it is back. */
  get needsProbe(): boolean {
    return this.list.some(({ failure }) => failure?.isSilence === true && !this.isRecent(failure.atMs));
  }

  findByMemberId(memberId: bigint): Endpoint | undefined {
    return this.list.find((endpoint) => endpoint.memberId === memberId && !this.isForeign(endpoint));
  }

  /** Returns the endpoints that a call can try while `endpoint` is slow to connect, best first. */
  alternativesTo(endpoint: Endpoint, avoid: ReadonlySet<Endpoint>): readonly Endpoint[] {
    return this.list
      .filter((other) => other !== endpoint && !avoid.has(other) && !this.isForeign(other))
      .toSorted((a, b) => this.rank(a, avoid) - this.rank(b, avoid));
  }

  /** Creates an endpoint that is not added to the list, so that the caller can test it. The caller must close the endpoint. */
  probe(name: string): Endpoint {
    return this.createEndpoint(withoutSecrets(name));
  }

  close(): void {
    for (const endpoint of [...this.list, ...this.unlistedEndpoints.values(), ...this.retiring]) endpoint.close();
  }

  private configure(names: readonly string[]): void {
    for (const name of names) this.assertEncrypted(name);
    this.configured = names;
    this.lookup = undefined;
    const fromDns = names.some((name) => parseSrvEndpoint(name) !== undefined);
    this.setList(fromDns ? [] : names);
  }

  private assertEncrypted(name: string): void {
    if (this.settings.tls !== undefined && /^http:/i.test(name))
      throw new TypeError("the tls option is set, but an http:// endpoint is plaintext: use https://, or remove tls");
  }

  /** Sets the endpoint list. Endpoints that were already in the list keep their connections. */
  private setList(names: readonly string[]): void {
    const old = new Map(this.list.map((endpoint) => [endpoint.name, endpoint]));
    this.list = names.map((name) => {
      const existing = old.get(name);
      old.delete(name);
      return existing ?? this.createEndpoint(name);
    });
    if (this.sticky !== undefined && !this.list.includes(this.sticky)) this.sticky = undefined;
    for (const gone of old.values()) {
      this.retiring.add(gone);
      gone.retire(() => this.retiring.delete(gone));
    }
  }

  private startLookup(): Promise<void> {
    const { configured } = this;
    const lookup = { atMs: this.nowMs(), failure: undefined as Error | undefined, done: Promise.resolve() };
    lookup.done = this.resolveSrvEntries(configured).then(
      (names) => {
        if (this.configured !== configured) return;
        this.setList(names);
        this.listener.onList(this.names());
      },
      (error: unknown) => {
        lookup.failure = toError(error);
      },
    );
    this.lookup = lookup;
    return lookup.done;
  }

  private async resolveSrvEntries(configured: readonly string[]): Promise<readonly string[]> {
    const { tls, resolveSrv } = this.settings;
    const lists = configured.map(async (name) => {
      const srv = parseSrvEndpoint(name);
      if (srv === undefined) return [name];
      const accept = tls === undefined ? "all" : "tls";
      return discover(srv.domain, { service: srv.service, accept, ...(resolveSrv && { resolveSrv }) });
    });
    return [...new Set((await Promise.all(lists)).flat())];
  }

  private getOrCreate(configured: string): Endpoint {
    const name = withoutSecrets(configured);
    const known = this.list.find((endpoint) => endpoint.name === name) ?? this.unlistedEndpoints.get(name);
    if (known !== undefined) return known;
    const made = this.createEndpoint(name);
    this.unlistedEndpoints.set(name, made);
    return made;
  }

  /**
   * Whether the endpoint is healthy, belongs to the client's cluster and is not in `avoid`. If the preferred endpoint is usable, `pick`
   * returns it without ranking the other endpoints.
   */
  private isUsable(endpoint: Endpoint, avoid: ReadonlySet<Endpoint> | undefined): boolean {
    const isHealthy = endpoint.failure === undefined && !this.isRecent(endpoint.lateAtMs);
    return isHealthy && !this.isForeign(endpoint) && avoid?.has(endpoint) !== true;
  }

  /**
   * Returns the best endpoint. The order of preference is: healthy endpoints, endpoints that failed recently, learners, and endpoints that
   * already failed for this call. Ties are broken by round-robin or latency, or by list order if routing is pinned.
   */
  private best(avoid: ReadonlySet<Endpoint> | undefined, policy: Preference["policy"]): Endpoint {
    const { list } = this;
    const start = this.settings.routing === "pinned" ? 0 : this.roundRobinIndex++;
    let best: Endpoint | undefined;
    let bestRank = Number.POSITIVE_INFINITY;
    for (let offset = 0; offset < list.length; offset++) {
      const endpoint = list[(start + offset) % list.length];
      if (endpoint === undefined || this.isForeign(endpoint)) continue;
      const rank = this.rank(endpoint, avoid);
      const nearer = policy === "nearest" && rank === bestRank && roundTripMs(endpoint) < roundTripMs(best);
      if (rank > bestRank || (rank === bestRank && !nearer)) continue;
      best = endpoint;
      bestRank = rank;
    }
    // The call then finds out whether that cluster is the successor of the client's.
    if (this.settings.followMoves) best ??= list[start % list.length];
    if (best === undefined) throw this.noEndpointError();
    return best;
  }

  private rank(endpoint: Endpoint, avoid: ReadonlySet<Endpoint> | undefined): number {
    const { failure, lateAtMs, learner } = endpoint;
    const failed = failure?.isSilence === true || this.isRecent(failure?.atMs) || this.isRecent(lateAtMs);
    return (avoid?.has(endpoint) === true ? 4 : 0) + (learner ? 2 : 0) + (failed ? 1 : 0);
  }

  private isRecent(atMs: number | undefined): boolean {
    return atMs !== undefined && atMs > this.nowMs() - coolDownMs;
  }

  private noEndpointError(): EtcdError {
    const [first] = this.list;
    return first === undefined
      ? new EtcdError(`no endpoints available: ${this.lookup?.failure?.message ?? "DNS has not responded"}`, {
          code: "ConnectFailed",
          grpcStatus: Code.UNAVAILABLE,
          outcome: "not-applied",
          retryable: true,
          cause: this.lookup?.failure,
        })
      : wrongCluster(first, this.clusterId);
  }

  private createEndpoint(name: string): Endpoint {
    this.assertEncrypted(name);
    return new Endpoint(
      name,
      (onConnection) => this.transport.connect(name, { ...this.settings, onConnection }),
      (endpoint, event) => {
        this.wasConnected ||= endpoint.wasConnected;
        this.listener.onConnection(endpoint, event);
      },
    );
  }

  private nowMs(): number {
    return this.settings.clock.now();
  }
}

/** Returns the error for an endpoint that belongs to a different cluster than the client. */
export function wrongCluster({ name, clusterId }: Endpoint, expected: bigint | undefined): EtcdError {
  const [theirs, ours] = [clusterId ?? 0n, expected ?? 0n].map((id) => id.toString(16));
  return new EtcdError(`${name} belongs to cluster ${theirs}, but this client uses cluster ${ours}`, {
    code: "WrongCluster",
    grpcStatus: Code.OK,
    outcome: "not-applied",
    endpoint: name,
  });
}

function roundTripMs(endpoint: Endpoint | undefined): number {
  return endpoint?.rttMs ?? Number.POSITIVE_INFINITY;
}

/** The two connections of an endpoint. Watches use a separate connection, so that large reads cannot starve them. */
export type Channel = "calls" | "streams";

/** A stream whose reader can resume on another endpoint. */
export interface ResumableStream {
  /** Number of reads so far, used to detect an idle stream. */
  readonly reads: number;
  /** Cancels the stream, so that its reader resumes on another endpoint. */
  cancel(): void;
}

interface Failure {
  readonly atMs: number;
  readonly cause: Error;
  /** A request got no response. Trying again would cost another call its whole timeout, so the endpoint must first answer a probe. */
  readonly isSilence?: boolean;
}

/** Maximum number of member ids remembered per endpoint. */
const membersMax = 16;
/** A stream on a removed endpoint is cancelled once it has been idle for `quietMs`, or at the latest after `drainMsMax`. */
const quietMs = 100;
const drainMsMax = 5_000;

/** One endpoint: its connections, and the known state of the member behind it. */
export class Endpoint {
  readonly name: string;
  /** The id of the member that sent the latest response. Undefined if several members respond at this endpoint. */
  memberId: bigint | undefined;
  /**
   * True if several members respond at this endpoint, as they do behind a proxy. Such an endpoint cannot be used to reach a specific
   * member.
   */
  shared = false;
  /** The cluster id in the last response. */
  clusterId: bigint | undefined;
  /** True while the cluster id of the current connection is known. */
  verified = false;
  /** True once the endpoint has connected. */
  wasConnected = false;
  /** True if the member reported that it is a learner. */
  learner = false;
  /** Average round-trip time of Status calls. Undefined before the first Status call. */
  rttMs: number | undefined;
  /** The failure of the last attempt. Cleared by the next success. */
  failure: Failure | undefined;
  /** The last time that this endpoint was slower than other endpoints to connect or respond. Cleared when the endpoint connects. */
  lateAtMs: number | undefined;
  /** Number of responses received. Shows whether an endpoint that is slow on one call is still responding to other calls. */
  responseCount = 0;
  /**
   * The open connections. Their cached request headers contain the auth token. The field is #private so that the token does not appear when
   * an application prints an object that references this endpoint, such as a watch.
   */
  readonly #connections = new Map<Channel, Connection>();
  private readonly busy = { calls: 0, streams: 0 };
  private readonly resumableStreams = new Set<ResumableStream>();
  private readonly members = new Set<bigint>();
  private readonly connect: (onConnection: (event: ConnectionEvent) => void) => Connection;
  private readonly onConnection: (endpoint: Endpoint, event: ConnectionEvent) => void;
  private onDrained: (() => void) | undefined;
  private closed = false;

  constructor(name: string, connect: Endpoint["connect"], onConnection: Endpoint["onConnection"]) {
    this.name = name;
    this.connect = connect;
    this.onConnection = onConnection;
  }

  connection(channel: Channel): Connection {
    const open = this.#connections.get(channel);
    if (open !== undefined) return open;
    const made = this.connect((event) => {
      if (event.type === "connected") [this.wasConnected, this.lateAtMs] = [true, undefined];
      else this.verified = false;
      this.onConnection(this, event);
    });
    // If the client was already closed, close the new connection so that it does not leak.
    if (this.closed) made.close();
    else this.#connections.set(channel, made);
    return made;
  }

  /** Records which member responded. If responses come from member A, then B, then A again, marks the endpoint as `shared`. */
  identify(memberId: bigint): void {
    if (memberId === this.memberId || memberId === 0n || this.shared) return;
    if (this.members.has(memberId)) {
      this.shared = true;
      this.memberId = undefined;
      return;
    }
    if (this.members.size === membersMax)
      for (const oldest of [...this.members].slice(0, 1)) this.members.delete(oldest);
    this.members.add(memberId);
    this.memberId = memberId;
  }

  /** Clears the known members. Called when the endpoint turns out to belong to another cluster. */
  forgetMembers(): void {
    this.memberId = undefined;
    this.members.clear();
  }

  /** Registers a call or stream. Must be paired with `end`. */
  begin(channel: Channel): void {
    this.busy[channel]++;
  }

  end(channel: Channel): void {
    this.busy[channel]--;
    if (this.onDrained !== undefined) this.closeIdle(channel);
  }

  /** Registers a stream that `retire` may cancel. Returns a function that unregisters the stream. */
  attach(stream: ResumableStream): () => void {
    this.begin("streams");
    this.resumableStreams.add(stream);
    if (this.onDrained !== undefined) cancelWhenIdle(stream);
    return () => {
      if (this.resumableStreams.delete(stream)) this.end("streams");
    };
  }

  /**
   * Drains an endpoint that was removed from the list. Calls in flight finish, and streams are cancelled when they become idle. Calls
   * `onDrained` after the last connection is closed.
   */
  retire(onDrained: () => void): void {
    this.onDrained = onDrained;
    for (const [channel, connection] of this.#connections) {
      if (connection.isReady()) this.closeIdle(channel);
      else this.drop(channel, connection);
    }
    for (const stream of this.resumableStreams) cancelWhenIdle(stream);
    this.checkDrained();
  }

  get hasStreams(): boolean {
    return this.busy.streams > 0;
  }

  /** Closes a connection, so that its next use resolves the address again. Resumable streams reopen, and other calls in flight fail. */
  disconnect(channel: Channel): void {
    const connection = this.#connections.get(channel);
    if (channel === "streams") for (const stream of this.resumableStreams) stream.cancel();
    this.verified = false;
    if (connection !== undefined) this.drop(channel, connection);
  }

  close(): void {
    this.closed = true;
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
  }

  /** Closes the channel's connection if it has nothing in flight. */
  private closeIdle(channel: Channel): void {
    const connection = this.#connections.get(channel);
    if (connection !== undefined && this.busy[channel] === 0) this.drop(channel, connection);
    this.checkDrained();
  }

  private drop(channel: Channel, connection: Connection): void {
    connection.close();
    this.#connections.delete(channel);
  }

  private checkDrained(): void {
    if (this.#connections.size === 0) this.onDrained?.();
  }
}

/** Cancels the stream once it is idle for `quietMs`, or at the latest after `drainMsMax`. */
function cancelWhenIdle(stream: ResumableStream): void {
  let { reads } = stream;
  let waitedMs = 0;
  const timer = setInterval(() => {
    waitedMs += quietMs;
    if (stream.reads !== reads && waitedMs < drainMsMax) {
      ({ reads } = stream);
      return;
    }
    clearInterval(timer);
    stream.cancel();
  }, quietMs);
  timer.unref();
}
