/**
 * Tracks the health of the members behind a proxy, and selects the one that receives calls. Calls stick to one member while it is healthy,
 * so that clients do not see revisions go backwards, just as with a direct connection.
 */
import { randomInt } from "node:crypto";
import {
  type MemberListResponse,
  RangeRequest,
  type ResponseHeader,
  type WatchRequest,
  type WatchResponse,
} from "../../proto/gen/etcd/rpc.js";
import { Code, status, WireError } from "../../proto/status.js";
import { linkSignals, onAbort, sleep } from "../base/abort.js";
import { proveSeparate, type StoreCalls, separateStoresMessage } from "../base/separate-stores.js";
import { authMethods, clusterMethods, kvMethods, maintenanceMethods, streamMethods } from "../client/calls/methods.js";
import { withoutSecrets } from "../client/transport/endpoint-urls.js";
import { connectGrpc } from "../client/transport/grpc.js";
import {
  type Connection,
  type ConnectionSettings,
  type Duplex,
  type Method,
  TransportError,
} from "../client/transport/transport.js";
import { CheckedProgress, statusMsMax } from "../client/watch/checked-progress.js";
import { abortError } from "../server/replica/waiting.js";
import type { Logger } from "../server/runtime/logger.js";
import { type Caller, isFromLearner, type Metadata, toWireError } from "./callers.js";
import { isLoop, viaThisProxy } from "./loop-detection.js";

export interface MembersOptions {
  readonly endpoints: readonly string[];
  readonly settings: ConnectionSettings;
  /** Interval for replacing the endpoints with the cluster's member list. 0 disables it. */
  readonly syncMs: number;
  readonly logger: Logger;
}

export interface ForwardOptions {
  readonly metadata: Metadata;
  readonly signal: AbortSignal;
  /** How many of a connection's {@link callsMax} slots the call occupies. Defaults to 1. */
  readonly slots?: number;
}

/** In order of preference. */
const states = ["healthy", "learner", "leaderless", "unreachable"] as const;
type State = (typeof states)[number];

/** Maximum calls per connection. A member limits the memory that each connection can use, and treats the proxy as one client. */
export const callsMax = 1_000;
const probe = { intervalMs: 1_000, unhealthyIntervalMs: 250, timeoutMs: 2_000 };
/** How long a member may be unhealthy before its calls are aborted, if another member is healthy. Longer than an election. */
const unhealthyMsMax = 3_000;
/** Maximum wait for a usable member. */
const waitMs = 5_000;
/** Maximum wait for a healthy member's response to a request with a token. */
const stall = { msMax: 5_000, pollMs: 250 };

/** etcd's Go client matches this text to conclude that a write was not sent. */
const noConnection = { code: Code.UNAVAILABLE, message: "there is no connection available" };

interface PooledConnection {
  readonly connection: Connection;
  usedSlots: number;
}

class Member {
  /** The member id, from the probe that last saw the member become healthy. */
  id: bigint | undefined;
  state: State = "unreachable";
  /** Whether the endpoint leads back to this proxy. It then counts as unreachable. */
  isLooping = false;
  /** The last time that the member was seen healthy. */
  lastHealthyMs = performance.now();
  readonly endpoint: string;
  /** A separate connection for probes, so that a large response does not make the member appear dead. */
  readonly probing: Connection;
  readonly gone = new AbortController();
  private readonly settings: ConnectionSettings;
  private pool: PooledConnection[] = [];

  constructor(endpoint: string, settings: ConnectionSettings) {
    this.endpoint = endpoint;
    this.settings = settings;
    this.probing = connectGrpc(endpoint, settings);
  }

  acquire(slots: number): PooledConnection {
    let pooled = this.pool.find(({ usedSlots }) => usedSlots + slots <= callsMax);
    if (pooled === undefined)
      this.pool.push((pooled = { connection: connectGrpc(this.endpoint, this.settings), usedSlots: 0 }));
    pooled.usedSlots += slots;
    return pooled;
  }

