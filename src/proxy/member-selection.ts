/**
 * Tracks the health of the members behind a proxy, and selects the member that receives calls. All calls go to one member while that member
 * is healthy. This keeps clients from seeing revisions go backwards, just as a direct connection would.
 */
import { randomInt } from "node:crypto";
import {
  type MemberListResponse,
  RangeRequest,
  type ResponseHeader,
  type WatchRequest,
} from "../../proto/gen/etcd/rpc.js";
import { Code, status, WireError } from "../../proto/status.js";
import { linkSignals, onAbort, sleep } from "../base/async/abort.js";
import { abortError } from "../base/async/cancellation.js";
import { matchStore, mismatchTexts, proveSeparate, separateStoresMessage } from "../base/revisions/separate-stores.js";
import { authMethods, kvMethods, maintenanceMethods, streamMethods } from "../client/calls/rpc-table.js";
import { withoutSecrets } from "../client/transport/endpoint-urls.js";
import {
  type ConnectionSettings,
  type Duplex,
  type Method,
  TransportError,
  type WireCall,
} from "../client/transport/transport.js";
import { CheckedProgress, statusMsMax } from "../client/watch/stream/progress-verification.js";
import type { Logger } from "../runtime/logger.js";
import { type Caller, isFromLearner, type Metadata, toWireError } from "./caller-metadata.js";
import { decodeUpstreamResponse, type UpstreamResponse } from "./encoded-events.js";
import { isLoop, viaThisProxy } from "./grpc-proxy-loop-detection.js";
import { Member, type PooledConnection, probe, type State, states } from "./member-connections.js";

export interface MembersOptions {
  readonly endpoints: readonly string[];
  readonly settings: ConnectionSettings;
  /** Interval for replacing the endpoints with the cluster's member list. 0 disables the updates. */
  readonly syncMs: number;
  readonly logger: Logger;
}

export interface ForwardOptions {
  readonly metadata: Metadata;
  readonly signal: AbortSignal;
  /** How many of a connection's `callsMax` slots the call occupies. Defaults to 1. */
  readonly slots?: number;
  /** Set for watches only. */
  readonly mayReceive?: NonNullable<WireCall["mayReceive"]>;
}

/**
 * How long a member may be unhealthy before its calls are aborted. Calls are aborted only if another member is healthy. The value is longer
 * than a leader election takes.
 */
const unhealthyMsMax = 3_000;
/** How long an advertised endpoint stays refused before it is compared again. */
const refusedMs = 10_000;
/** Maximum wait for a usable member. */
const waitMs = 5_000;
/** Maximum wait of a login that requires a leader. Without a wait, etcd's Go client would retry 40 times a second. */
const loginWaitMs = 1_000;
/** A request with an auth token counts as stalled if a healthy member has not responded within `msMax`. */
const stall = { msMax: 5_000, pollMs: 250 };

/** The error for a request that was never sent. etcd's Go client matches this exact text to decide that a write is safe to retry. */
const noConnection = { code: Code.UNAVAILABLE, message: "there is no connection available" };

export class Members {
  /** Header of the latest probe response. */
  header: ResponseHeader | undefined;
  private readonly options: MembersOptions;
  private readonly closing = new AbortController();
  private readonly waiting = new Set<() => void>();
  private readonly allUnreachableListeners = new Set<() => void>();
  /** When a member last responded to a probe, with or without a leader. */
  private reachedMs = performance.now();
  /** When the last outage ended. An outage is a period in which no member is reachable. */
  private outageEndedMs = 0;
  private all: Member[];
  /** The advertised endpoints that are being compared with the cluster, or were refused recently. */
  private readonly candidates = new Set<string>();
  private selected: Member | undefined;
  /** The last time that the selected member or its state changed. */
  private selectionChangedMs = performance.now();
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

  /**
   * Returns the configured endpoints that do not lead back to this proxy. If every endpoint leads back, returns them all. The proxy must
   * already be serving requests.
   */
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

  /**
   * Returns false only if a member reports that there is no leader, and no member is healthy or a learner. If all members are unreachable,
   * returns true, because clients give up on a "no leader" error but retry on a connection error.
   */
  mayHaveLeader(): boolean {
    const has = (wanted: State): boolean => this.all.some(({ state }) => state === wanted);
    return has("healthy") || has("learner") || !has("leaderless");
  }

