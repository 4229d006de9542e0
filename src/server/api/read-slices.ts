/**
 * Divides reads on the main thread into time slices. One read index releases all waiting reads at once, and a thousand gets of large values
 * would then block the event loop for seconds.
 */
import { abortError, yieldToEventLoop } from "../../base/cancellation.js";
import { Mutex } from "../../base/mutex.js";
import type { Clock } from "../../runtime/clock.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";

const sliceMs = 10;
/** A shorter read is not counted, so that a stream of quick gets does not pause. */
const countedMsMin = 0.1;

export class ReadSlices {
  private readonly clock: Clock;
  private readonly queue = new Mutex();
  private readonly continuations = new Mutex();
  private spentMs = 0;
  private sliceEnd: Promise<void> | undefined;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** If true, a read must await {@link next} before it starts. */
  get isUsedUp(): boolean {
    return this.spentMs >= sliceMs;
  }

  count(durationMs: number): void {
    if (durationMs < countedMsMin) return;
    this.spentMs += durationMs;
    // The timer starts with the slice, so that it is already due when the slice is used up, and the thread never idles.
    this.sliceEnd ??= yieldToEventLoop(this.clock).then(() => {
      this.spentMs = 0;
      this.sliceEnd = undefined;
    });
  }

  /** Resolves in a slice that has time left, in order of arrival. Rejects if the call was cancelled meanwhile. */
  async next(context: Pick<CallContext, "signal">): Promise<void> {
    await this.queue.run(async () => {
      if (this.isUsedUp) await this.sliceEnd;
    });
    if (context.signal.aborted) throw abortError(context.signal);
  }

  /** Runs and counts a later part of a long read. These parts join the queue one at a time, so a new read waits for at most one of them. */
  continueRead<T>(context: Pick<CallContext, "signal">, work: () => T): Promise<T> {
    return this.continuations.run(async () => {
      if (this.isUsedUp) await this.next(context);
      if (context.signal.aborted) throw abortError(context.signal);
      const startedMs = this.clock.monotonicMs();
      try {
        return work();
      } finally {
        this.count(this.clock.monotonicMs() - startedMs);
      }
    });
  }
}
