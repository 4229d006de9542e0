/**
 * Endpoint selection, retries and failover for a call that does not complete on the fast path (see `Calls`).
 *
 * **Endpoint selection.** By default, writes go to the leader and reads are distributed round-robin. `routing` and `target` override this.
 * Serializable reads stick to one member so that they are monotonic. Learners and recently failed endpoints are tried last.
 *
 * The client learns the leader from Status responses and response headers. A wrong guess costs an extra hop but never fails the call. When
 * the connection to the leader breaks, writes wait up to 3 s for a new leader. Otherwise a follower would forward them to the dead leader
 * and block for 7 s.
 *
 * **Retries.** `retry.ts` classifies each failure. Reads are retried on any endpoint. A write is retried only if it was never sent, or if a
 * server rejected it before applying it. If a write's response is lost, the call fails with the outcome "unknown". The "idempotent" retry
 * mode resends that write instead. If the call still fails, its outcome is "unknown". `lost-response.ts` determines the result of a retried
 * conditional transaction.
 *
 * A retry on another endpoint starts immediately. Once all endpoints have failed, the call backs off and continues until its deadline. If
 * the client has never connected, a permanent failure such as a wrong certificate ends the call without backoff. Once the client has
 * connected, the same failure is retried like an outage, because an expired certificate may be renewed.
 *
 * **Cluster identity.** A misconfigured endpoint may belong to another cluster and must receive no writes. Before the first write, the
 * client requests Status from all endpoints and adopts the cluster that most of them report. With one endpoint or pinned routing, it adopts
 * the first cluster that responds. A write is sent only on a connection whose cluster is known, which costs one Status request per
 * reconnect. A response from another cluster is discarded unless the caller targeted that endpoint.
 *
 * **Moves.** The successor of a cluster that has moved is the only other cluster that the client accepts. See `follow-move.ts`.
 *
 * **Store check.** Unrelated clusters can have the same cluster ID. `separate-stores-check.ts` detects endpoints that lead to such separate
 * stores.
 */