  closeConnections(isDue: (pooled: PooledConnection, at: number) => boolean): void {
    const due = this.pool.filter(isDue);
    this.pool = this.pool.filter((pooled) => !due.includes(pooled));
    for (const { connection } of due) connection.close();
  }

  /** Reads the member list over the probe connection. Rejects with a TransportError. */
  async list({ metadata, signal }: ForwardOptions): Promise<MemberListResponse> {
    const { timeoutMs } = probe;
    await this.probing.ready({ timeoutMs, signal });
    const wire = { metadata, deadlineMs: timeoutMs, signal };
    return this.probing.unary(clusterMethods.memberList, { linearizable: false }, wire);
  }

  /** These calls resolve with undefined if the member is down or requires a token. The probes report a member that is down. */
  storeCalls(): StoreCalls {
    const wire = { metadata: {}, deadlineMs: probe.timeoutMs, signal: this.gone.signal };
    const { probing } = this;
    return {
      status: () => probing.unary(maintenanceMethods.status, {}, wire).catch(() => undefined),
      memberList: (linearizable) =>
        probing.unary(clusterMethods.memberList, { linearizable }, wire).catch(() => undefined),
    };
  }

  close(): void {
    this.gone.abort();
    this.probing.close();
    this.closeConnections(() => true);
  }
}

export class Members {
  /** Header of the latest probe response. */
  header: ResponseHeader | undefined;
  private readonly options: MembersOptions;
  private readonly closing = new AbortController();
  private readonly waiting = new Set<() => void>();
  private readonly cutOffListeners = new Set<() => void>();
  /** When a member last responded to a probe, with or without a leader. */
  private reachedMs = performance.now();
  private all: Member[];
  private selected: Member | undefined;
  /** The last time that the selected member or its state changed. */
  private steadyMs = performance.now();
  private syncedMs = performance.now();

  /** Throws a TypeError for an invalid endpoint. */
  constructor(options: MembersOptions) {
    this.options = options;
    this.all = [...new Set(options.endpoints)].map((endpoint) => new Member(endpoint, options.settings));
  }

  /** Resolves when every member has been probed once, regardless of the results. */
  async start(): Promise<void> {
    await Promise.all(this.all.map((member) => this.probe(member, "first")));
    for (const member of this.all) void this.keepProbing(member);
  }

  /** The configured endpoints, except those that lead back to this proxy, unless all do. The proxy must be serving. */
  async endpointsWithoutLoops(): Promise<readonly string[]> {
    const { endpoints } = this.options;
    const loops = await Promise.all(
      this.all.map(async (member) => ((await this.loopError(member)) === undefined ? [] : [member.endpoint])),
    );
    const others = endpoints.filter((endpoint) => !loops.flat().includes(endpoint));
    return others.length > 0 ? others : endpoints;
  }

  /** The endpoint that currently receives calls. */
  get endpoint(): string | undefined {
    return this.select()?.endpoint;
  }

  /** False only if the members report that there is no leader. Clients give up on "no leader", but retry when a member is unreachable. */
  mayHaveLeader(): boolean {
    const has = (wanted: State): boolean => this.all.some(({ state }) => state === wanted);
    return has("healthy") || has("learner") || !has("leaderless");
  }

  /** Calls the listener after each probe while no member has been reachable for some time. Returns a function that removes it. */
  onCutOff(listener: () => void): () => void {
    this.cutOffListeners.add(listener);
    return () => void this.cutOffListeners.delete(listener);
  }

