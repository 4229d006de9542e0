/**
 * Sends RPCs: picks an endpoint, adds the auth token and deadline, and retries when that is safe. Almost every call takes the fast path:
 * one attempt on a ready connection, with no retry state. All other calls go through the retry loop in `run`. See `failover.ts` for failure
 * handling.
 */
import type {
  DeepPartial,
  RangeResponse,
  TxnRequest,
  TxnResponse,
  WatchCreateRequest,
  WatchResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { callsObserved, type ObservedCall, observedCall } from "../diagnostics.js";
import type { EtcdError } from "../errors.js";
import type { Endpoint, ResumableStream } from "../transport/endpoint-balancer.js";
import type { Connection, Duplex, Method, MethodFacts, WireCall } from "../transport/transport.js";
import { CallScope } from "./call-deadline.js";
import type { ClientContext } from "./client-context.js";
import { type AttemptOptions, Attempts, type FastPathAttempt, getResponseHeader } from "./failover.js";
import { resolveLostResponse } from "./lost-response.js";
import type { CallOptions } from "./options.js";
import { classifyCall, isLocalRead, kvMethods, waitsWithoutLimit } from "./rpc-table.js";

/**
 * The result of a call, with details of its attempts. `sentAtMs` is the send time of the successful attempt. `ambiguousError` is set if an
 * earlier attempt failed but may have been applied.
 */
export interface TimedResponse<Res> {
  readonly response: Res;
  readonly sentAtMs: number;
  readonly ambiguousError: EtcdError | undefined;
}

/** The caller's inputs to a call. */
interface Request<Req, Res> {
  readonly method: Method<Req, Res>;
  readonly facts: MethodFacts;
  readonly message: Req;
  readonly options: AttemptOptions;
}

/** The endpoint, connection and token for a call. Contains only those that are available without waiting. */
interface Route {
  readonly endpoint: Endpoint;
  /** Undefined if the call must first connect, request Status or log in. */
  readonly connection: Connection | undefined;
  readonly token: string | undefined;
}

/** The state that the fast path hands to `run`: the chosen endpoint and the failed attempt, if any. */
interface FastPathState {
  readonly endpoint: Endpoint;
  readonly failed?: FastPathAttempt & { readonly error: unknown };
}

const noOptions: AttemptOptions = {};

/** Sends RPCs for a client or one of its namespaces. */
export class Calls {
  declare readonly context: ClientContext;

  constructor(context: ClientContext) {
    // The context holds the password. `console.log` and other inspectors do not call getters, so a getter keeps the password out of their
    // output.
    Object.defineProperty(this, "context", { get: () => context });
  }

  /** Sends a unary RPC. Rejects with an EtcdError. */
  unary<Req, Res>(
    method: Method<Req, Res>,
    request: DeepPartial<Req>,
    options: AttemptOptions = noOptions,
  ): Promise<Res> {
    try {
      if (callsObserved()) return this.observed(method, request, options).then(unwrapResponse);
      const message = method.fromPartial(request);
      return this.sendFastPath({ method, facts: classifyCall(method, message), message, options });
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Like `unary`, but also returns the send time and the error of any earlier attempt that may have been applied. */
  async timed<Req, Res>(
    method: Method<Req, Res>,
    request: DeepPartial<Req>,
    options: AttemptOptions = noOptions,
  ): Promise<TimedResponse<Res>> {
    return this.observed(method, request, options);
  }

  /** Sends a server-streaming RPC. It is retried like a unary RPC until the first response, and never afterwards. */
  async *serverStream<Req, Res>(
    method: Method<Req, Res>,
    request: DeepPartial<Req>,
    options: CallOptions = {},
  ): AsyncGenerator<Res> {
    const observed = observedCall(method, options, "stream");
    const message = method.fromPartial(request);
    const scope = this.scope(options, "none");
    const attempts = new Attempts(this.context, classifyCall(method, message), observed?.options ?? options, scope);
    attempts.describe(method, message);
    let begun = false;
    let failure: unknown;
    try {
      for (;;) {
        const endpoint = await attempts.choose();
        observed?.attemptStarted();
        endpoint.begin("streams");
        try {
          const { connection, wire } = await attempts.prepare(endpoint, "streams");
          for await (const response of connection.serverStream(method, message, wire)) {
            begun = true;
            attempts.succeeded(endpoint, response, "streams");
            yield response;
          }
          observed?.attemptEnded(endpoint.name);
          return;
        } catch (error) {
          observed?.attemptEnded(endpoint.name, error);
          await attempts.recover(endpoint, error, begun ? "never" : "may-repeat");
        } finally {
          endpoint.end("streams");
        }
      }
    } catch (error) {
      failure = error;
      throw error;
    } finally {
      scope.dispose();
      observed?.ended(failure);
    }
  }

  /**
   * Makes one attempt to open a bidirectional stream. The caller is responsible for retrying, using `attempts`. If the endpoint is removed
   * from the client, the stream is terminated after a delay.
   */
  async duplex<Req, Res>(
    method: Method<Req, Res>,
    attempts: Attempts,
    endpoint: Endpoint,
    limits: Pick<WireCall, "responseBytesMax"> = {},
  ): Promise<Duplex<Req, Res>> {
    // Keeps the connection open until the stream is attached, even if the endpoint is removed in between.
    endpoint.begin("streams");
    try {
      const { connection, wire } = await attempts.prepare(endpoint, "streams");
      const duplex = new MovableDuplex(connection.duplex(method, { ...wire, ...limits }), (stream) =>
        endpoint.attach(stream),
      );
      // If the signal aborted before the transport added its listener, the transport may have missed the abort.
      if (attempts.signal.aborted) duplex.cancel();
      return duplex;
    } finally {
      endpoint.end("streams");
    }
  }

  /** Adds the namespace prefix, if any, to a watch request. This is a separate step because all namespaces share one watch stream. */
  mapWatchRequest(create: WatchCreateRequest): WatchCreateRequest {
    return create;
  }

  /** Strips the namespace prefix, if any, from a watch response. Modifies the response in place. */
  mapWatchResponse(_response: WatchResponse): void {}

  private async observed<Req, Res>(
    method: Method<Req, Res>,
    request: DeepPartial<Req>,
    options: AttemptOptions,
  ): Promise<TimedResponse<Res>> {
    const observed = observedCall(method, options, "unary");
    const message = method.fromPartial(request);
    const fullRequest = {
      method,
      facts: classifyCall(method, message),
      message,
      options: observed?.options ?? options,
    };
    const call = this.run(fullRequest, observed);
    return observed === undefined ? call : observed.ending(call);
  }

  /**
   * The fast path. Falls back to the retry loop only if no route is ready or the first attempt fails. Sending every call through that loop
   * would add about 15% to the client's CPU time for a get. Every step is awaited, so that error stack traces include the caller.
   */
  private async sendFastPath<Req, Res>(request: Request<Req, Res>): Promise<Res> {
    const route = this.fastPathRoute(request);
    if (route?.connection === undefined) return (await this.run(request, undefined, route)).response;
    const { method, facts, message, options } = request;
    const { endpoint, connection, token } = route;
    const { context } = this;
    const attempt = { sentAtMs: context.settings.clock.now(), token, responsesBefore: endpoint.responseCount };
    const wire: WireCall = {
      metadata: context.metadata(facts, token, options),
      deadlineMs: this.deadlineMs(facts, options),
      isPatient: options.timeoutMs === undefined && context.settings.hasDefaultTimeout,
      signal: context.closing,
    };
    const revisionBefore = context.storeCheck.revision;
    endpoint.begin("calls");
    try {
      let response: Res;
      try {
        response = await connection.unary(method, message, wire);
      } finally {
        endpoint.end("calls");
      }
      context.accept(endpoint, getResponseHeader(response), facts, "calls");
      context.storeCheck.observeResponse(endpoint, getResponseHeader(response), facts, revisionBefore);
      if (isLocalRead(facts)) context.checkReadOrder(endpoint, getResponseHeader(response));
      if (facts.kind === "read" && !context.storeCheck.isClear) await this.confirmStore(request, attempt.sentAtMs);
      return response;
    } catch (error) {
      return (await this.run(request, undefined, { endpoint, failed: { ...attempt, error } })).response;
    }
  }

  /**
   * Holds back a read response while the client checks that its endpoints share one store (see `separate-stores-check.ts`). Throws an
   * EtcdError if the endpoints are separate stores.
   */
  private async confirmStore<Req, Res>({ facts, options }: Request<Req, Res>, sentAtMs: number): Promise<void> {
    const scope = this.scope(options, "default", sentAtMs);
    try {
      await new Attempts(this.context, facts, options, scope).refuseSeparateStores();
    } finally {
      scope.dispose();
    }
  }

  /** Returns undefined if no endpoint can be picked without waiting, or if the call's signals, timeout or target need the retry loop. */
  private fastPathRoute<Req, Res>({ facts, options }: Request<Req, Res>): Route | undefined {
    const { context } = this;
    const { target = "any", signal, sendWhile, timeoutMs = 1 } = options;
    const hasPlainOptions =
      signal === undefined && sendWhile === undefined && typeof target === "string" && timeoutMs > 0;
    if (!hasPlainOptions || context.closing.aborted || !context.storeCheck.isClear) return undefined;
    if (context.moves.hasMoved || context.moves.isOverdue(facts)) return undefined;
    if (context.credentials.usesTokens && this.deadlineMs(facts, options) === undefined) return undefined;
    if (context.pendingDiscovery(target, facts) !== undefined) return undefined;
    if (context.leaderSearch(target, facts) !== undefined) return undefined;
    const leader = context.leaderFor(target, facts);
    const endpoint = context.endpoints.pick({ target, leader, avoid: undefined, policy: context.policyFor(facts) });
    if (endpoint === undefined || context.endpoints.isForeign(endpoint)) return undefined;
    const connection = endpoint.connection("calls");
    const isConnectionUsable =
      connection.isReady() && (facts.kind !== "write" || context.statusProbe.isVerified(endpoint));
    const token = isConnectionUsable ? context.token(facts.path) : undefined;
    if (isConnectionUsable && typeof token !== "object") return { endpoint, connection, token };
    // Ignore a failed login here. `run` awaits the same login and reports its failure.
    if (typeof token === "object") token.catch(() => {});
    return { endpoint, connection: undefined, token: undefined };
  }

  /** Retries until a response arrives or `Attempts` throws the final error. */
  private async run<Req, Res>(
    request: Request<Req, Res>,
    observed: ObservedCall | undefined,
    start?: FastPathState,
  ): Promise<TimedResponse<Res>> {
    const { method, facts, options } = request;
    const deadline = waitsWithoutLimit(method.path) ? "none" : "default";
    const failed = start?.failed;
    const scope = this.scope(options, deadline, failed?.sentAtMs);
    const attempts = new Attempts(this.context, facts, options, scope);
    attempts.describe(method, request.message);
    try {
      let picked = start?.endpoint;
      if (picked !== undefined && failed !== undefined) {
        attempts.adopt(failed);
        await attempts.recover(picked, failed.error);
        picked = undefined;
      }
      for (;;) {
        const endpoint = picked ?? (await attempts.choose());
        picked = undefined;
        const response = await this.attempt(request, attempts, endpoint, observed);
        if (response === undefined) continue;
        const { ambiguousError, sentAtMs } = attempts;
        if (ambiguousError === undefined) return { response, sentAtMs, ambiguousError };
        return {
          response: await this.resolveRetriedTxn(request, response, ambiguousError, scope),
          sentAtMs,
          ambiguousError,
        };
      }
    } finally {
      scope.dispose();
    }
  }

  /** Makes one attempt. Returns undefined if it failed and should be retried. */
  private async attempt<Req, Res>(
    { method, facts, message }: Request<Req, Res>,
    attempts: Attempts,
    endpoint: Endpoint,
    observed: ObservedCall | undefined,
  ): Promise<Res | undefined> {
    observed?.attemptStarted();
    endpoint.begin("calls");
    try {
      const { connection, wire } = await attempts.prepare(endpoint, "calls");
      const sent = attempts.send(connection, method, message, wire);
      const response = await attempts.unlessMoved(sent, endpoint, connection, wire);
      attempts.succeeded(endpoint, response, "calls");
      if (facts.kind === "read" && !this.context.storeCheck.isClear) await attempts.refuseSeparateStores();
      observed?.attemptEnded(endpoint.name);
      return response;
    } catch (error) {
      observed?.attemptEnded(endpoint.name, error);
      await attempts.recover(endpoint, error);
      return undefined;
    } finally {
      endpoint.end("calls");
    }
  }

  /**
   * Determines the result of a transaction that was retried after a lost response. If the retry's compare failed, the reason may be that
   * the first attempt was applied.
   */
  private async resolveRetriedTxn<Req, Res>(
    { facts, message, options }: Request<Req, Res>,
    response: Res,
    ambiguousError: EtcdError,
    scope: CallScope,
  ): Promise<Res> {
    if (facts.path !== kvMethods.txn.path) return response;
    // The path check above guarantees these types.
    const txn = { request: message as TxnRequest, response: response as TxnResponse };
    if (txn.response.succeeded) return response;
    const { retry: _, timeoutMs: __, ...bounds } = options;
    const read = async (range: { key: Uint8Array; revision: bigint }): Promise<RangeResponse> => {
      const fullRequest = kvMethods.range.fromPartial(range);
      const readOptions = { ...bounds, timeoutMs: scope.remainingMs() };
      const rangeRequest = {
        method: kvMethods.range,
        facts: kvMethods.range,
        message: fullRequest,
        options: readOptions,
      };
      return (await this.run(rangeRequest, undefined)).response;
    };
    return (await resolveLostResponse({ ...txn, ambiguousError, read })) as Res;
  }

  /** Returns the call's timeout, or undefined if it has none. */
  private deadlineMs(facts: MethodFacts, { timeoutMs }: CallOptions): number | undefined {
    const fallback = waitsWithoutLimit(facts.path) ? Number.POSITIVE_INFINITY : this.context.settings.timeoutMs;
    const ms = timeoutMs ?? fallback;
    return ms === Number.POSITIVE_INFINITY ? undefined : ms;
  }

  /** Creates the call's deadline and cancellation scope. Streams have no deadline unless the caller sets one. */
  private scope(options: CallOptions, deadline: "default" | "none", startedMs?: number): CallScope {
    const fallback = deadline === "default" ? this.context.settings.timeoutMs : Number.POSITIVE_INFINITY;
    return new CallScope(this.context, { timeoutMs: options.timeoutMs ?? fallback, startedMs }, options.signal);
  }
}

function unwrapResponse<Res>({ response }: TimedResponse<Res>): Res {
  return response;
}

/** A bidirectional stream that its endpoint can terminate when the client stops using that endpoint. */
class MovableDuplex<Req, Res> implements Duplex<Req, Res>, ResumableStream {
  reads = 0;
  /** A private field, because the stream's metadata contains the token. */
  readonly #inner: Duplex<Req, Res>;
  private readonly detach: () => void;

  /** `attach` registers the stream with the endpoint and returns a function that detaches it. */
  constructor(inner: Duplex<Req, Res>, attach: (stream: ResumableStream) => () => void) {
    this.#inner = inner;
    this.detach = attach(this);
  }

  write(request: Req): void {
    this.#inner.write(request);
  }

  end(): void {
    this.#inner.end();
  }

  cancel(): void {
    this.#inner.cancel();
    this.detach();
  }

  [Symbol.asyncIterator](): AsyncIterator<Res> {
    const iterator = this.#inner[Symbol.asyncIterator]();
    return {
      next: () => {
        this.reads++;
        return iterator.next();
      },
      return: async () => {
        this.detach();
        return (await iterator.return?.()) ?? { done: true, value: undefined };
      },
    };
  }
}
