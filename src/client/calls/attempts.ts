/**
 * A call's way through failures. `Calls` makes one {@link Attempts} for each call that cannot be answered on the quick way.
 *
 * **Which endpoint.** With several endpoints, writes go to the leader, since any other member would only pass them on, and
 * reads take turns; `routing` and `target` change that. Serializable reads stay with one member, so that they do not go
 * back in time. Endpoints that failed lately, learners, and those that have failed this very call come last. The leader is
 * known from Status and from the headers of answers. It is advice: a wrong one costs a detour and never the call. When the
 * connection to the leader breaks, writes wait up to 3 s for its successor, because a follower would hold them for the dead
 * leader until its own timeout of 7 s.
 *
 * **When it is sent again, and why a write is never applied twice.** `retry.ts` says of each failure what became of the
 * request, and what helps. Reads are repeated anywhere. A write is sent again only on proof that it was not applied: it never
 * left this process, or a server refused it before it acted. A lost answer proves nothing, so the call ends there with the
 * outcome "unknown". Only a caller that allows a second application (`retry: "idempotent"`) has it sent again; from then on
 * every error of the call says "unknown", and `lost-answer.ts` finds out what became of a guarded transaction. Other endpoints
 * are tried at once; when all have failed, a random pause comes first, longer each time. What ends a call is its deadline. A
 * failure that waiting does not mend, such as a wrong certificate, ends it at once if there has been no connection before; later
 * it is an outage like any other, since certificates run out and are renewed.
 *
 * **Which cluster.** An endpoint may lead to another cluster by mistake, and no write may go there, even if it stands first
 * in the list. So all endpoints are asked for their Status before the first write at the latest: the cluster of most of them is the
 * client's. A write is sent only on a connection whose cluster is known, which costs one Status after each reconnect.
 * Answers name their cluster, too, and one of another cluster does not reach the caller, unless it asked that endpoint by
 * name. A client with one endpoint, or with pinned routing, takes the cluster that answers first. Separate stores that
 * share a cluster id are the subject of `store-check.ts`.
 */
