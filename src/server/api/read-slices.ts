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
  private spentMs = 0;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** If true, a read must await {@link next} before it starts. */
  get isUsedUp(): boolean {
    return this.spentMs >= sliceMs;
  }

  count(durationMs: number): void {
    if (durationMs >= countedMsMin) this.spentMs += durationMs;
  }

  /** Resolves in a slice that has time left, in order of arrival. Rejects if the call was cancelled meanwhile. */
  async next(context: Pick<CallContext, "signal">): Promise<void> {
    await this.queue.run(async () => {
      if (!this.isUsedUp) return;
      await yieldToEventLoop(this.clock);
      this.spentMs = 0;
    });
    if (context.signal.aborted) throw abortError(context.signal);
  }
}
