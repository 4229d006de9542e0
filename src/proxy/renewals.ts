/**
 * The renewals of all clients, on one stream to a member for each token. Renewals of the same lease at the same time are sent
 * once. No client is answered from one that was sent before it asked, so that none claims a lease for longer than it has.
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

/** A stream on which nothing has come for so long is closed: it is not needed, or it hangs. */
const quietMsMax = 10_000;
/** Renewals of one client's stream that are under way before it has to wait. */
const underWayMax = 256;

export class Renewals {
  private readonly members: Members;
  private readonly lines = new Map<string, Line>();
  private readonly rounds = new Rounds<LeaseKeepAliveResponse>();

  constructor(members: Members) {
    this.members = members;
  }

  /** Streams to members. */
  get count(): number {
    return this.lines.size;
  }

  /** A client's stream: every request is answered, in their order. */
  async *serve(
    requests: AsyncIterable<LeaseKeepAliveRequest>,
    context: CallContext,
  ): AsyncGenerator<LeaseKeepAliveResponse> {
    const caller = callerOf(context);
    const underWay: Promise<LeaseKeepAliveResponse | undefined>[] = [];
    const [asked, answered] = [new WakeUp(), new WakeUp()];
    let isOver = false;
    const push = (answer: Promise<LeaseKeepAliveResponse | undefined>): void => {
      // Its failure is thrown when it is its turn.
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

  /** A renewal may be repeated. One that stood behind the one that a member refused is not to blame for that. */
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

/** One stream to a member, which answers in the order of the requests. */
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
    this.over.abort(unavailable("no member has answered"));
  }

  private watchQuiet(): void {
    this.quiet?.cancel();
    this.quiet = after(quietMsMax, () => this.close());
  }

  private async run(members: Members, { metadata }: Caller, onEnd: () => void): Promise<void> {
    const { signal } = this.over;
    let error: unknown = unavailable("the member has ended the renewals");
    try {
      this.stream = await members.duplex(streamMethods.leaseKeepAlive, { metadata, signal });
      for (const { ID } of this.waiting) this.stream.write({ ID });
      for await (const response of this.stream) {
        const [first] = this.waiting;
        if (first?.ID !== response.ID) throw unavailable("the member has answered another renewal than the next");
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