import type { ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { throwIfAborted } from "../../base/stacks.js";
import { type EtcdError, isEtcdError, type Outcome } from "../errors.js";
import { HeldRead, unlessHeld } from "../transport/credentials.js";
import type { Channel, Endpoint } from "../transport/endpoints.js";
import {
  type Connection,
  deadlineEarlyMsMax,
  type Method,
  type MethodFacts,
  TransportError,
  type WireCall,
} from "../transport/transport.js";
import { connectEndpoint, Overtaken } from "./connecting.js";
import { type ClientContext, ForeignAnswer } from "./context.js";
import {
  asUnknown,
  type CallFacts,
  clientClosed,
  type Described,
  failureOf,
  givenUp,
  timedOut,
  unknownMember,
} from "./failures.js";
import { authMethods, calledFor, kvMethods, queues, serializableRange } from "./methods.js";
import type { CallOptions, Target } from "./options.js";
import { backoffMs, type Judgement, judge } from "./retry.js";
import type { CallScope } from "./scope.js";

/**
 * How long a write goes from member to member while they say "no leader". They say it at once, so a call to a minority
 * fails fast, and an election that is nearly over is waited out.
 */
const leaderlessMsMax = 600;
/** An endpoint that has answered nothing for so long after a request is taken for unreachable. */
const unansweredMsMin = 1_000;

/** What other parts of the SDK may add to a caller's options. */
export interface AttemptOptions extends CallOptions {
  /** Only while this has not aborted may the call be sent; what is under way when it aborts goes on. */
  readonly sendWhile?: AbortSignal | undefined;
  /** The caller's time limit, which an error names, if `timeoutMs` is only the rest of it. */
  readonly totalMs?: number;
}

/** The first attempt of a call that was sent on the quick way. */
export interface QuickAttempt {
  readonly sentAtMs: number;
  readonly token: string | undefined;
  readonly answersBefore: number;
}

/** The attempts at one call, or at one stream: `choose`, `prepare`, then `succeeded` or `recover`, and again. */
export class Attempts {
  /** The first failure that left it open whether the write was applied, if there was one and the call went on. */
  doubt: EtcdError | undefined;
  /** When the last attempt was handed to the transport, on the client's clock. */
  sentAtMs = 0;
  private request: Described;
  /** Knows the secrets of the client, which printing a watch must not show. */
  readonly #context: ClientContext;
  private readonly method: MethodFacts;
  private readonly options: AttemptOptions;
  private readonly target: Target;
  private readonly scope: CallScope;
  private count = 0;
  /** Endpoints that have failed this call. */
  private readonly avoid = new Set<Endpoint>();
  /** Where the next attempt goes, since it is connected. */
  private next: Endpoint | undefined;
  private inFlight = false;
  private everSent = false;
  /** True once an attempt failed in a way that leaves it open whether the write was applied. */
  private doubtful = false;
  private tokenRefreshed = false;
  private wasHeld = false;
  #token: string | undefined;
  /** How many answers the endpoint had given before the attempt. */
  private answersBefore = 0;
  /** The highest revision that the client had seen before the attempt. */
  private revisionBefore = 0n;
  private pauses = 0;
  /** When a member first said that there is no leader. */
  private leaderlessSinceMs: number | undefined;

  constructor(context: ClientContext, method: MethodFacts, options: AttemptOptions, scope: CallScope) {
    this.#context = context;
    this.method = method;
    this.options = options;
    this.target = options.target ?? "any";
    this.scope = scope;
    const { path } = method;
    this.request = { path, called: calledFor(path), requestBytesMax: context.settings.requestBytesMax };
  }

  /** Lets errors speak of the request. */
  describe<Req>(method: Method<Req, unknown>, message: Req): void {
    const { called = this.request.called } = method;
    this.request = { ...this.request, called, bytes: () => method.encode(message).length };
  }

  /** Aborts when the call is over for its caller or for the client. */
  get signal(): AbortSignal {
    return this.scope.signal;
  }

  /** Forgets the token of the last attempt, which a server refused. */
  dropToken(): void {
    this.#context.credentials.drop(this.#token);
  }

  /** Replaces the token of the last attempt, which a server left unanswered. */
  renewToken(): void {
    void this.#context.credentials.renew(this.#token);
  }

  /** Sends an attempt. A read of keys without a deadline is cancelled, once, if its token seems to keep it from being answered. */
  send<Req, Res>(connection: Connection, method: Method<Req, Res>, message: Req, wire: WireCall): Promise<Res> {
    const { credentials } = this.#context;
    const isEndlessRead = wire.deadlineMs === undefined && method.path === kvMethods.range.path;
    if (!isEndlessRead || this.wasHeld || !credentials.isRenewable(this.#token))
      return connection.unary(method, message, wire);
    return unlessHeld(credentials, wire, (bounded) => connection.unary(method, message, bounded));
  }

  /** Counts an attempt that was sent and failed before this object was made; `recover` comes next. */
  adopt({ sentAtMs, token, answersBefore }: QuickAttempt): void {
    this.count = 1;
    this.inFlight = true;
    this.sentAtMs = sentAtMs;
    this.#token = token;
    this.answersBefore = answersBefore;
  }

  /**
   * The endpoint to try next. After the loss of a leader this waits for its successor. With "known-only" it does not, for
   * calls to which a follower that serves now is worth more than a leader that comes late.
   */
  async choose(leaders: "awaited" | "known-only" = "awaited"): Promise<Endpoint> {
    this.checkBounds();
    const { next } = this;
    this.next = undefined;
    if (next !== undefined) return next;
    await this.waitFor(this.#context.preparations(this.target, this.method));
    while (this.#context.endpoints.size === 0) {
      await this.pause();
      await this.waitFor(this.#context.preparations(this.target, this.method));
    }
    const skipsWait = leaders === "known-only" && this.#context.leader.awaitsSuccessor;
    if (!skipsWait) await this.waitFor(this.#context.leaderSearch(this.target, this.method));
    return this.pick() ?? (await this.findMember());
  }

  /** Connects if needed, and returns what travels with the call. From here on the request counts as sent. */
  async prepare(endpoint: Endpoint, channel: Channel): Promise<{ connection: Connection; wire: WireCall }> {
    this.count++;
    this.inFlight = false;
    const connection = endpoint.connection(channel);
    if (!connection.isReady()) await this.connect(endpoint, channel);
    if (this.method.kind === "write") await this.verify(endpoint);
    if (!this.#context.stores.isClear) await this.refuseSeparateStores();
    const token = this.#context.token(this.method.path);
    this.#token = token instanceof Promise ? await this.scope.within(token) : token;
    const { stores, statusProbe, settings } = this.#context;
    // etcd may not respond to a request with another store's token, so the comparison cannot run beside that request.
    if (this.#token !== undefined && settings.routing !== "pinned" && this.isStoreChecked) {
      stores.countMembersOnce(endpoint);
      if (!stores.isClear) await this.refuseSeparateStores();
    }
    this.checkBounds();
    this.inFlight = true;
    this.answersBefore = endpoint.answers;
    this.revisionBefore = stores.revision;
    const isBlindRead = !statusProbe.isSettled && settings.routing === "spread" && this.method.kind === "read";
    if (isBlindRead && channel === "calls" && this.isStoreChecked) stores.countMembersOnce(endpoint);
    this.sentAtMs = settings.clock.now();
    const remainingMs = this.scope.remainingMs();
    return {
      connection,
      wire: {
        metadata: this.#context.metadata(this.method, this.#token, this.options),
        deadlineMs: remainingMs === Number.POSITIVE_INFINITY ? undefined : remainingMs,
        isPatient: this.options.timeoutMs === undefined && this.#context.settings.isPatient,
        signal: this.scope.signal,
      },
    };
  }

  /** Learns from an answer. If it must not reach the caller, throws an error for `recover`. */
  succeeded(endpoint: Endpoint, response: unknown): void {
    const header = headerOf(response);
    // A read that names its endpoint gets the answer whichever cluster that is of.
    if (typeof this.target === "object" && "endpoint" in this.target && this.method.kind !== "write") {
      this.#context.acceptUnchecked(endpoint, header);
      return;
    }
    this.#context.accept(endpoint, header, this.method);
    this.#context.stores.observeResponse(endpoint, header, this.method, this.revisionBefore);
    if (this.method === serializableRange) this.#context.checkReadOrder(endpoint, header);
  }

  /** Waits for comparisons of endpoints in flight, and throws if the endpoints are separate stores. */
  async refuseSeparateStores(): Promise<void> {
    if (!this.isStoreChecked) return;
    const { stores } = this.#context;
    await this.waitFor(stores.pending());
    const refusal = stores.refusal();
    if (refusal !== undefined) throw refusal;
  }

  /** A call that names its endpoint is exempt, and so is the login that it may need. */
  private get isStoreChecked(): boolean {
    const isNamed = typeof this.target === "object" && "endpoint" in this.target;
    return !isNamed && this.method.path !== authMethods.authenticate.path;
  }

  /** Returns when it is time for another attempt; throws the caller's EtcdError if there is to be none. */
  async recover(endpoint: Endpoint, error: unknown, repeat: "may-repeat" | "never" = "may-repeat"): Promise<void> {
    if (!(error instanceof TransportError)) return this.recoverLogin(error);
    if (error instanceof Overtaken) {
      endpoint.lateAtMs = this.#context.settings.clock.now();
      this.next = error.by;
      return;
    }
    this.wasHeld ||= error instanceof HeldRead;
    this.inFlight &&= error.sent;
    this.everSent ||= this.inFlight;
    this.checkBounds(endpoint, error);
    const judgement = this.judge(endpoint, error);
    this.doubtful ||= judgement.outcome === "unknown";
    if (this.doubtful) this.doubt ??= this.failure(judgement, endpoint, error);
    if (judgement.serverMessage === "" && !(error instanceof ForeignAnswer)) this.#context.markFailed(endpoint, error);
    this.inFlight = false;
    const spent = !this.scope.endless && this.count >= this.#context.settings.retry.maxAttempts;
    if (repeat === "never" || spent || !(await this.remedy(judgement, endpoint, error))) {
      throw this.failure(judgement, endpoint, error);
    }
  }

  /** For what was thrown before the call was sent: a login that failed for the moment is repeated like any other read. */
  private async recoverLogin(error: unknown): Promise<void> {
    if (!isEtcdError(error)) throw error;
    this.checkBounds();
    if (!error.retryable) throw this.doubtful ? asUnknown(error) : error;
    await this.pause();
  }

  private judge(endpoint: Endpoint, error: TransportError): Judgement {
    const { kind, path } = this.method;
    if (error instanceof ForeignAnswer) {
      const outcome = error.sent && kind !== "read" ? "unknown" : "not-applied";
      const remedy = outcome === "unknown" ? "stop" : "elsewhere";
      return { code: "WrongCluster", outcome, remedy, passing: false, serverMessage: "" };
    }
    const { credentials, endpoints } = this.#context;
    const { wasConnected } = typeof this.target === "object" ? endpoint : endpoints;
    const { canRefresh, usesTokens } = credentials;
    const mode = this.options.retry ?? "safe";
    return judge(error, { kind, mode, canRefresh, usesTokens, queues: queues(path), wasConnected });
  }

  private failure(judgement: Judgement, endpoint: Endpoint, cause: TransportError): EtcdError {
    const outcome = this.doubtful ? "unknown" : judgement.outcome;
    return failureOf(this.request, judgement, { outcome, endpoint: endpoint.name, attempts: this.count }, cause);
  }

  /** Does what the judgement advises. False if it comes to nothing, and the call ends. */
  private async remedy(judgement: Judgement, endpoint: Endpoint, error: TransportError): Promise<boolean> {
    const { remedy, code } = judgement;
    switch (remedy) {
      case "stop":
        return false;
      case "refresh":
        if (this.tokenRefreshed) return false;
        this.tokenRefreshed = true;
        this.dropToken();
        return true;
      case "no-leader":
        this.#context.publishUnhealthy(endpoint, error, this.count);
        if (this.method.kind !== "read" && this.isLeaderlessTooLong()) return false;
        await this.goElsewhere(endpoint, this.leaderlessMsLeft());
        return true;
      case "again":
        await this.pause();
        return true;
      case "elsewhere":
        if (code === "NotLeader") {
          this.#context.leader.forget();
          if (this.isLeaderlessTooLong()) return false;
        }
        if (code === "NotSupportedForLearner") this.#context.statusProbe.mark(endpoint, "learner");
        // These refusals do not pass with time: when every endpoint has given one, the call is over.
        if (isFinal(judgement) && !this.othersLeft(endpoint)) return false;
        await this.goElsewhere(endpoint);
        return true;
    }
  }

  private isLeaderlessTooLong(): boolean {
    this.leaderlessSinceMs ??= this.#context.settings.clock.now();
    return this.leaderlessMsLeft() <= 0;
  }

  /** Infinity for an endless call, and until a write has met a member without a leader. */
  private leaderlessMsLeft(): number {
    if (this.leaderlessSinceMs === undefined || this.scope.endless) return Number.POSITIVE_INFINITY;
    return this.leaderlessSinceMs + leaderlessMsMax - this.#context.settings.clock.now();
  }

  private othersLeft(endpoint: Endpoint): boolean {
    const fixed = typeof this.target === "object";
    return !fixed && this.#context.endpoints.all().some((other) => other !== endpoint && this.isOpen(other));
  }

  private isOpen(endpoint: Endpoint): boolean {
    return !this.avoid.has(endpoint) && !this.#context.endpoints.isForeign(endpoint);
  }

  /** Avoids the endpoint from here on. When all have failed, begins a new round after a pause of `pauseMsMax` at most. */
  private async goElsewhere(endpoint: Endpoint, pauseMsMax = Number.POSITIVE_INFINITY): Promise<void> {
    this.avoid.add(endpoint);
    if (this.othersLeft(endpoint)) return;
    this.avoid.clear();
    this.#context.endpoints.lookAgain();
    await this.pause(pauseMsMax);
  }

  private async pause(msMax = Number.POSITIVE_INFINITY): Promise<void> {
    const backoff = backoffMs(this.#context.settings.retry, this.pauses++);
    await this.scope.sleep(Math.max(0, Math.min(backoff, msMax)));
    this.checkBounds();
  }

  /** Waits within the call's bounds; undefined is nothing to wait for. */
  private async waitFor(pending: Promise<void> | undefined): Promise<void> {
    if (pending === undefined) return;
    await this.scope.within(pending);
    this.checkBounds();
  }

  /** All that could have answered: a call to a certain endpoint does not fail because of others. */
  private asked(): readonly Endpoint[] {
    const one = typeof this.target === "object" ? this.pick() : undefined;
    return one === undefined ? this.#context.endpoints.all() : [one];
  }

  private pick(): Endpoint | undefined {
    const leader = this.#context.leaderFor(this.target, this.method);
    try {
      const policy = this.#context.policyFor(this.method);
      return this.#context.endpoints.pick({ target: this.target, leader, avoid: this.avoid, policy });
    } catch (error) {
      throw this.doubtful && isEtcdError(error) ? asUnknown(error) : error;
    }
  }

  /** The endpoint of the member that the target names. Asks all until it is found, or until every one has answered. */
  private async findMember(): Promise<Endpoint> {
    const { target } = this;
    const context = this.#context;
    for (;;) {
      await this.waitFor(context.askAll());
      const found = this.pick();
      if (found !== undefined) return found;
      const known = context.endpoints.all().every((endpoint) => endpoint.failure === undefined);
      if (known && typeof target === "object" && "memberId" in target) {
        throw unknownMember(target.memberId, this.facts(undefined));
      }
      await this.pause();
    }
  }

  private async connect(endpoint: Endpoint, channel: Channel): Promise<void> {
    const { settings, endpoints } = this.#context;
    await connectEndpoint(endpoint, {
      channel,
      rivals: typeof this.target === "object" ? [] : endpoints.rivalsOf(endpoint, this.avoid),
      timeoutMs: Math.min(settings.connectTimeoutMs, this.scope.remainingMs()),
      isOver: () => this.scope.remainingMs() === 0,
      signals: [this.scope.signal, this.options.sendWhile],
    });
  }

  /** Makes sure before a write that the endpoint is of the client's cluster. */
  private async verify(endpoint: Endpoint): Promise<void> {
    const { endpoints, statusProbe } = this.#context;
    const probe = statusProbe.verified(endpoint);
    if (probe !== undefined) {
      const failure = (await this.scope.within(probe))?.failure;
      this.checkBounds();
      if (failure instanceof TransportError && !endpoint.verified) throw unsentFor(failure);
    }
    if (endpoints.isForeign(endpoint)) throw new ForeignAnswer(endpoint, endpoints.clusterId, false);
  }

  private facts(endpoint: Endpoint | undefined): CallFacts {
    const unclear = this.method.kind !== "read" && (this.inFlight || this.doubtful);
    const outcome: Outcome = unclear ? "unknown" : "not-applied";
    return { outcome, endpoint: endpoint?.name, attempts: this.count };
  }

  /** Throws if the client was closed, the caller gave up, or time ran out, also where `error` says so early. */
  private checkBounds(endpoint?: Endpoint, error?: TransportError): void {
    const { request, scope } = this;
    const context = this.#context;
    if (context.closing.aborted) throw clientClosed(request, this.facts(endpoint), error);
    if (scope.signal.aborted) {
      if (isTimeout(scope.signal.reason)) this.renewAfterTimeout();
      throw givenUp(request, this.facts(endpoint), scope.signal.reason);
    }
    // Only a request that surely has not been applied may fail with the reason of `sendWhile`.
    const { sendWhile } = this.options;
    if (sendWhile !== undefined && !this.inFlight && !this.doubtful) throwIfAborted(sendWhile);
    const earlyMs = error?.grpcStatus === Code.DEADLINE_EXCEEDED ? deadlineEarlyMsMax : 0;
    if (scope.remainingMs() > earlyMs) return;
    this.renewAfterTimeout();
    if (error !== undefined && endpoint !== undefined && this.isAtFault(endpoint, error))
      context.markFailed(endpoint, error);
    const bounds = { timeoutMs: scope.timeoutMs, totalMs: this.options.totalMs, everSent: this.everSent };
    const causes = { asked: this.asked(), lookUpFailure: context.endpoints.lookUpFailure, cause: error };
    throw timedOut(request, bounds, this.facts(endpoint), causes);
  }

  /** For later calls. This one may have waited for a Status, which carries the token too, and never have been sent. */
  private renewAfterTimeout(): void {
    const { credentials, state } = this.#context;
    if (state === "connected" && !queues(this.method.path)) void credentials.renew(this.#token ?? credentials.current);
  }

  /** Whether a timeout is the endpoint's fault: it could not be reached, or has answered nothing since the request. */
  private isAtFault(endpoint: Endpoint, error: TransportError): boolean {
    // An earlier failure tells more than that time ran out, and is kept.
    if (!error.sent) return endpoint.failure === undefined || error.grpcStatus !== Code.DEADLINE_EXCEEDED;
    const waitedMs = this.#context.settings.clock.now() - this.sentAtMs;
    return waitedMs >= unansweredMsMin && endpoint.answers === this.answersBefore;
  }
}

/** The reason of `AbortSignal.timeout`. */
function isTimeout(reason: unknown): boolean {
  return reason instanceof Error && reason.name === "TimeoutError";
}

function isFinal({ code, passing }: Judgement): boolean {
  return code === "NotSupportedForLearner" || !passing;
}

/** The failure of the Status before a write, as that of the write, which was never sent. */
function unsentFor({ message, grpcStatus, lasting, cause }: TransportError): TransportError {
  return new TransportError(message, { grpcStatus, sent: false, lasting, cause });
}

/** Every etcd response but the health check's has a header. */
export function headerOf(response: unknown): ResponseHeader | undefined {
  if (typeof response !== "object" || response === null || !("header" in response)) return undefined;
  return response.header as ResponseHeader | undefined;
}
