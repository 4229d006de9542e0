/**
 * Divides reads on the main thread into time slices. One read index releases all waiting reads at once, and a thousand gets of large values
 * would then block the event loop for seconds.
 */
import { abortError, yieldToEventLoop } from "../../base/async/cancellation.js";
import { Mutex } from "../../base/async/mutex.js";
import type { Clock } from "../../runtime/clock.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";

const sliceMs = 10;
/** A shorter read is not counted, so that a stream of quick gets does not pause. */
const countedMsMin = 0.1;

export class ReadSlices {
  private readonly clock: Clock;
  private readonly queue = new Mutex();
  /** The waiting calls of {@link continueRead}, oldest first. Each adds one turn, which may go to another chunk. */
  private readonly chunks: { readonly keysRead: number; readonly read: () => void }[] = [];
  private readonly chunkTurns = new Mutex();
  private readonly writeTurns = new Mutex();
  private oldestCreditMs = 0;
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

  /**
   * Resolves in a slice that has time left. Rejects if the call was cancelled meanwhile. Reads go in order of arrival. A write that is to
   * be measured names its `client`. These clients take turns, and together get at most every other turn while reads wait.
   */
  async next(context: Pick<CallContext, "signal">, client?: string): Promise<void> {
    await (client === undefined
      ? this.timeLeft()
      : this.writeTurns.run(() => this.timeLeft("writes"), undefined, client));
    if (context.signal.aborted) throw abortError(context.signal);
  }

  private timeLeft(kind: "reads" | "writes" = "reads"): Promise<void> {
    const wait = async (): Promise<void> => {
      if (this.isUsedUp) await this.sliceEnd;
    };
    return this.queue.run(wait, undefined, kind);
  }

  /**
   * Reads a later chunk of a range that has `keysRead` keys so far. These chunks join the queue one at a time, so a new read waits for at
   * most one of them.
   */
  continueRead<T>({ signal }: Pick<CallContext, "signal">, keysRead: number, work: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      const read = (): void => {
        try {
          if (signal.aborted) throw abortError(signal);
          resolve(work());
        } catch (error) {
          reject(error);
        }
      };
      this.chunks.push({ keysRead, read });
      void this.chunkTurns.run(async () => {
        if (this.isUsedUp) await this.timeLeft();
        this.readOneChunk();
      });
    });
  }

  /** Half of the time goes to the range with the fewest keys, so that short lists overtake long ones. The other half prevents starvation. */
  private readOneChunk(): void {
    const { chunks, clock } = this;
    const isOldestDue = this.oldestCreditMs > 0;
    const fewest = chunks.reduce((keys, { keysRead }) => Math.min(keys, keysRead), Number.POSITIVE_INFINITY);
    const [chunk] = chunks.splice(isOldestDue ? 0 : chunks.findIndex(({ keysRead }) => keysRead === fewest), 1);
    const startedMs = clock.monotonicMs();
    chunk?.read();
    const durationMs = clock.monotonicMs() - startedMs;
    this.oldestCreditMs += isOldestDue ? -durationMs : durationMs;
    this.count(durationMs);
  }
}