  /**
   * Detects a stalled request: calls the listener if a member has been healthy for some time and the returned function has not been called.
   * After a restore, etcd blocks every request whose simple token is newer than the backup, and only the client can get a new token.
   */
  onHeld({ metadata }: Caller, listener: () => void): () => void {
    if (Object.keys(metadata).length === 0) return () => {};
    const startedMs = performance.now();
    const timer = setInterval(() => {
      if (this.select()?.state !== "healthy") return;
      if (performance.now() - Math.max(startedMs, this.steadyMs) < stall.msMax) return;
      clearInterval(timer);
      listener();
    }, stall.pollMs).unref();
    return () => clearInterval(timer);
  }

  /** Rejects with a WireError. A request is retried only if it was definitely not sent. */
  async unary<Req, Res>(method: Method<Req, Res>, request: Req, callOptions: ForwardOptions): Promise<Res> {
    // Every client concludes from "no leader" that a write was not applied. But the error ends a stream permanently, even when it is the
    // response to the login that etcd's Go client performs before reopening a stream.
    const failsAsLeaderless =
      callOptions.metadata["hasleader"] === "true" && method.path !== authMethods.authenticate.path;
    if (failsAsLeaderless && this.select() === undefined) throw new WireError(status.NoLeader);
    return this.attempt(callOptions, async ({ connection }, release) => {
      try {
        return await connection.unary(method, request, { ...callOptions, deadlineMs: undefined });
      } finally {
        release();
      }
    });
  }

  /** Resolves when the selected member has applied all committed entries. An auth error counts, since it is returned after that wait. */
  async catchUp(signal: AbortSignal): Promise<void> {
    const request = RangeRequest.create({ key: Uint8Array.of(0), countOnly: true });
    await this.unary(kvMethods.range, request, { metadata: withLeader, signal }).catch((error: unknown) => {
      if (!(error instanceof WireError && authErrorCodes.includes(error.code))) throw error;
    });
  }

  /** Forwards another proxy's probe to the selected member. Rejects immediately with a WireError if there is none. */
  async checkRoute(callOptions: ForwardOptions): Promise<void> {
    const member = this.select();
    if (member === undefined) throw new WireError(noConnection);
    try {
      await member.list(callOptions);
    } catch (error) {
      if (stateAfter(error) !== "healthy") throw toWireError(error);
    }
  }

  /** Opens a stream, which holds its slot until the signal aborts; the caller must abort it. The stream fails with a TransportError. */
  duplex<Req, Res>(method: Method<Req, Res>, callOptions: ForwardOptions): Promise<Duplex<Req, Res>> {
    return this.attempt(callOptions, async ({ connection }, release) => {
      const stream = connection.duplex(method, { ...callOptions, deadlineMs: undefined });
      onAbort(callOptions.signal, release);
      return stream;
    });
  }

  /** Like {@link duplex}, for a watch stream whose progress notifications are reliable with any member version. */
  watch(callOptions: ForwardOptions): Promise<Duplex<WatchRequest, WatchResponse>> {
    return this.attempt(callOptions, async ({ connection }, release) => {
      const stream = connection.duplex(unpooledWatch, { ...callOptions, deadlineMs: undefined });
      onAbort(callOptions.signal, release);
      const wire = { ...callOptions, deadlineMs: statusMsMax };
      return new CheckedProgress(stream, { status: () => connection.unary(maintenanceMethods.status, {}, wire) });
    });
  }

  close(): void {
    this.closing.abort();
    for (const member of this.all) member.close();
    this.wakeWaiters();
  }

  private async attempt<Result>(
    { signal, metadata, slots = 1 }: ForwardOptions,
    use: (pooled: PooledConnection, release: () => void) => Promise<Result>,
  ): Promise<Result> {
    for (const untilMs = performance.now() + waitMs; performance.now() < untilMs; ) {
      if (signal.aborted) throw abortError(signal);
      if (this.closing.signal.aborted) break;
      const member = this.select();
      if (member === undefined) {
        // A client that requires a leader would rather try another endpoint than wait.
        if (metadata["hasleader"] === "true") break;
        await this.waitForChange(untilMs, signal);
        continue;
      }
      const pooled = member.acquire(slots);
      let held = slots;
      const release = (): void => {
        pooled.usedSlots -= held;
        held = 0;
      };
      try {
        if (!pooled.connection.isReady()) await pooled.connection.ready({ timeoutMs: probe.timeoutMs, signal });
        return await use(pooled, release);
      } catch (error) {
        release();
        const isUnsent = error instanceof TransportError && !error.sent && error.grpcStatus === Code.UNAVAILABLE;
        if (!isUnsent && !isLoop(error)) throw toWireError(error);
        if (!signal.aborted) this.setState(member, "unreachable", error);
      }
    }
    throw new WireError(noConnection);
  }

