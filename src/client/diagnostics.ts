/**
 * Publishes client events on `node:diagnostics_channel` channels. Without subscribers, each call only checks a flag and allocates nothing.
 * Messages never contain stored values, passwords or tokens.
 */
import { channel, subscribe, unsubscribe } from "node:diagnostics_channel";
import { toError } from "../base/error-values.js";
import type { CallOptions } from "./calls/options.js";
import { type EtcdError, isEtcdError, type LeaseLostReason, type Outcome } from "./errors.js";
import { withJson } from "./json/json-form.js";
import type { MethodFacts } from "./transport/transport.js";

/** Identifies one call, including all its attempts. Every message about the call carries the same object. */
export interface CallFacts {
  /** The method, as `/package.Service/Method`. */
  readonly path: string;
  /** Whether the response is a stream. */
  readonly stream: boolean;
  /** "read" and "write" calls access the store. A "local" call affects only the member that receives it. */
  readonly kind: MethodFacts["kind"];
  /**
   * The gRPC metadata sent with every attempt. A subscriber to "litecd:call:start" can add entries, such as a trace context. It must add
   * them before its callback returns.
   */
  readonly metadata: Record<string, string>;
}

/** Published when a call starts, in the caller's async context and before any other work. */
export interface CallStart {
  /** The call that is starting. */
  readonly call: CallFacts;
}

/** Published when an attempt ends. */
export interface CallAttempt {
  /** The call that the attempt belongs to. */
  readonly call: CallFacts;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** The endpoint that the attempt was sent to. */
  readonly endpoint: string;
  /** The time from picking the endpoint to the response, including connecting and logging in. */
  readonly durationMs: number;
  /** The attempt's error, or undefined if it succeeded. */
  readonly error: unknown;
}

/** Published when a call ends with a response or an error. */
export interface CallEnd {
  /** The call that ended. */
  readonly call: CallFacts;
  /** The number of attempts. */
  readonly attempts: number;
  /** The endpoint of the last attempt, or undefined if none was picked. */
  readonly endpoint: string | undefined;
  /** The total duration of the call, including backoff. */
  readonly durationMs: number;
  /** Whether the request was applied. */
  readonly outcome: Outcome;
  /** The error thrown to the caller, or undefined on success. It is an EtcdError unless the request itself was invalid. */
  readonly error: EtcdError | Error | undefined;
}

/** Published when a connection is established or lost, or a connection attempt fails. */
export interface ConnectionMessage {
  /** The type of event. */
  readonly type: "connected" | "disconnected" | "failed";
  /** The endpoint of the connection. */
  readonly endpoint: string;
  /** The duration of the connection attempt, if there was one. */
  readonly durationMs?: number;
  /** The reason for the failure or disconnect, if known. */
  readonly cause?: Error;
}

/** Published when a watch resumes on a new stream after its stream broke. */
export interface WatchResume {
  /** The next revision that the watch will deliver. */
  readonly revision: bigint;
  /** The time from the disconnect until a server confirmed the watch again. */
  readonly disconnectedMs: number;
}

/** Published when a lease held by this process is lost. */
export interface LeaseLost {
  /** The ID of the lost lease. */
  readonly leaseId: bigint;
  /** Why the lease was lost. */
  readonly reason: LeaseLostReason;
}

/** Published when the leader known to the client changes. */
export interface LeaderChange {
  /** The member ID of the leader, or undefined if the leader was lost. */
  readonly memberId: bigint | undefined;
  /** The highest Raft term that the client has seen. */
  readonly term: bigint;
}

/** Published after an attempt to fetch an auth token. */
export interface TokenFetch {
  /** The duration of the attempt. */
  readonly durationMs: number;
  /** The error, or undefined if a token was obtained. */
  readonly error: unknown;
}

/** Maps each diagnostics channel to its message type. */
export interface DiagnosticsMessages {
  /** Published before a call's first attempt. */
  readonly "litecd:call:start": CallStart;
  /** Published after each attempt. */
  readonly "litecd:call:attempt": CallAttempt;
  /** Published when a call succeeds or fails. */
  readonly "litecd:call:end": CallEnd;
  /** Published when a connection is established, lost or fails to open. */
  readonly "litecd:connection": ConnectionMessage;
  /** Published when a watch resumes after a disconnect. */
  readonly "litecd:watch:resume": WatchResume;
  /** Published when a lease is lost. */
  readonly "litecd:lease:lost": LeaseLost;
  /** Published when the leader changes or becomes unknown. */
  readonly "litecd:leader": LeaderChange;
  /** Published after an attempt to fetch an auth token. */
  readonly "litecd:token": TokenFetch;
}

/** The name of a diagnostics channel. */
export type DiagnosticsChannel = keyof DiagnosticsMessages;

