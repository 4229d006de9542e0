/** The main thread's client for the range thread, the worker thread that runs long reads. */
import { availableParallelism } from "node:os";
import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { onAbort } from "../../base/async/abort.js";
import type { Caller } from "../state/auth/auth-types.js";
import type { ChunkPosition, ReadOutcome, WholeRead, WorkerRangeResult } from "../state/types.js";
import type { RangeWork } from "./range-thread.js";
import type { StateFileOwner } from "./state-file-owner.js";
import type { ThreadLink } from "./thread-link.js";

/**
 * Maximum number of `read` calls in flight on the range thread. At this limit, the main thread runs further reads itself. It refills the
 * queue only afterwards, so with a lower limit the range thread would be idle most of the time.
 */
const inFlightMax = 8;

interface RangeThreadClientOptions {
  readonly thread: ThreadLink<RangeWork>;
  readonly owner: StateFileOwner;
  /** Called before each response is delivered. The response may come from a batch that the main thread has not seen yet. */
  readonly onRead: () => void;
}

/** Offloads range reads to a worker thread, which doubles their throughput if there are enough CPUs. */
export class RangeThreadClient {
  private readonly options: RangeThreadClientOptions;
  private inFlight = 0;
  /** Number of `readWhole` calls in flight. They may take a long time, so `read` does not queue behind them. */
  private wholeReads = 0;
  private closed = false;

  constructor(options: RangeThreadClientOptions) {
    this.options = options;
  }

  /**
   * Asks the range thread to read a range for one time slice. Returns false if the thread is busy or closed, or if there is only one CPU.
   */
  read(request: RangeRequest, chunk: ChunkPosition, done: (result: WorkerRangeResult) => void): boolean {
    if (this.closed || this.wholeReads > 0 || this.inFlight >= inFlightMax || availableParallelism() === 1)
      return false;
    this.inFlight += 1;
    this.options.owner.attach(this.options.thread).call("read", { request, continuation: chunk }, (result) => {
      this.inFlight -= 1;
      this.options.onRead();
      done(result);
    });
    return true;
  }

  /**
   * Runs a read to completion on the range thread. `inFlightMax` does not apply, because each gRPC service sends only one such read at a
   * time.
   */
  readWhole(
    read: WholeRead,
    caller: Caller,
    done: (outcome: ReadOutcome | undefined) => void,
    signal?: AbortSignal,
  ): void {
    if (this.closed) return done(undefined);
    const cancelled = new Int32Array(new SharedArrayBuffer(4));
    const stopListening = signal && onAbort(signal, () => Atomics.store(cancelled, 0, 1));
    this.wholeReads += 1;
    this.options.owner.attach(this.options.thread).call("readWhole", { read, caller, cancelled }, (outcome) => {
      stopListening?.();
      this.wholeReads -= 1;
      this.options.onRead();
      done(outcome);
    });
  }

  close(done: () => void): void {
    this.closed = true;
    this.options.thread.close(done);
  }
}
