/**
 * Multiplexes the lease renewals of all clients over one upstream stream per auth token, and coalesces concurrent renewals of the same
 * lease. A client never shares a renewal that was sent before its own request, because the client would then overestimate the remaining
 * TTL.
 */
import type { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "../../proto/gen/etcd/rpc.js";
import { orAborted } from "../base/async/cancellation.js";
import { after, type Timer } from "../base/async/timers.js";
import { WakeUp } from "../base/async/wake-up.js";
import { streamMethods } from "../client/calls/rpc-table.js";
import type { Duplex } from "../client/transport/transport.js";
import type { CallContext } from "../serving/grpc/handler-types.js";
import { type Caller, getCaller, isTransient, toWireError, unavailable } from "./caller-metadata.js";
import type { Members } from "./member-selection.js";
import { Coalescer } from "./request-coalescer.js";

/** An upstream stream that receives nothing for this long is closed, since the stream is either idle or hung. */
const idleMsMax = 10_000;
/** Maximum renewals in flight per client stream before backpressure applies. */
const inFlightMax = 256;

export class Renewals {
  private readonly members: Members;
  private readonly upstreams = new Map<string, UpstreamStream>();
  private readonly coalescer = new Coalescer<LeaseKeepAliveResponse>();

  constructor(members: Members) {
    this.members = members;
  }

  /** Number of upstream streams. */
  get count(): number {
    return this.upstreams.size;
  }

  /** Serves a client's stream, with one response per request, in request order. */
  async *serve(
    requests: AsyncIterable<LeaseKeepAliveRequest>,
    context: CallContext,
  ): AsyncGenerator<LeaseKeepAliveResponse> {
    const caller = getCaller(context);
    const inFlight: Promise<LeaseKeepAliveResponse | undefined>[] = [];
    const [requested, responded] = [new WakeUp(), new WakeUp()];
    let isOver = false;
    const push = (response: Promise<LeaseKeepAliveResponse | undefined>): void => {
      // Avoid an unhandled rejection. The error is thrown later, when this response reaches the head of the queue.
      response.catch(() => undefined);
      inFlight.push(response);
      requested.wake();
    };
    const read = async (): Promise<undefined> => {
      for await (const { ID } of requests) {
        push(this.coalescer.run(`${caller.id} ${ID}`, () => this.renew(caller, ID)));
        if (inFlight.length >= inFlightMax) await responded.wait();
        if (isOver) break;
      }
    };
    const reading = read();
    void Promise.allSettled([reading]).then(() => push(reading));
    try {
      for (;;) {
        while (inFlight.length === 0) await requested.wait();
        const response = await orAborted(inFlight.shift() ?? reading, context.signal);
        if (response === undefined) return;
        if (inFlight.length < inFlightMax) responded.wake();
        yield response;
      }
    } finally {
      isOver = true;
      responded.wake();
    }
  }

  close(): void {
    for (const upstream of this.upstreams.values()) upstream.close();
  }

  /**
   * Renews a lease. Renewals are idempotent, so a transient error is retried once. When a member rejects one renewal, it closes the whole
   * upstream stream. The renewals that were queued behind the rejected renewal are then retried on a new stream.
   */
  private async renew(caller: Caller, id: bigint): Promise<LeaseKeepAliveResponse> {
    for (let transientFailures = 0; ; ) {
      const outcome = await this.streamFor(caller).renew(id);
      if ("response" in outcome) return outcome.response;
      if (isTransient(outcome.error) ? ++transientFailures > 1 : outcome.isFirst) throw toWireError(outcome.error);
    }
  }

  private streamFor(caller: Caller): UpstreamStream {
    let upstream = this.upstreams.get(caller.id);
    if (upstream === undefined) {
      upstream = new UpstreamStream(this.members, caller, () => this.upstreams.delete(caller.id));
      this.upstreams.set(caller.id, upstream);
    }
    return upstream;
  }
}

type Outcome = { readonly response: LeaseKeepAliveResponse } | { readonly error: unknown; readonly isFirst: boolean };

/** One keep-alive stream to a member. The member responds in request order. */
class UpstreamStream {
  private readonly closed = new AbortController();
  private readonly waiting = new Set<{ readonly ID: bigint; readonly settle: (outcome: Outcome) => void }>();
  private stream: Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse> | undefined;
  private idleTimer: Timer | undefined;

  constructor(members: Members, caller: Caller, onEnd: () => void) {
    this.resetIdleTimer();
    void this.run(members, caller, onEnd);
  }

  renew(ID: bigint): Promise<Outcome> {
    if (this.waiting.size === 0) this.resetIdleTimer();
    return new Promise((settle) => {
      this.waiting.add({ ID, settle });
      this.stream?.write({ ID });
    });
  }

  close(): void {
    this.closed.abort(unavailable("no member responded"));
  }

  private resetIdleTimer(): void {
    this.idleTimer?.cancel();
    this.idleTimer = after(idleMsMax, () => this.close());
  }

  private async run(members: Members, { metadata }: Caller, onEnd: () => void): Promise<void> {
    const { signal } = this.closed;
    let error: unknown = unavailable("the member closed the keep-alive stream");
    try {
      this.stream = await members.duplex(streamMethods.leaseKeepAlive, { metadata, signal });
      for (const { ID } of this.waiting) this.stream.write({ ID });
      for await (const response of this.stream) {
        const [first] = this.waiting;
        if (first?.ID !== response.ID) throw unavailable("the member responded to lease renewals out of order");
        this.waiting.delete(first);
        this.resetIdleTimer();
        first.settle({ response });
      }
    } catch (failure) {
      error = signal.aborted ? signal.reason : failure;
    }
    onEnd();
    this.idleTimer?.cancel();
    this.close();
    for (const [at, { settle }] of [...this.waiting].entries()) settle({ error, isFirst: at === 0 });
  }
}
