/**
 * Delays calls that require a leader (`hasleader: true`) during an election, instead of failing them.
 *
 * A "no leader" error permanently ends the watches of etcd's Go client. This happens even if the error comes from the Authenticate call
 * that precedes a watch. etcd avoids the error because its followers keep reporting the old leader until the election timeout. A litecd
 * follower reports "no leader" as soon as it detects that the leader is down. Without the delay, clients that reconnect during the election
 * would lose their watches.
 */
import { parseMetadata, parseTimeoutMs } from "../../grpc/frames.js";
import type { Clock } from "../../runtime/clock.js";
import type { IncomingStream } from "./server-call.js";

export interface ElectionHoldOptions {
  readonly clock: Clock;
  readonly electionTimeoutMs: number;
  /** Whether this member lost its leader less than an election timeout ago and has no new leader. If unset, no call is delayed. */
  readonly isElecting?: (() => boolean) | undefined;
}

interface HeldCall {
  readonly untilMs: number;
  readonly begin: () => void;
}

const pollMs = 5;

/** No-op callbacks for a paused stream. Only the close event of such a stream needs handling. */
export const pausedListener = { onData: () => undefined, onEnd: () => undefined, onDrain: () => undefined };

/**
 * Holds calls until the election ends. The streams of held calls are paused, so flow control and the stream limit bound their memory use.
 */
export class ElectionHold {
  private readonly options: ElectionHoldOptions;
  private readonly calls = new Set<HeldCall>();
  private cancelPoll: (() => void) | undefined;

  constructor(options: ElectionHoldOptions) {
    this.options = options;
  }

  /** Whether a call has to wait for the result of an election. */
  applies({ headers, rawHeaders }: IncomingStream): boolean {
    if (headers["hasleader"] === undefined || this.options.isElecting?.() !== true) return false;
    return parseMetadata(rawHeaders).get("hasleader")?.[0] === "true";
  }

  /**
   * Calls `begin` when the election ends, unless the client disconnects first. The wait is limited to one election timeout, and to half of
   * the call's own timeout. After that, `begin` runs anyway and the call can fail with "no leader". That error proves that a write was not
   * applied, whereas an expired deadline does not.
   */
  hold({ stream, headers }: IncomingStream, begin: () => void): void {
    const { clock, electionTimeoutMs } = this.options;
    const timeoutMs = parseTimeoutMs(headers["grpc-timeout"] ?? "") ?? Infinity;
    const call = {
      untilMs: clock.monotonicMs() + Math.min(electionTimeoutMs, timeoutMs / 2),
      begin: () => {
        stream.resume();
        begin();
      },
    };
    this.calls.add(call);
    stream.pause();
    stream.listen({ ...pausedListener, onClose: () => void this.calls.delete(call) });
    this.cancelPoll ??= clock.after(pollMs, () => this.poll());
  }

  /** Starts all held calls. */
  releaseAll(): void {
    this.release(Infinity);
  }

  private poll(): void {
    const { clock, isElecting } = this.options;
    this.release(isElecting?.() === true ? clock.monotonicMs() : Infinity);
  }

  private release(dueMs: number): void {
    this.cancelPoll?.();
    for (const call of this.calls) {
      if (call.untilMs > dueMs) continue;
      this.calls.delete(call);
      call.begin();
    }
    this.cancelPoll = this.calls.size === 0 ? undefined : this.options.clock.after(pollMs, () => this.poll());
  }
}