  /** Whether all members were unreachable at any time from `sinceMs` until now. */
  hadOutageSince(sinceMs: number): boolean {
    return this.outageEndedMs > sinceMs || !this.isAnyReachable();
  }

  /**
   * Registers a listener for outages. Once all members have been unreachable for `unhealthyMsMax`, the listener is called after every
   * probe. Returns a function that removes the listener.
   */
  onAllUnreachable(listener: () => void): () => void {
    this.allUnreachableListeners.add(listener);
    return () => void this.allUnreachableListeners.delete(listener);
  }

  /**
   * Starts a timer that detects a stalled request with an auth token. Calls `listener` if the selected member has been healthy for
   * `stall.msMax` without responding. Returns a function that stops the timer; call it when the response arrives.
   *
   * Requests can stall after a restore from a backup: etcd blocks every request whose simple token was issued after the backup. The proxy
   * cannot recover by itself, because only the client can get a new token.
   */
  onStalled({ metadata }: Caller, listener: () => void): () => void {
    if (Object.keys(metadata).length === 0) return () => {};
    const startedMs = performance.now();
    const timer = setInterval(() => {
      if (this.select()?.state !== "healthy") return;
      if (performance.now() - Math.max(startedMs, this.selectionChangedMs) < stall.msMax) return;
      clearInterval(timer);
      listener();
    }, stall.pollMs).unref();
    return () => clearInterval(timer);
  }

  /** Forwards a unary call. Rejects with a WireError. A request is retried only if it was definitely not sent. */
  async unary<Req, Res>(method: Method<Req, Res>, request: Req, callOptions: ForwardOptions): Promise<Res> {
    // If the client requires a leader and no member is reachable, fail with "no leader". Every client treats that error as proof that a
    // write was not applied. Authenticate is an exception. etcd's Go client logs in before it reopens a stream, and a "no leader" error at
    // that point would end the stream permanently.
    if (callOptions.metadata["hasleader"] === "true" && this.select() === undefined) {
      if (method.path !== authMethods.authenticate.path) throw new WireError(status.NoLeader);
      await this.waitForChange(performance.now() + loginWaitMs, callOptions.signal);
    }
    return this.attempt(callOptions, async ({ connection }, release) => {
      try {
        return await connection.unary(method, request, { ...callOptions, deadlineMs: undefined });
      } finally {
        release();
      }
    });
  }

  /**
   * Resolves when the selected member has applied all committed entries. An auth error also counts as success, because the member checks
   * permissions only after it has caught up.
   */
  async catchUp(signal: AbortSignal): Promise<void> {
    const request = RangeRequest.create({ key: Uint8Array.of(0), countOnly: true });
    await this.unary(kvMethods.range, request, { metadata: withLeader, signal }).catch((error: unknown) => {
      if (!(error instanceof WireError && authErrorCodes.includes(error.code))) throw error;
    });
  }

  /** Forwards another proxy's probe to the selected member. Rejects immediately with a WireError if no member is reachable. */
  async checkRoute(callOptions: ForwardOptions): Promise<void> {
    const member = this.select();
    if (member === undefined) throw new WireError(noConnection);
    try {
      await member.list(callOptions);
    } catch (error) {
      if (stateFromProbeError(error) !== "healthy") throw toWireError(error);
    }
  }

  /**
   * Opens a stream. The stream occupies its connection slots until the signal aborts, so the caller must abort the signal when done. Stream
   * failures are TransportErrors.
   */
  duplex<Req, Res>(method: Method<Req, Res>, callOptions: ForwardOptions): Promise<Duplex<Req, Res>> {
    return this.attempt(callOptions, async ({ connection }, release) => {
      const stream = connection.duplex(method, streamOptions(callOptions));
      onAbort(callOptions.signal, release);
      return stream;
    });
  }

