/**
 * Delays calls that require a leader (`hasleader: true`) during an election. An etcd follower keeps reporting a dead leader until its
 * election timeout, so it accepts clients that reconnect. A litecd follower drops that leader immediately, and a "no leader" error would
 * permanently end the watches of etcd's Go client, even as the response to the preceding Authenticate call.
 */
import { parseMetadata, parseTimeoutMs } from "../../grpc/frames.js";
import type { Clock } from "../runtime/clock.js";
import type { IncomingStream } from "./call.js";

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

/** No-op callbacks for a paused stream, which only reports its close event. */
export const pausedListener = { onData: () => undefined, onEnd: () => undefined, onDrain: () => undefined };

/** Held streams are paused, so flow control and the stream limit bound their memory use. */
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
   * Calls `begin` when the election ends, unless the client disconnects first. A call waits for at most half of its timeout, because "no
   * leader" proves that a write was not applied, whereas an expired deadline does not.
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