/**
 * Subscribes to a channel until the returned object is disposed. The listener receives events from all clients in the process. An error
 * thrown by the listener becomes an uncaught exception and does not interrupt the client. You can also subscribe directly with
 * `node:diagnostics_channel`.
 */
export function observe<Name extends DiagnosticsChannel>(
  name: Name,
  listener: (message: DiagnosticsMessages[Name]) => void,
): Disposable {
  // The cast is safe because only this file publishes to these channels, using the types in `DiagnosticsMessages`.
  const untyped = (message: unknown): void => listener(message as DiagnosticsMessages[Name]);
  subscribe(name, untyped);
  return { [Symbol.dispose]: () => void unsubscribe(name, untyped) };
}

const channels = {
  callStart: channel("litecd:call:start"),
  callAttempt: channel("litecd:call:attempt"),
  callEnd: channel("litecd:call:end"),
  connection: channel("litecd:connection"),
  watchResume: channel("litecd:watch:resume"),
  leaseLost: channel("litecd:lease:lost"),
  leader: channel("litecd:leader"),
  token: channel("litecd:token"),
};

/** Whether any of the call channels has subscribers. */
export function callsObserved(): boolean {
  return channels.callStart.hasSubscribers || channels.callEnd.hasSubscribers || channels.callAttempt.hasSubscribers;
}

export function publishConnection(message: ConnectionMessage): void {
  if (channels.connection.hasSubscribers) channels.connection.publish(message);
}

export function publishWatchResume(message: WatchResume): void {
  if (channels.watchResume.hasSubscribers) channels.watchResume.publish(withJson(message));
}

export function publishLeaseLost(message: LeaseLost): void {
  if (channels.leaseLost.hasSubscribers) channels.leaseLost.publish(withJson(message));
}

export function publishLeader(message: LeaderChange): void {
  if (channels.leader.hasSubscribers) channels.leader.publish(withJson(message));
}

export function publishToken(message: TokenFetch): void {
  if (channels.token.hasSubscribers) channels.token.publish(message);
}

/** Publishes the start, attempts and end of one call. */
export class ObservedCall<Options extends CallOptions = CallOptions> {
  /** The caller's options, with the metadata that subscribers have added. */
  readonly options: Options;
  private readonly call: CallFacts;
  private readonly startedMs = performance.now();
  private attemptMs = this.startedMs;
  private attempts = 0;
  private endpoint: string | undefined;

  constructor({ path, kind }: MethodFacts, stream: boolean, options: Options) {
    this.call = { path, kind, stream, metadata: { ...options.metadata } };
    channels.callStart.publish({ call: this.call } satisfies CallStart);
    this.options = { ...options, metadata: this.call.metadata };
  }

  attemptStarted(): void {
    this.attemptMs = performance.now();
  }

  attemptEnded(endpoint: string, error?: unknown): void {
    const durationMs = performance.now() - this.attemptMs;
    this.endpoint = endpoint;
    const message: CallAttempt = { call: this.call, attempt: ++this.attempts, endpoint, durationMs, error };
    channels.callAttempt.publish(message);
  }

  /** Awaits the call, publishes its end and returns its result. */
  async ending<T>(call: Promise<T>): Promise<T> {
    try {
      const result = await call;
      this.ended(undefined);
      return result;
    } catch (error) {
      this.ended(error);
      throw error;
    }
  }

  ended(failure: unknown): void {
    const { call, attempts, endpoint } = this;
    const error = failure === undefined ? undefined : toError(failure);
    const durationMs = performance.now() - this.startedMs;
    const message: CallEnd = { call, attempts, endpoint, durationMs, outcome: toOutcome(error), error };
    channels.callEnd.publish(message);
  }
}

/** Returns undefined if none of the call channels has subscribers. */
export function observedCall<Options extends CallOptions>(
  method: MethodFacts,
  options: Options,
  shape: "unary" | "stream",
): ObservedCall<Options> | undefined {
  return callsObserved() ? new ObservedCall(method, shape === "stream", options) : undefined;
}

function toOutcome(error: EtcdError | Error | undefined): Outcome {
  if (error === undefined) return "applied";
  return isEtcdError(error) ? error.outcome : "not-applied";
}

/** Measures how long a watch was disconnected, and publishes the duration when the watch resumes. */
export class Outage {
  private sinceMs: number | undefined;

  begin(): void {
    this.sinceMs ??= performance.now();
  }

  /** Records that the watch resumes at `revision`. Publishes nothing if it was never disconnected. */
  end(revision: bigint): void {
    if (this.sinceMs === undefined) return;
    publishWatchResume({ revision, disconnectedMs: performance.now() - this.sinceMs });
    this.sinceMs = undefined;
  }
}