  /**
   * Like {@link duplex}, but opens a watch stream. The stream is wrapped in `CheckedProgress`, because some member versions send unreliable
   * progress notifications.
   */
  watch(callOptions: ForwardOptions): Promise<Duplex<WatchRequest, UpstreamResponse>> {
    return this.attempt(callOptions, async ({ connection }, release) => {
      const stream = connection.duplex(upstreamWatch, streamOptions(callOptions));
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
    { signal, metadata, slots = 1, mayReceive }: ForwardOptions,
    use: (pooled: PooledConnection, release: () => void) => Promise<Result>,
  ): Promise<Result> {
    for (const untilMs = performance.now() + waitMs; performance.now() < untilMs; ) {
      if (signal.aborted) throw abortError(signal);
      if (this.closing.signal.aborted) break;
      const member = this.select();
      if (member === undefined) {
        // Do not wait if the client requires a leader. Such a client can try another endpoint instead.
        if (metadata["hasleader"] === "true") break;
        await this.waitForChange(untilMs, signal);
        continue;
      }
      const pooled = member.acquire(slots, mayReceive !== undefined);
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

  private isAnyReachable(): boolean {
    return this.all.some(({ state }) => state !== "unreachable");
  }

  /** Selects a member in the best available state. Ties are broken randomly, to spread many proxies across the members. */
  private select(): Member | undefined {
    if (this.selected?.state === "healthy") return this.selected;
    const best = states.find((state) => state !== "unreachable" && this.all.some((member) => member.state === state));
    if (best === undefined) return undefined;
    if (this.selected?.state === best) return this.selected;
    const equals = this.all.filter(({ state }) => state === best);
    this.selected = equals[randomInt(equals.length)];
    this.selectionChangedMs = performance.now();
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
      if (this.isAnyReachable()) this.reachedMs = performance.now();
      else if (performance.now() - this.reachedMs > unhealthyMsMax)
        for (const listener of this.allUnreachableListeners) listener();
      const shouldFailOver =
        performance.now() - member.lastHealthyMs > unhealthyMsMax && this.select()?.state === "healthy";
      if (shouldFailOver && member.state !== "healthy") member.closeConnections(() => true);
      else member.closeSpareConnections();
    }
  }

  /**
   * Probes a member with MemberList. The call is cheap because it is served from memory. Learners and members without a leader reject the
   * call, which reveals their state.
   */
  private async probe(member: Member, occasion?: "first"): Promise<void> {
    const { signal } = member.gone;
    try {
      const list = await member.list({ metadata: withLeader, signal }).catch(async (error: unknown) => {
        // After a "no leader" error, check for a loop with a second request. A proxy reports "no leader" before it checks for a loop, so
        // two proxies that point at each other would otherwise never detect the loop.
        throw (stateFromProbeError(error) === "leaderless" ? await this.loopError(member) : undefined) ?? error;
      });
      this.header = list.header;
      if (member.state !== "healthy" || member.id === undefined)
        this.reportSeparateStores(member, list.header?.memberId);
      this.setState(member, "healthy");
      this.sync(member, list);
    } catch (error) {
      if (!signal.aborted) this.setState(member, stateFromProbeError(error), error, occasion);
    }
  }

  /**
   * Resolves with the loop error if the endpoint leads back to this proxy, and with undefined otherwise. Other errors are left for the
   * probes to report.
   */
  private loopError(member: Member): Promise<unknown> {
    return member.list({ metadata: viaThisProxy, signal: member.gone.signal }).then(
      () => undefined,
      (error: unknown) => (isLoop(error) ? error : undefined),
    );
  }

  /**
   * Logs an error if two endpoints belong to separately bootstrapped clusters. The check runs when two endpoints report the same member id.
   * A matching id alone is not proof, because one member can have two addresses.
   */
  private reportSeparateStores(member: Member, id: bigint | undefined): void {
    member.id = id;
    const sameIdMember = this.all.find((other) => other !== member && other.id === id && other.state === "healthy");
    if (sameIdMember === undefined || id === undefined) return;
    void proveSeparate([sameIdMember.storeCalls(), member.storeCalls()], false).then((reason) => {
      if (reason !== undefined)
        this.options.logger.error(separateStoresMessage([sameIdMember.endpoint, member.endpoint], reason));
    });
  }

  private setState(member: Member, state: State, error?: unknown, occasion?: "first"): void {
    if (state === "healthy") member.lastHealthyMs = performance.now();
    const isLooping = isLoop(error);
    if (member.state === state && occasion === undefined && (member.isLooping || !isLooping)) return;
    if (state !== "unreachable" && !this.isAnyReachable()) this.outageEndedMs = performance.now();
    member.state = state;
    member.isLooping = isLooping;
    // Close the connections of a looping endpoint. Shared watches and lease renewals carry no loop-detection header, so in a loop they
    // would wait for each other forever.
    if (isLooping) member.closeConnections(() => true);
    if (member === this.selected) this.selectionChangedMs = performance.now();
    const { logger } = this.options;
    const { endpoint } = member;
    if (state === "healthy") logger.info("member is healthy", { endpoint });
    else if (isLooping) logger.warn("endpoint leads back to this proxy and is not used", { endpoint });
    else logger.warn("member is unavailable", { endpoint, state, error: error instanceof Error ? error.message : "" });
    this.wakeWaiters();
  }

  /**
   * Updates the endpoints from the member list. A cluster may advertise addresses that are unreachable from this proxy, or the proxy's own
   * address. To avoid losing access to the cluster, an endpoint that is not in the member list is retained in two cases:
   *
   * - The endpoint is healthy.
   * - The endpoint was configured at startup, and the member list is unusable: none of its endpoints is healthy, or one leads back to this
   *   proxy.
   */
  private sync(from: Member, list: MemberListResponse): void {
    const { endpoints, syncMs, settings, logger } = this.options;
    if (syncMs === 0 || performance.now() - this.syncedMs < syncMs) return;
    this.syncedMs = performance.now();
    const listed = new Set(
      list.members.flatMap(({ isLearner, clientURLs }) => (isLearner ? [] : clientURLs.map(withoutSecrets))),
    );
    const known = this.all.filter(({ endpoint }) => listed.has(endpoint));
    const isUsable = known.some(({ state }) => state === "healthy") && !known.some(({ isLooping }) => isLooping);
    const retained = this.all.filter(
      ({ endpoint, state }) =>
        listed.delete(endpoint) || state === "healthy" || (!isUsable && endpoints.includes(endpoint)),
    );
    const added = [...listed].flatMap((endpoint) => {
      if (this.candidates.has(endpoint)) return [];
      try {
        return [new Member(endpoint, settings)];
      } catch (error) {
        logger.warn("member advertises an invalid endpoint", { endpoint, error: String(error) });
        return [];
      }
    });
    for (const member of this.all) if (!retained.includes(member)) member.close();
    this.all = retained;
    for (const member of added) void this.addIfSameStore(from, member);
  }

  /** Behind a tunnel, an advertised address may lead to another store with the same IDs. */
  private async addIfSameStore(from: Member, member: Member): Promise<void> {
    const { endpoint } = member;
    const { signal } = this.closing;
    const unlink = onAbort(signal, () => member.close());
    this.candidates.add(endpoint);
    // This request only connects. If it fails, so does the comparison.
    await member.list({ metadata: viaThisProxy, signal }).catch(() => undefined);
    const match = await matchStore({ ...from.storeCalls(), advanceLog: () => from.advanceLog() }, member.storeCalls());
    unlink();
    if (signal.aborted) return;
    if (match === "same") {
      this.all.push(member);
      void this.keepProbing(member);
    } else {
      member.close();
      this.options.logger.warn("an advertised endpoint is not used", { endpoint, reason: mismatchTexts[match] });
      await sleep(refusedMs, signal);
    }
    this.candidates.delete(endpoint);
  }
}

const authErrorCodes: readonly number[] = [Code.INVALID_ARGUMENT, Code.UNAUTHENTICATED, Code.PERMISSION_DENIED];
const withLeader: Metadata = { ...viaThisProxy, hasleader: "true" };

const upstreamWatch: typeof streamMethods.watch = { ...streamMethods.watch, decode: decodeUpstreamResponse };

/**
 * Returns the member state that a probe error implies. An auth error means "healthy", because a learner or a member without a leader would
 * have rejected the probe before checking auth.
 */
function stateFromProbeError(error: unknown): State {
  if (!(error instanceof TransportError)) return "unreachable";
  if (isFromLearner(error)) return "learner";
  if (error.message === status.NoLeader.message) return "leaderless";
  return authErrorCodes.includes(error.grpcStatus) ? "healthy" : "unreachable";
}

/** Marks a stream as this proxy's, so that a member can show that its client is a proxy. */
function streamOptions(options: ForwardOptions): ForwardOptions & { readonly deadlineMs: undefined } {
  return { ...options, metadata: { ...viaThisProxy, ...options.metadata }, deadlineMs: undefined };
}