import type { ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { backoffMs } from "../../base/async/timers.js";
import { isError } from "../../base/error-values.js";
import { throwIfAborted } from "../../base/stack-traces.js";
import { type EtcdError, isEtcdError } from "../errors.js";
import { StalledReadError, sendWithStallCheck } from "../transport/auth-tokens.js";
import type { Channel, Endpoint } from "../transport/endpoint-balancer.js";
import {
  type Connection,
  deadlineEarlyMsMax,
  type Method,
  type MethodFacts,
  TransportError,
  type WireCall,
} from "../transport/transport.js";
import type { CallScope } from "./call-deadline.js";
import {
  abortedByCaller,
  asUnknown,
  type CallFacts,
  clientClosed,
  type RequestDescription,
  timedOut,
  toCallError,
  unknownMember,
} from "./call-errors.js";
import { type ClientContext, ForeignClusterError } from "./client-context.js";
import { connectEndpoint, LostConnectRace } from "./connect-race.js";
import type { CallOptions, Target } from "./options.js";
import {
  asFenced,
  classifyFailure,
  type FailureClassification,
  isPermanent,
  mayBeFence,
  type RetryContext,
} from "./retry.js";
import { authMethods, isLocalRead, kvMethods, queues, sdkMethodName, streamMethods } from "./rpc-table.js";

/** Maximum time to retry a write that gets "no leader". Lets an election finish, but fails a call to a minority partition quickly. */
const leaderlessMsMax = 600;
/** An endpoint that sends no response at all for this long after a request is considered unreachable. */
const unresponsiveMsMin = 1_000;

const servedAfterMove: ReadonlySet<string> = new Set([
  authMethods.authenticate.path,
  streamMethods.leaseKeepAlive.path,
]);
/** An error is attributed to a fence that was seen this long before the request, unless a real alarm is listed. */
const fenceAgeMsMax = 5_000;
const movedMessage = "the cluster has moved, and this address does not lead to the new cluster yet";

/** Internal options that other parts of the SDK can add to the caller's options. */
export interface AttemptOptions extends CallOptions {
  /** When this signal aborts, no new attempts start. An attempt that is already in flight continues. */
  readonly sendWhile?: AbortSignal | undefined;
  /** The caller's original timeout, shown in error messages. Set when `timeoutMs` holds only the remaining time. */
  readonly totalMs?: number;
}

/** The first attempt of a call, sent on the fast path. */
export interface FastPathAttempt {
  readonly sentAtMs: number;
  readonly token: string | undefined;
  readonly responsesBefore: number;
}

/** The retry state of one call or stream. Each attempt calls `choose`, `prepare`, and then `succeeded` or `recover`. */
export class Attempts {
  /** The error of the first attempt whose outcome is "unknown", meaning that the write may have been applied. */
  ambiguousError: EtcdError | undefined;
  /** When the last attempt was handed to the transport, on the client's clock. */
  sentAtMs = 0;
  private request: RequestDescription;
  /** This is a `#` field so that logging an object that references it, such as a watch, cannot print the credentials. */
  readonly #context: ClientContext;
  private readonly method: MethodFacts;
  private readonly options: AttemptOptions;
  private readonly target: Target;
  private readonly scope: CallScope;
  private count = 0;
  /** Endpoints that have failed during this call. */
  private readonly avoid = new Set<Endpoint>();
  /** An endpoint that connected before the chosen endpoint did. The next attempt uses it. */
  private next: Endpoint | undefined;
  private inFlight = false;
  private everSent = false;
  /** True once an attempt has failed with the outcome "unknown". */
  private isAmbiguous = false;
  private tokenRejections = 0;
  private hasStalled = false;
  #token: string | undefined;
  /** The endpoint's response count before the attempt. */
  private responsesBefore = 0;
  /** The highest revision that the client had seen before the attempt. */
  private revisionBefore = 0n;
  private backoffCount = 0;
  private refusal: string | undefined;
  /** When a member first reported that there is no leader. */
  private leaderlessSinceMs: number | undefined;

  constructor(context: ClientContext, method: MethodFacts, options: AttemptOptions, scope: CallScope) {
    this.#context = context;
    this.method = method;
    this.options = options;
    this.target = options.target ?? "any";
    this.scope = scope;
    const { path } = method;
    this.request = { path, called: sdkMethodName(path), requestBytesMax: context.settings.requestBytesMax };
  }

  /** Records the request's name and size for error messages. */
  describe<Req>(method: Method<Req, unknown>, message: Req): void {
    const { called = this.request.called } = method;
    this.request = { ...this.request, called, bytes: () => method.encode(message).length };
  }

  /** Aborts when the caller aborts the call or the client closes. */
  get signal(): AbortSignal {
    return this.scope.signal;
  }

  /** Discards the last attempt's token after a server rejected it. */
  dropToken(): void {
    this.#context.credentials.drop(this.#token);
  }

  /** Replaces the last attempt's token. Called when a server did not respond to a request with that token. */
  renewToken(): void {
    void this.#context.credentials.renew(this.#token);
  }

  /** Waits for `response`. A fenced etcd serves reads from data that may be outdated, so a read may also wait for a lookup of the fence. */
  unlessMoved<Res>(response: Promise<Res>, endpoint: Endpoint, connection: Connection, wire: WireCall): Promise<Res> {
    const { moves } = this.#context;
    if (!this.followsMoves || !moves.isOverdue(this.method)) return response;
    const lookup = moves.lookUpNotice(endpoint, connection, wire);
    return response.then(async (result) => {
      const failure = await this.scope.within(lookup);
      this.checkBounds();
      if (failure !== undefined) throw failure;
      return result;
    });
  }

  /** Sends an attempt. A range read without a deadline is resent once if it stalls, because etcd can hang on a stale token. */
  send<Req, Res>(connection: Connection, method: Method<Req, Res>, message: Req, wire: WireCall): Promise<Res> {
    const { credentials } = this.#context;
    const isReadWithoutDeadline = wire.deadlineMs === undefined && method.path === kvMethods.range.path;
    if (!isReadWithoutDeadline || this.hasStalled || !credentials.isRenewable(this.#token))
      return connection.unary(method, message, wire);
    return sendWithStallCheck(credentials, wire, (bounded) => connection.unary(method, message, bounded));
  }

  /** Records a failed fast-path attempt as the first attempt. Call `recover` next. */
  adopt({ sentAtMs, token, responsesBefore }: FastPathAttempt): void {
    this.count = 1;
    this.inFlight = true;
    this.sentAtMs = sentAtMs;
    this.#token = token;
    this.responsesBefore = responsesBefore;
  }

  /**
   * Returns the endpoint to try next. If the leader was lost, a call that is routed to the leader first waits for a new leader. If
   * `leaders` is "known-only", the call uses a follower instead of waiting.
   */
  async choose(leaders: "awaited" | "known-only" = "awaited"): Promise<Endpoint> {
    this.checkBounds();
    const { next } = this;
    this.next = undefined;
    if (next !== undefined) return next;
    await this.waitFor(this.#context.pendingDiscovery(this.target, this.method));
    while (this.#context.endpoints.size === 0) {
      await this.backOff();
      await this.waitFor(this.#context.pendingDiscovery(this.target, this.method));
    }
    const skipsWait = leaders === "known-only" && this.#context.leader.awaitsSuccessor;
    if (!skipsWait) await this.waitFor(this.#context.leaderSearch(this.target, this.method));
    return this.pick() ?? (await this.findMember());
  }

  /** Connects if necessary and returns the connection and call options. After this, the request counts as sent. */
  async prepare(endpoint: Endpoint, channel: Channel): Promise<{ connection: Connection; wire: WireCall }> {
    this.count++;
    this.inFlight = false;
    if (this.needsLook(endpoint)) await this.refuseUnlessCurrent(endpoint);
    const connection = endpoint.connection(channel);
    if (!connection.isReady()) await this.connect(endpoint, channel);
    if (this.method.kind === "write") await this.verify(endpoint);
    if (!this.#context.storeCheck.isClear) await this.refuseSeparateStores();
    const token = this.#context.token(this.method.path);
    this.#token = token instanceof Promise ? await this.scope.within(token) : token;
    const { storeCheck, statusProbe, settings } = this.#context;
    // etcd may never respond if the token was issued by a separate store, so finish the store check before sending a token.
    if (this.#token !== undefined && settings.routing !== "pinned" && this.isStoreChecked) {
      storeCheck.countMembersOnce(endpoint);
      if (!storeCheck.isClear) await this.refuseSeparateStores();
    }
    this.checkBounds();
    this.inFlight = true;
    this.responsesBefore = endpoint.responseCount;
    this.revisionBefore = storeCheck.revision;
    const isUnverifiedRead = !statusProbe.isSettled && settings.routing === "spread" && this.method.kind === "read";
    if (isUnverifiedRead && channel === "calls" && this.isStoreChecked) storeCheck.countMembersOnce(endpoint);
    this.sentAtMs = settings.clock.now();
    const remainingMs = this.scope.remainingMs();
    return {
      connection,
      wire: {
        metadata: this.#context.metadata(this.method, this.#token, this.options),
        deadlineMs: remainingMs === Number.POSITIVE_INFINITY ? undefined : remainingMs,
        isPatient: this.options.timeoutMs === undefined && this.#context.settings.hasDefaultTimeout,
        signal: this.scope.signal,
      },
    };
  }

  /** Records a response. Throws if the response must not reach the application, and that error should then be passed to `recover`. */
  succeeded(endpoint: Endpoint, response: unknown, channel: Channel): void {
    const header = getResponseHeader(response);
    // A read that targets a specific endpoint accepts a response from any cluster.
    if (typeof this.target === "object" && "endpoint" in this.target && this.method.kind !== "write") {
      this.#context.acceptUnchecked(endpoint, header);
      return;
    }
    this.#context.accept(endpoint, header, this.method, channel);
    this.#context.storeCheck.observeResponse(endpoint, header, this.method, this.revisionBefore);
    if (isLocalRead(this.method)) this.#context.checkReadOrder(endpoint, header);
  }

  /** Waits for the store check, if one is running. Throws if the endpoints lead to separate stores that have the same cluster ID. */
  async refuseSeparateStores(): Promise<void> {
    if (!this.isStoreChecked) return;
    const { storeCheck } = this.#context;
    await this.waitFor(storeCheck.pending());
    const refusal = storeCheck.refusal();
    if (refusal !== undefined) throw refusal;
  }

  private get followsMoves(): boolean {
    return this.#context.settings.followMoves && !(typeof this.target === "object" && "endpoint" in this.target);
  }

  /** A cluster that has moved still serves local reads and logins. So it does renewals, if it is etcd, whose guard then renews the copies. */
  private needsLook(endpoint: Endpoint): boolean {
    const { endpoints, moves } = this.#context;
    if (!moves.hasMoved) return endpoints.isForeign(endpoint) && this.followsMoves;
    const isServed = this.method.leader === "irrelevant" || servedAfterMove.has(this.method.path);
    return (!isServed || endpoints.isForeign(endpoint)) && this.followsMoves;
  }

  /** Throws TransportError unless the endpoint leads to the cluster that has the client's data now. */
  private async refuseUnlessCurrent(endpoint: Endpoint): Promise<void> {
    const { endpoints, moves } = this.#context;
    const finding = (await this.scope.within(moves.look()))?.get(endpoint) ?? "unknown";
    this.checkBounds();
    const isFinal = finding === "foreign" && endpoints.all().every((one) => endpoints.isForeign(one));
    if (isFinal) throw new ForeignClusterError(endpoint, endpoints.clusterId, false, true);
    if (finding === "moved" || (finding === "unknown" && moves.hasMoved))
      throw new TransportError(movedMessage, { grpcStatus: Code.UNAVAILABLE, sent: false });
    if (endpoints.isForeign(endpoint)) throw new ForeignClusterError(endpoint, endpoints.clusterId, false);
  }

  /** Lists the alarms to distinguish a fence from a real alarm. */
  private async classifyFence(endpoint: Endpoint, failure: FailureClassification): Promise<FailureClassification> {
    const { moves } = this.#context;
    const finding = (await this.scope.within(moves.look()))?.get(endpoint) ?? "unknown";
    // The fence may have been lifted since, or the address switched.
    const isFenced =
      failure.code === "Other" || (finding !== "alarm" && moves.fencedAtMs >= this.sentAtMs - fenceAgeMsMax);
    if (!isFenced && (finding !== "unknown" || failure.code === "NoSpace")) return failure;
    this.refusal = `${endpoint.name}: ${isFenced && failure.code !== "Other" ? "a cutover has fenced the cluster" : failure.serverMessage}`;
    return asFenced(failure, isFenced, this.retryContext(endpoint));
  }

  /** Whether the store check applies. It skips calls to a specific endpoint, and Authenticate, which those calls may need. */
  private get isStoreChecked(): boolean {
    const targetsEndpoint = typeof this.target === "object" && "endpoint" in this.target;
    return !targetsEndpoint && this.method.path !== authMethods.authenticate.path;
  }

  /** Handles a failed attempt. Resolves when the next attempt may start, or throws the EtcdError that ends the call. */
  async recover(endpoint: Endpoint, error: unknown, repeat: "may-repeat" | "never" = "may-repeat"): Promise<void> {
    if (!(error instanceof TransportError)) return this.recoverLogin(error);
    if (error instanceof LostConnectRace) {
      endpoint.lateAtMs = this.#context.settings.clock.now();
      this.next = error.by;
      return;
    }
    this.hasStalled ||= error instanceof StalledReadError;
    this.inFlight &&= error.sent;
    this.everSent ||= this.inFlight;
    this.checkBounds(endpoint, error);
    let classification = this.classify(endpoint, error);
    if (this.followsMoves && mayBeFence(error)) classification = await this.classifyFence(endpoint, classification);
    this.isAmbiguous ||= classification.outcome === "unknown";
    if (this.isAmbiguous) this.ambiguousError ??= this.failure(classification, endpoint, error);
    if (classification.serverMessage === "" && !(error instanceof ForeignClusterError))
      this.#context.markFailed(endpoint, error);
    this.inFlight = false;
    const exhausted = !this.scope.endless && this.count >= this.#context.settings.retry.maxAttempts;
    if (repeat === "never" || exhausted || !(await this.remedy(classification, endpoint, error))) {
      throw this.failure(classification, endpoint, error);
    }
  }

  /** Handles an error thrown before the request was sent. A transient login failure is retried like any other read. */
  private async recoverLogin(error: unknown): Promise<void> {
    if (!isEtcdError(error)) throw error;
    this.checkBounds();
    if (!error.retryable) throw this.isAmbiguous ? asUnknown(error) : error;
    await this.backOff();
  }

  private classify(endpoint: Endpoint, error: TransportError): FailureClassification {
    if (!(error instanceof ForeignClusterError)) return classifyFailure(error, this.retryContext(endpoint));
    const outcome = error.sent && this.method.kind !== "read" ? "unknown" : "not-applied";
    const remedy = outcome === "unknown" ? "stop" : "elsewhere";
    // The next attempt finds out whether that cluster is the successor.
    return { code: "WrongCluster", outcome, remedy, passing: this.followsMoves && !error.lasting, serverMessage: "" };
  }

  private retryContext(endpoint: Endpoint): RetryContext {
    const { kind, path } = this.method;
    const { credentials, endpoints } = this.#context;
    const { wasConnected } = typeof this.target === "object" ? endpoint : endpoints;
    const { canRefresh, usesTokens } = credentials;
    const mode = this.options.retry ?? "safe";
    return { kind, mode, canRefresh, usesTokens, queues: queues(path), wasConnected };
  }

  private failure(classification: FailureClassification, endpoint: Endpoint, cause: TransportError): EtcdError {
    const outcome = this.isAmbiguous ? "unknown" : classification.outcome;
    return toCallError(this.request, classification, { outcome, endpoint: endpoint.name, attempts: this.count }, cause);
  }

  /** Applies the remedy for a failure. Returns false if the call must fail. */
  private async remedy(
    classification: FailureClassification,
    endpoint: Endpoint,
    error: TransportError,
  ): Promise<boolean> {
    const { remedy, code } = classification;
    switch (remedy) {
      case "stop":
        return false;
      case "refresh":
        // An etcd follower rejects a new token until it has applied the login, so that token gets more attempts.
        if (++this.tokenRejections > (code === "InvalidAuthToken" ? 5 : 1)) return false;
        await (this.tokenRejections === 1 ? this.dropToken() : this.backOff());
        return true;
      case "no-leader":
        this.refusal = `${endpoint.name} reported no leader`;
        this.#context.publishUnhealthy(endpoint, error, this.count);
        if (this.method.kind !== "read" && this.isLeaderlessTooLong()) return false;
        await this.failOver(endpoint, this.leaderlessMsLeft());
        return true;
      case "again":
        if (code === "TooManyRequests") {
          this.refusal = `${endpoint.name} reported too many requests`;
          this.#context.publishUnhealthy(endpoint, error, this.count);
        }
        await this.backOff();
        return true;
      case "elsewhere":
        if (code === "NotLeader") {
          this.#context.leader.forget();
          if (this.isLeaderlessTooLong()) return false;
        }
        if (code === "NotSupportedForLearner") this.#context.statusProbe.mark(endpoint, "learner");
        // These errors are permanent, so the call fails once it has tried every endpoint.
        if (isPermanent(classification) && !this.hasOtherEndpoints(endpoint)) return false;
        await this.failOver(endpoint);
        return true;
    }
  }

  private isLeaderlessTooLong(): boolean {
    this.leaderlessSinceMs ??= this.#context.settings.clock.now();
    return this.leaderlessMsLeft() <= 0;
  }

  /** Returns the time left to retry without a leader. Infinity if the call is `endless` or has not seen a "no leader" error. */
  private leaderlessMsLeft(): number {
    if (this.leaderlessSinceMs === undefined || this.scope.endless) return Number.POSITIVE_INFINITY;
    return this.leaderlessSinceMs + leaderlessMsMax - this.#context.settings.clock.now();
  }

  private hasOtherEndpoints(endpoint: Endpoint): boolean {
    const fixed = typeof this.target === "object";
    return !fixed && this.#context.endpoints.all().some((other) => other !== endpoint && this.isUntried(other));
  }

  private isUntried(endpoint: Endpoint): boolean {
    return !this.avoid.has(endpoint) && !this.#context.endpoints.isForeign(endpoint);
  }

  /** Excludes the endpoint from the next attempts. Once all endpoints are excluded, backs off for at most `pauseMsMax` and starts over. */
  private async failOver(endpoint: Endpoint, pauseMsMax = Number.POSITIVE_INFINITY): Promise<void> {
    this.avoid.add(endpoint);
    if (this.hasOtherEndpoints(endpoint)) return;
    this.avoid.clear();
    this.#context.endpoints.refreshFromDns();
    // An endpoint that was foreign may lead to the successor by now.
    if (this.#context.endpoints.hasForeign) this.#context.moves.pollSoon(0);
    await this.backOff(pauseMsMax);
  }

  private async backOff(msMax = Number.POSITIVE_INFINITY): Promise<void> {
    const backoff = backoffMs(this.#context.settings.retry, this.backoffCount++, 1);
    await this.scope.sleep(Math.max(0, Math.min(backoff, msMax)));
    this.checkBounds();
  }

  /** Waits for `pending`, if given, subject to the call's deadline and signals. */
  private async waitFor(pending: Promise<void> | undefined): Promise<void> {
    if (pending === undefined) return;
    await this.scope.within(pending);
    this.checkBounds();
  }

  /** Returns the endpoints that this call can use. A timeout error lists the failures of only these endpoints. */
  private eligibleEndpoints(): readonly Endpoint[] {
    const one = typeof this.target === "object" ? this.pick() : undefined;
    return one === undefined ? this.#context.endpoints.all() : [one];
  }

  private pick(): Endpoint | undefined {
    const leader = this.#context.leaderFor(this.target, this.method);
    try {
      const policy = this.#context.policyFor(this.method);
      return this.#context.endpoints.pick({ target: this.target, leader, avoid: this.avoid, policy });
    } catch (error) {
      throw this.isAmbiguous && isEtcdError(error) ? asUnknown(error) : error;
    }
  }

  /** Finds the endpoint of the target member. Probes all endpoints until the member is found or every endpoint has responded. */
  private async findMember(): Promise<Endpoint> {
    const { target } = this;
    const context = this.#context;
    for (;;) {
      await this.waitFor(context.probeAll());
      const found = this.pick();
      if (found !== undefined) return found;
      const known = context.endpoints.all().every((endpoint) => endpoint.failure === undefined);
      if (known && typeof target === "object" && "memberId" in target) {
        throw unknownMember(target.memberId, this.callDetails(undefined));
      }
      await this.backOff();
    }
  }

  private async connect(endpoint: Endpoint, channel: Channel): Promise<void> {
    const { settings, endpoints } = this.#context;
    this.scope.hasWaited = true;
    await connectEndpoint(endpoint, {
      channel,
      alternatives: typeof this.target === "object" ? [] : endpoints.alternativesTo(endpoint, this.avoid),
      timeoutMs: Math.min(settings.connectTimeoutMs, this.scope.remainingMs()),
      isOver: () => this.scope.remainingMs() === 0,
      signals: [this.scope.signal, this.options.sendWhile],
    });
  }

  /** Verifies, before a write, that the endpoint belongs to the client's cluster. */
  private async verify(endpoint: Endpoint): Promise<void> {
    const { endpoints, statusProbe } = this.#context;
    const probe = statusProbe.verified(endpoint);
    if (probe !== undefined) {
      const failure = (await this.scope.within(probe))?.failure;
      this.checkBounds();
      if (failure instanceof TransportError && !endpoint.verified) throw toUnsentError(failure);
    }
    if (endpoints.isForeign(endpoint)) throw new ForeignClusterError(endpoint, endpoints.clusterId, false);
  }

  private callDetails(endpoint: Endpoint | undefined): CallFacts {
    const mayBeApplied = this.method.kind !== "read" && (this.inFlight || this.isAmbiguous);
    return { outcome: mayBeApplied ? "unknown" : "not-applied", endpoint: endpoint?.name, attempts: this.count };
  }

  /** Throws if the client is closed, the caller aborted, or the deadline has passed. Treats a slightly early server timeout as final. */
  private checkBounds(endpoint?: Endpoint, error?: TransportError): void {
    const { request, scope } = this;
    const context = this.#context;
    if (context.closing.aborted) throw clientClosed(request, this.callDetails(endpoint), error);
    if (scope.signal.aborted) {
      if (isTimeout(scope.signal.reason)) this.renewAfterTimeout();
      throw abortedByCaller(request.called, scope.signal.reason, this.callDetails(endpoint));
    }
    // If `sendWhile` has aborted, throw its abort reason, but only if the request was definitely not applied.
    const { sendWhile } = this.options;
    if (sendWhile !== undefined && !this.inFlight && !this.isAmbiguous) throwIfAborted(sendWhile);
    const earlyMs = error?.grpcStatus === Code.DEADLINE_EXCEEDED ? deadlineEarlyMsMax : 0;
    if (scope.remainingMs() > earlyMs) return;
    this.renewAfterTimeout();
    if (error !== undefined && endpoint !== undefined && this.isAtFault(endpoint, error))
      context.markFailed(endpoint, error);
    const wasSent = this.everSent || this.inFlight;
    const triedInVain = !wasSent && (scope.hasWaited || error !== undefined || this.count > 1);
    const bounds = { timeoutMs: scope.timeoutMs, totalMs: this.options.totalMs, triedInVain };
    const causes = {
      eligibleEndpoints: this.eligibleEndpoints(),
      lookupFailure: context.endpoints.lookupFailure,
      refusal: this.refusal,
      cause: error,
      nowMs: context.settings.clock.now(),
    };
    throw timedOut(request, bounds, this.callDetails(endpoint), causes);
  }

  /** Renews the token after a timeout. A stale token may have stalled this call or the Status request before it. */
  private renewAfterTimeout(): void {
    const { credentials, state } = this.#context;
    if (state === "connected" && !queues(this.method.path)) void credentials.renew(this.#token ?? credentials.current);
  }

  /** Whether the endpoint caused the timeout: it was unreachable, or has sent no response since the request. */
  private isAtFault(endpoint: Endpoint, error: TransportError): boolean {
    // Keep an earlier failure, which is more informative than a timeout.
    if (!error.sent) return endpoint.failure === undefined || error.grpcStatus !== Code.DEADLINE_EXCEEDED;
    const waitedMs = this.#context.settings.clock.now() - this.sentAtMs;
    return waitedMs >= unresponsiveMsMin && endpoint.responseCount === this.responsesBefore;
  }
}

/** Whether `reason` comes from `AbortSignal.timeout`. */
function isTimeout(reason: unknown): boolean {
  return isError(reason) && reason.name === "TimeoutError";
}

/** Converts a failure of the Status request that precedes a write into a failure of the unsent write. */
function toUnsentError({ message, grpcStatus, lasting, cause }: TransportError): TransportError {
  return new TransportError(message, { grpcStatus, sent: false, lasting, cause });
}

/** Returns the response header. Every etcd response has a header, except the health check response. */
export function getResponseHeader(response: unknown): ResponseHeader | undefined {
  if (typeof response !== "object" || response === null || !("header" in response)) return undefined;
  return response.header as ResponseHeader | undefined;
}
