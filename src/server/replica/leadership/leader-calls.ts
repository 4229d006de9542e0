/**
 * Runs idempotent calls that only the leader can serve. The leader runs a call locally, and any other member forwards it to the leader.
 * While there is no leader or the leader is unreachable, the call is retried until the request timeout. A change of leader
 * ends an attempt at once, because the old leader may never respond.
 */
import type { Answer, Question } from "../../../../proto/gen/internal/peer.js";
import { Code, status, WireError } from "../../../../proto/status.js";
import { orAborted, pause } from "../../../base/async/cancellation.js";
import type { Clock } from "../../../runtime/clock.js";
import type { RaftCore } from "../../raft/core.js";
import type { MemberId } from "../../raft/types.js";
import type { Peers, WaitOptions } from "../types.js";
import type { LeadershipWaits } from "./leadership-waits.js";

/** Delay before retrying a call to the leader, in ms. etcd uses the same delay. */
const retryAfterMs = 50;

interface LeaderCallsOptions {
  readonly memberId: MemberId;
  readonly core: Pick<RaftCore, "leader">;
  readonly peers: Pick<Peers, "ask">;
  readonly leadership: Pick<LeadershipWaits, "during">;
  readonly clock: Clock;
  readonly requestTimeoutMs: number;
  /** Timeout for one attempt, in case the leader disappears without closing its connection. */
  readonly askTimeoutMs: number;
}

interface LeaderCall<T> {
  /** Handles the call locally. Rejects with NotPrimaryLessor or LeaderChanged if this member is not, or stops being, the leader. */
  readonly here: () => Promise<T>;
  readonly request: Question;
  /** Extracts the result from a response. Returns undefined if the response is of the wrong kind. */
  readonly read: (reply: NonNullable<Answer["kind"]>) => T | undefined;
}

export class LeaderCalls {
  private readonly options: LeaderCallsOptions;
  private closed = false;

  constructor(options: LeaderCallsOptions) {
    this.options = options;
  }

  /** Rejects with NoLeader, NotPrimaryLessor, Timeout, Stopped, or the leader's error. */
  async run<T>(call: LeaderCall<T>, { signal }: WaitOptions): Promise<T> {
    const { clock, core, requestTimeoutMs } = this.options;
    const deadlineMs = clock.monotonicMs() + requestTimeoutMs;
    for (;;) {
      if (this.closed) throw new WireError(status.Stopped);
      const { leader } = core;
      const outcome =
        leader === undefined ? new WireError(status.NoLeader) : await orAborted(this.attempt(call, leader), signal);
      if (!(outcome instanceof WireError)) return outcome.value;
      if (!isRetryable(outcome)) throw outcome;
      if (clock.monotonicMs() >= deadlineMs) throw leader === undefined ? outcome : finalError(outcome);
      await pause(clock, retryAfterMs, signal);
    }
  }

  close(): void {
    this.closed = true;
  }

  private async attempt<T>(call: LeaderCall<T>, leader: MemberId): Promise<WireError | { readonly value: T }> {
    const { memberId, peers, leadership, askTimeoutMs } = this.options;
    try {
      if (leader === memberId) return { value: await call.here() };
      const asked = peers.ask(leader, call.request, { timeoutMs: askTimeoutMs });
      const { kind } = await leadership.during(asked, status.LeaderChanged);
      if (kind?.$case === "failure") return failureToError(kind.value);
      const value = kind === undefined ? undefined : call.read(kind);
      return value === undefined ? new WireError(status.Timeout) : { value };
    } catch (error) {
      if (error instanceof WireError) return error;
      throw error;
    }
  }
}

/** Converts a failure response from the leader to a WireError. */
export function failureToError({ code, message }: { readonly code: number; readonly message: string }): WireError {
  const known = Object.values(Code).find((candidate) => candidate === code);
  return new WireError({ code: known ?? Code.UNKNOWN, message });
}

/** Whether to retry: leadership has changed, or the request may not have arrived. */
function isRetryable({ code, message }: WireError): boolean {
  if (message === status.Stopped.message) return false;
  return (
    code === Code.UNAVAILABLE || message === status.NotPrimaryLessor.message || message === status.NotLeader.message
  );
}

function finalError(error: WireError): WireError {
  return error.message === status.NotPrimaryLessor.message ? error : new WireError(status.Timeout);
}
