/**
 * Renews all of a client's leases on one keep-alive stream. Each lease is renewed after a third of its TTL and has at most one renewal in
 * flight. If the stream stops responding, a new stream is opened on another endpoint. This file does not decide when a lease is lost. Each
 * lease's `RenewalListener` does.
 *
 * The stream connects to the leader if the leader is known, because followers forward renewals one at a time. If the leader is unknown, the
 * stream uses any member instead of waiting for an election.
 */
import type { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "../../../proto/gen/etcd/rpc.js";
import { timerMsMax } from "../../base/async/timers.js";
import { CallScope } from "../calls/call-deadline.js";
import { Attempts } from "../calls/failover.js";
import { streamMethods } from "../calls/rpc-table.js";
import type { Calls } from "../calls/send-rpc.js";
import { EtcdError } from "../errors.js";
import { toSafeNumber } from "../kv/convert.js";
import type { Endpoint } from "../transport/endpoint-balancer.js";
import { type Duplex, interrupted, TransportError } from "../transport/transport.js";

/** Initial bounds of the renewal timeout. Within them, the timeout is a third of the TTL. See `renewalTimeoutMs` for the backoff. */
const responseTimeoutMs = { max: 3_000, min: 500 };
/** Delay after an error that an immediate retry would not fix, such as a revoked permission. */
const pauseAfterRefusalMs = 1_000;

export interface RenewalListener {
  /**
   * Called for each renewal response. `sentAtMs` is the time at which the request was sent, so the server restarted the TTL no earlier than
   * that.
   */
  onResponse(response: LeaseKeepAliveResponse, sentAtMs: number): void;
  /** Called when the stream fails. `error` is an EtcdError that names the endpoint. Renewal continues on a new stream. */
  onFailure(error: unknown): void;
  /** Called if a renewal is more than a third of the TTL overdue, which means that the process was suspended. */
  onLate?(): void;
}

type KeepAliveDuplex = Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse>;

/** A gRPC stream and its pending renewals by lease ID. Responses arrive in request order. */
interface RenewalStream {
  readonly duplex: KeepAliveDuplex;
  readonly pending: Map<bigint, { readonly renewal: Renewal; readonly sentAtMs: number }[]>;
  /** The reason, if the client abandoned the stream. */
  abandonedFor: TransportError | undefined;
}

/** The renewal state for one holder of a lease. */
interface Renewal {
  readonly id: bigint;
  readonly listener: RenewalListener;
  ttlMs: number;
  inFlight: boolean;
  /** Whether to send the renewal as soon as a stream is open. */
  due: boolean;
  timer: NodeJS.Timeout | undefined;
}

export interface RenewalHandle {
  /** Renews as soon as possible, without waiting for the schedule. */
  now(): void;
  stop(): void;
}

export class Renewals {
  private readonly calls: Calls;
  private readonly renewals = new Set<Renewal>();
  private stream: RenewalStream | undefined;
  /** The number of consecutive streams abandoned after a renewal timed out. */
  private timedOutStreams = 0;
  /** Aborted when the last lease is removed. Undefined while there are no leases. */
  private idle: AbortController | undefined;
  private readonly runs = new Set<Promise<void>>();

  constructor(calls: Calls) {
    this.calls = calls;
  }

  /** Renews `id` immediately and then after every third of its TTL, until stopped. */
  add(id: bigint, listener: RenewalListener): RenewalHandle {
    const renewal = newRenewal(id, responseTimeoutMs.max, listener);
    const handle = this.register(renewal);
    handle.now();
    return handle;
  }

  /** Like `add`, but the first renewal is sent a third of the TTL after `sentAtMs`. */
  addGranted(id: bigint, granted: { ttlMs: number; sentAtMs: number }, listener: RenewalListener): RenewalHandle {
    const renewal = newRenewal(id, granted.ttlMs, listener);
    const handle = this.register(renewal);
    this.schedule(renewal, granted.sentAtMs);
    return handle;
  }

  async close(): Promise<void> {
    for (const renewal of this.renewals) this.unregister(renewal);
    await Promise.all(this.runs);
  }

  private register(renewal: Renewal): RenewalHandle {
    this.renewals.add(renewal);
    if (this.idle === undefined) {
      this.idle = new AbortController();
      const run: Promise<void> = this.run(this.idle.signal).finally(() => this.runs.delete(run));
      this.runs.add(run);
    }
    const now = (): void => {
      if (this.renewals.has(renewal) && !renewal.inFlight) this.send(renewal);
    };
    return { now, stop: () => this.unregister(renewal) };
  }

  private unregister(renewal: Renewal): void {
    clearTimeout(renewal.timer);
    this.renewals.delete(renewal);
    if (this.renewals.size > 0) return;
    this.idle?.abort();
    this.idle = undefined;
    this.stream?.duplex.cancel();
    this.stream = undefined;
  }

  private async run(idle: AbortSignal): Promise<void> {
    const scope = new CallScope(this.calls.context, { timeoutMs: Number.POSITIVE_INFINITY, endless: true }, idle);
    try {
      while (!scope.signal.aborted) {
        try {
          await this.renewUntilRefused(scope);
        } catch (error) {
          if (scope.signal.aborted) return;
          this.notifyFailure(error);
          await scope.sleep(pauseAfterRefusalMs);
        }
      }
    } finally {
      scope.dispose();
    }
  }

  /** Reopens the stream after each failure, and throws on a non-retryable error. */
  private async renewUntilRefused(scope: CallScope): Promise<never> {
    let attempts = this.begin(scope);
    for (;;) {
      const endpoint = await attempts.choose("known-only");
      try {
        const duplex = await this.calls.duplex(streamMethods.leaseKeepAlive, attempts, endpoint);
        const outcome = await this.serve(duplex, endpoint, {
          signal: scope.signal,
          onResponse: (response) => {
            attempts.succeeded(endpoint, response, "streams");
            attempts = this.begin(scope);
          },
        });
        if (outcome === "broken") throw interrupted("the server ended the keepalive stream");
      } catch (error) {
        // Report the error to the leases but keep retrying. If a lease expires first, this error becomes the cause of its LeaseLostError.
        if (error instanceof TransportError && !scope.signal.aborted)
          this.notifyFailure(transientError(endpoint, error));
        await attempts.recover(endpoint, error);
      }
    }
  }

  private notifyFailure(failure: unknown): void {
    for (const { listener } of this.renewals) listener.onFailure(failure);
  }

  private begin(scope: CallScope): Attempts {
    return new Attempts(this.calls.context, streamMethods.leaseKeepAlive, { retry: "idempotent" }, scope);
  }

  /** Handles one stream's responses. Returns when the stream ends, or when renewals should move to the leader's endpoint. */
  private async serve(
    duplex: KeepAliveDuplex,
    endpoint: Endpoint,
    { signal, onResponse }: { signal: AbortSignal; onResponse: (response: LeaseKeepAliveResponse) => void },
  ): Promise<"broken" | "leader elsewhere"> {
    const stream: RenewalStream = { duplex, pending: new Map(), abandonedFor: undefined };
    try {
      // While the stream was opening, the last lease may have been removed and a new `run` loop started. Do not replace that loop's stream.
      if (!signal.aborted) this.attached(stream);
      for await (const response of duplex) {
        onResponse(response);
        this.handleResponse(response, stream);
        if (stream.pending.size === 0 && this.leaderElsewhere(endpoint)) return "leader elsewhere";
      }
      return "broken";
    } catch (error) {
      throw stream.abandonedFor ?? error;
    } finally {
      this.detached(stream);
    }
  }

  /** Whether the leader is known to be on a different endpoint that has not failed. */
  private leaderElsewhere(endpoint: Endpoint): boolean {
    const { context } = this.calls;
    const leader = context.leaderFor("any", streamMethods.leaseKeepAlive);
    if (leader === undefined || leader === endpoint.memberId) return false;
    return context.endpoints.all().some(({ memberId, failure }) => memberId === leader && failure === undefined);
  }

  private attached(stream: RenewalStream): void {
    this.stream = stream;
    for (const renewal of this.renewals) if (renewal.due) this.send(renewal);
  }

  /** Requeues the stream's in-flight renewals for the next stream. */
  private detached(stream: RenewalStream): void {
    if (this.stream === stream) this.stream = undefined;
    stream.duplex.cancel();
    for (const { renewal } of [...stream.pending.values()].flat()) {
      renewal.inFlight = false;
      if (this.renewals.has(renewal)) this.send(renewal);
    }
  }

  private send(renewal: Renewal): void {
    clearTimeout(renewal.timer);
    const { stream } = this;
    renewal.due = stream === undefined;
    if (stream === undefined) return;
    renewal.inFlight = true;
    const { id } = renewal;
    const pending = { renewal, sentAtMs: this.calls.context.settings.clock.now() };
    const others = stream.pending.get(id);
    if (others === undefined) stream.pending.set(id, [pending]);
    else others.push(pending);
    stream.duplex.write({ ID: id });
    const waitMs = this.renewalTimeoutMs(renewal);
    renewal.timer = setTimeout(() => {
      if (stream.abandonedFor === undefined) this.timedOutStreams++;
      stream.abandonedFor ??= interrupted(`lease renewal timed out after ${Math.round(waitMs)} ms`);
      stream.duplex.cancel();
    }, waitMs);
  }

  /**
   * Returns the renewal timeout. The timeout doubles each time that every endpoint has timed out once in a row, up to the lease's TTL. When
   * all endpoints time out, the client's own connection is probably congested, and responses are queued behind other data such as watch
   * events.
   */
  private renewalTimeoutMs({ ttlMs }: Renewal): number {
    const rounds = Math.floor(this.timedOutStreams / Math.max(1, this.calls.context.endpoints.size));
    const ms = Math.max(responseTimeoutMs.min, Math.min(responseTimeoutMs.max, ttlMs / 3)) * 2 ** rounds;
    return Math.min(ms, Math.max(responseTimeoutMs.min, ttlMs));
  }

  private handleResponse(response: LeaseKeepAliveResponse, stream: RenewalStream): void {
    this.timedOutStreams = 0;
    const pending = stream.pending.get(response.ID);
    const first = pending?.shift();
    if (pending?.length === 0) stream.pending.delete(response.ID);
    if (first === undefined || !this.renewals.has(first.renewal)) return;
    const { renewal, sentAtMs } = first;
    renewal.inFlight = false;
    clearTimeout(renewal.timer);
    renewal.ttlMs = toSafeNumber(response.TTL) * 1000;
    // A TTL of 0 means that the lease does not exist.
    if (renewal.ttlMs > 0) this.schedule(renewal, sentAtMs);
    renewal.listener.onResponse(response, sentAtMs);
  }

  private schedule(renewal: Renewal, sentAtMs: number): void {
    clearTimeout(renewal.timer);
    const { clock } = this.calls.context.settings;
    const thirdMs = renewal.ttlMs / 3;
    const dueMs = sentAtMs + thirdMs;
    const onDue = (): void => {
      if (clock.now() - dueMs > thirdMs) renewal.listener.onLate?.();
      this.send(renewal);
    };
    renewal.timer = setTimeout(onDue, Math.min(Math.max(0, dueMs - clock.now()), timerMsMax));
  }
}

function newRenewal(id: bigint, ttlMs: number, listener: RenewalListener): Renewal {
  return { id, listener, ttlMs, inFlight: false, due: false, timer: undefined };
}

function transientError({ name }: Endpoint, cause: TransportError): EtcdError {
  return new EtcdError(`${name}: ${cause.message}`, {
    code: cause.sent ? "ConnectionLost" : "ConnectFailed",
    grpcStatus: cause.grpcStatus,
    outcome: cause.sent ? "unknown" : "not-applied",
    endpoint: name,
    attempts: 1,
    retryable: true,
    cause,
  });
}
