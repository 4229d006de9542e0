/**
 * Divides reads on the main thread into time slices. One read index releases all waiting reads at once, and a thousand gets of large values
 * would then block the event loop for seconds.
 */
import { abortError, yieldToEventLoop } from "../../base/async/cancellation.js";
import { FairQueue, type Queued } from "../../base/async/fair-queue.js";
import { Mutex } from "../../base/async/mutex.js";
import type { Clock } from "../../runtime/clock.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Caller } from "../state/auth/auth-types.js";
import { callerOwner } from "./call-options.js";

/** Short, because a quiet client's linearizable read needs several iterations of the event loop, and waits for a slice in each. */
const sliceMs = 3;
/** A shorter read is not counted, so that a stream of quick gets does not pause. */
const countedMsMin = 0.1;

interface Reader {
  readonly context: Pick<CallContext, "signal" | "remote" | "metadata" | "account">;
  readonly caller: Caller;
}

interface Chunk extends Queued {
  readonly keysRead: number;
  readonly account: CallContext["account"];
  readonly read: () => void;
}

/** "writes" are the reads that measure a write. */
type Kind = "reads" | "writes";

export class ReadSlices {
  private readonly clock: Clock;
  private readonly queue = new Mutex();
  /** The waiting calls of {@link continueRead}. Each adds one turn, which may go to another chunk. */
  private readonly chunks = new FairQueue<Chunk>();
  private readonly chunkTurns = new Mutex();
  private readonly turns = { reads: new Mutex(), writes: new Mutex() };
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
   * Resolves in a slice that has time left. Rejects if the call was cancelled meanwhile. Clients are served fairly, and the two kinds of
   * reads alternate.
   */
  async next({ context, caller }: Reader, kind: Kind = "reads"): Promise<void> {
    await this.timeLeft(kind, callerOwner(context, caller));
    if (context.signal.aborted) throw abortError(context.signal);
  }

  private timeLeft(kind: Kind, owner: Queued["owner"]): Promise<void> {
    const wait = async (): Promise<void> => {
      if (this.isUsedUp) await this.sliceEnd;
    };
    return this.turns[kind].run(
      () => this.queue.run(wait, undefined, { client: kind, connection: "" }),
      undefined,
      owner,
    );
  }

  /**
   * Reads a later chunk of a range that has `keysRead` keys so far. These chunks join the queue one at a time, so a new read waits for at
   * most one of them.
   */
  continueRead<T>({ context, caller }: Reader, keysRead: number, work: () => T): Promise<T> {
    const { signal, account } = context;
    return new Promise((resolve, reject) => {
      const read = (): void => {
        try {
          if (signal.aborted) throw abortError(signal);
          resolve(work());
        } catch (error) {
          reject(error);
        }
      };
      this.chunks.add({ owner: callerOwner(context, caller), keysRead, account, read });
      void this.chunkTurns.run(async () => {
        const [next] = this.chunks.next();
        if (this.isUsedUp) await this.timeLeft("reads", next?.owner);
        this.readOneChunk();
        // This runs after all pending promise callbacks, so the range is back in the queue before the next chunk is chosen. Otherwise a
        // cheap range would have to alternate with the chunks of expensive ones.
        await new Promise((resume) => process.nextTick(resume));
      });
    });
  }

  /**
   * Within one connection, half of the time goes to the range with the fewest keys, so that short lists overtake long ones. The other half
   * prevents starvation.
   */
  private readOneChunk(): void {
    const { chunks, clock } = this;
    const isOldestDue = this.oldestCreditMs > 0;
    let chunk: Chunk | undefined;
    for (const other of chunks.next())
      if (chunk === undefined || (!isOldestDue && other.keysRead < chunk.keysRead)) chunk = other;
    if (chunk === undefined) return;
    chunks.delete(chunk);
    const startedMs = clock.monotonicMs();
    chunk.read();
    const durationMs = clock.monotonicMs() - startedMs;
    chunks.charge(chunk.owner, durationMs);
    chunk.account?.addReadTime(durationMs);
    this.oldestCreditMs += isOldestDue ? -durationMs : durationMs;
    this.count(durationMs);
  }
}