  /** Selects a member in the best available state. Ties are broken randomly, to spread many proxies across the members. */
  private select(): Member | undefined {
    if (this.selected?.state === "healthy") return this.selected;
    const best = states.find((state) => state !== "unreachable" && this.all.some((member) => member.state === state));
    if (best === undefined) return undefined;
    if (this.selected?.state === best) return this.selected;
    const equals = this.all.filter(({ state }) => state === best);
    this.selected = equals[randomInt(equals.length)];
    this.steadyMs = performance.now();
    this.options.logger.info("routing calls to member", { endpoint: this.selected?.endpoint });
    return this.selected;
  }

  /** Resolves when a member's state changes, at `untilMs`, or when the signal aborts. */
  private async waitForChange(untilMs: number, signal: AbortSignal): Promise<void> {
    const changed = new AbortController();
    const wake = (): void => changed.abort();
    const either = linkSignals(changed.signal, signal);
    this.waiting.add(wake);
    await sleep(untilMs - performance.now(), either.signal);
    this.waiting.delete(wake);
    either.dispose();
  }

  private wakeWaiters(): void {
    for (const wake of this.waiting) wake();
  }

  private async keepProbing(member: Member): Promise<void> {
    const { signal } = member.gone;
    for (;;) {
      await sleep(member.state === "healthy" ? probe.intervalMs : probe.unhealthyIntervalMs, signal);
      if (signal.aborted) return;
      await this.probe(member);
      if (this.all.some(({ state }) => state !== "unreachable")) this.reachedMs = performance.now();
      else if (performance.now() - this.reachedMs > unhealthyMsMax)
        for (const listener of this.cutOffListeners) listener();
      const isGivenUp = performance.now() - member.lastHealthyMs > unhealthyMsMax && this.select()?.state === "healthy";
      member.closeConnections(
        ({ usedSlots }, at) => (isGivenUp && member.state !== "healthy") || (usedSlots === 0 && at > 0),
      );
    }
  }

  /** Probes with MemberList, which is served from memory, and which a learner or a member without a leader rejects. */
  private async probe(member: Member, occasion?: "first"): Promise<void> {
    const { signal } = member.gone;
    try {
      const list = await member.list({ metadata: withLeader, signal }).catch(async (error: unknown) => {
        // A proxy reports "no leader" before it checks for a loop. Two proxies would confirm that to each other forever.
        throw (stateAfter(error) === "leaderless" ? await this.loopError(member) : undefined) ?? error;
      });
      this.header = list.header;
      if (member.state !== "healthy" || member.id === undefined)
        this.reportSeparateStores(member, list.header?.memberId);
      this.setState(member, "healthy");
      this.sync(list);
    } catch (error) {
      if (!signal.aborted) this.setState(member, stateAfter(error), error, occasion);
    }
  }

  /** Resolves with the error if the endpoint is a loop, and with undefined otherwise. The probes report other errors. */
  private loopError(member: Member): Promise<unknown> {
    return member.list({ metadata: viaThisProxy, signal: member.gone.signal }).then(
      () => undefined,
      (error: unknown) => (isLoop(error) ? error : undefined),
    );
  }

