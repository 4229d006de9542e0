/**
 * Multiplexes the lease renewals of all clients over one upstream stream per token, and coalesces concurrent renewals of the same lease. A
 * client never gets the response to a renewal that was sent before its own request, so it never overestimates the remaining TTL.
 */
import type { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "../../proto/gen/etcd/rpc.js";
import { after, type Timer } from "../base/timers.js";
import { streamMethods } from "../client/calls/methods.js";
import type { Duplex } from "../client/transport/transport.js";
import type { CallContext } from "../server/api/types.js";
import { orAborted, WakeUp } from "../server/replica/waiting.js";
import { type Caller, callerOf, isPassing, passedOn, unavailable } from "./callers.js";
import type { Members } from "./members.js";
import { Rounds } from "./rounds.js";

/** A stream that receives nothing for this long is closed, since it is either idle or hung. */
const quietMsMax = 10_000;
/** Maximum renewals in flight per client stream before backpressure applies. */
const underWayMax = 256;

export class Renewals {
  private readonly members: Members;
  private readonly lines = new Map<string, Line>();
  private readonly rounds = new Rounds<LeaseKeepAliveResponse>();

  constructor(members: Members) {
    this.members = members;
  }

  /** Number of upstream streams. */
  get count(): number {
    return this.lines.size;
  }

  /** Serves a client's stream, with one response per request, in request order. */
  async *serve(
    requests: AsyncIterable<LeaseKeepAliveRequest>,
    context: CallContext,
  ): AsyncGenerator<LeaseKeepAliveResponse> {
    const caller = callerOf(context);
    const underWay: Promise<LeaseKeepAliveResponse | undefined>[] = [];
    const [asked, answered] = [new WakeUp(), new WakeUp()];
    let isOver = false;
    const push = (answer: Promise<LeaseKeepAliveResponse | undefined>): void => {
      // A rejection is thrown later, when this response reaches the head of the queue.
      answer.catch(() => undefined);
      underWay.push(answer);
      asked.wake();
    };
    const read = async (): Promise<undefined> => {
      for await (const { ID } of requests) {
        push(this.rounds.run(`${caller.id} ${ID}`, () => this.renew(caller, ID)));
        if (underWay.length >= underWayMax) await answered.wait();
        if (isOver) break;
      }
    };
    const reading = read();
    void Promise.allSettled([reading]).then(() => push(reading));
    try {
      for (;;) {
        while (underWay.length === 0) await asked.wait();
        const answer = await orAborted(underWay.shift() ?? reading, context.signal);
        if (answer === undefined) return;
        if (underWay.length < underWayMax) answered.wake();
        yield answer;
      }
    } finally {
      isOver = true;
      answered.wake();
    }
  }

  close(): void {
    for (const line of this.lines.values()) line.close();
  }

  /** Renewals are idempotent, so one is retried once after a transient error, and whenever the member rejected a renewal ahead of it. */
  private async renew(caller: Caller, id: bigint): Promise<LeaseKeepAliveResponse> {
    for (let breaks = 0; ; ) {
      const outcome = await this.lineOf(caller).renew(id);
      if ("response" in outcome) return outcome.response;
      if (isPassing(outcome.error) ? ++breaks > 1 : outcome.isFirst) throw passedOn(outcome.error);
    }
  }

  private lineOf(caller: Caller): Line {
    let line = this.lines.get(caller.id);
    if (line === undefined) {
      line = new Line(this.members, caller, () => this.lines.delete(caller.id));
      this.lines.set(caller.id, line);
    }
    return line;
  }
}

type Outcome = { readonly response: LeaseKeepAliveResponse } | { readonly error: unknown; readonly isFirst: boolean };

/** One keep-alive stream to a member, which responds in request order. */
class Line {
  private readonly over = new AbortController();
  private readonly waiting = new Set<{ readonly ID: bigint; readonly settle: (outcome: Outcome) => void }>();
  private stream: Duplex<LeaseKeepAliveRequest, LeaseKeepAliveResponse> | undefined;
  private quiet: Timer | undefined;

  constructor(members: Members, caller: Caller, onEnd: () => void) {
    this.watchQuiet();
    void this.run(members, caller, onEnd);
  }

  renew(ID: bigint): Promise<Outcome> {
    if (this.waiting.size === 0) this.watchQuiet();
    return new Promise((settle) => {
      this.waiting.add({ ID, settle });
      this.stream?.write({ ID });
    });
  }

  close(): void {
    this.over.abort(unavailable("no member responded"));
  }

  private watchQuiet(): void {
    this.quiet?.cancel();
    this.quiet = after(quietMsMax, () => this.close());
  }

  private async run(members: Members, { metadata }: Caller, onEnd: () => void): Promise<void> {
    const { signal } = this.over;
    let error: unknown = unavailable("the member closed the keep-alive stream");
    try {
      this.stream = await members.duplex(streamMethods.leaseKeepAlive, { metadata, signal });
      for (const { ID } of this.waiting) this.stream.write({ ID });
      for await (const response of this.stream) {
        const [first] = this.waiting;
        if (first?.ID !== response.ID) throw unavailable("the member responded to lease renewals out of order");
        this.waiting.delete(first);
        this.watchQuiet();
        first.settle({ response });
      }
    } catch (failure) {
      error = signal.aborted ? signal.reason : failure;
    }
    onEnd();
    this.quiet?.cancel();
    this.close();
    for (const [at, { settle }] of [...this.waiting].entries()) settle({ error, isFirst: at === 0 });
  }
}