  /** Two endpoints with the same member id are either one member or separately bootstrapped clusters. Logs an error in the latter case. */
  private reportSeparateStores(member: Member, id: bigint | undefined): void {
    member.id = id;
    const twin = this.all.find((other) => other !== member && other.id === id && other.state === "healthy");
    if (twin === undefined || id === undefined) return;
    void proveSeparate([twin.storeCalls(), member.storeCalls()], false).then((reason) => {
      if (reason !== undefined)
        this.options.logger.error(separateStoresMessage([twin.endpoint, member.endpoint], reason));
    });
  }

  private setState(member: Member, state: State, error?: unknown, occasion?: "first"): void {
    if (state === "healthy") member.lastHealthyMs = performance.now();
    const isLooping = isLoop(error);
    if (member.state === state && occasion === undefined && (member.isLooping || !isLooping)) return;
    member.state = state;
    member.isLooping = isLooping;
    // Shared watches and renewals have no loop header, and would wait for each other.
    if (isLooping) member.closeConnections(() => true);
    if (member === this.selected) this.steadyMs = performance.now();
    const { logger } = this.options;
    const { endpoint } = member;
    if (state === "healthy") logger.info("member is healthy", { endpoint });
    else if (isLooping) logger.warn("endpoint leads back to this proxy and is not used", { endpoint });
    else logger.warn("member is unavailable", { endpoint, state, error: error instanceof Error ? error.message : "" });
    this.wakeWaiters();
  }

  /**
   * Updates the endpoints from the member list. A cluster may advertise addresses that are unreachable from here, or this proxy's address.
   * An unlisted endpoint is therefore retained while it is healthy. A configured one is also retained while no listed endpoint is healthy
   * or one of them is a loop.
   */
  private sync({ members }: MemberListResponse): void {
    const { endpoints, syncMs, settings, logger } = this.options;
    if (syncMs === 0 || performance.now() - this.syncedMs < syncMs) return;
    this.syncedMs = performance.now();
    const listed = new Set(
      members.flatMap(({ isLearner, clientURLs }) => (isLearner ? [] : clientURLs.map(withoutSecrets))),
    );
    const known = this.all.filter(({ endpoint }) => listed.has(endpoint));
    const isUsable = known.some(({ state }) => state === "healthy") && !known.some(({ isLooping }) => isLooping);
    const retained = this.all.filter(
      ({ endpoint, state }) =>
        listed.delete(endpoint) || state === "healthy" || (!isUsable && endpoints.includes(endpoint)),
    );
    const added = [...listed].flatMap((endpoint) => {
      try {
        return [new Member(endpoint, settings)];
      } catch (error) {
        logger.warn("member advertises an invalid endpoint", { endpoint, error: String(error) });
        return [];
      }
    });
    for (const member of this.all) if (!retained.includes(member)) member.close();
    this.all = [...retained, ...added];
    for (const member of added) void this.keepProbing(member);
  }
}

const authErrorCodes: readonly number[] = [Code.INVALID_ARGUMENT, Code.UNAUTHENTICATED, Code.PERMISSION_DENIED];
const withLeader: Metadata = { ...viaThisProxy, hasleader: "true" };

/** Copies pooled messages. Events are views of their message, so a buffered event would retain a whole 8 KiB Node buffer pool. */
const unpooledWatch: typeof streamMethods.watch = {
  ...streamMethods.watch,
  decode: (bytes) =>
    streamMethods.watch.decode(
      bytes.length === bytes.buffer.byteLength ? bytes : Buffer.from(new Uint8Array(bytes).buffer),
    ),
};

/** Maps a probe error to a state. A member that returns an auth error has already passed the learner and leader checks. */
function stateAfter(error: unknown): State {
  if (!(error instanceof TransportError)) return "unreachable";
  if (isFromLearner(error)) return "learner";
  if (error.message === status.NoLeader.message) return "leaderless";
  return authErrorCodes.includes(error.grpcStatus) ? "healthy" : "unreachable";
}
