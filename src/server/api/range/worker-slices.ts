/** Decides which lists read a time slice on the range thread. That thread serves them in order of arrival, whoever their client is. */
import type { RangeRequest } from "../../../../proto/gen/etcd/rpc.js";
import type { Clock } from "../../../runtime/clock.js";
import { connectionId } from "../../../serving/grpc/handler-types.js";
import type { ChunkPosition, WorkerRangeResult } from "../../state/types.js";
import type { ReadCall } from "../local-reads.js";

const largeSliceBytes = 2 ** 20;
/** For this long after a large slice, fewer slices may be in flight, which bounds their memory and the wait behind them. */
const afterLarge = { ms: 1000, pendingMax: 4 } as const;

export class WorkerSlices {
  private readonly clock: Clock;
  /** The connections of the slices in flight, oldest first. */
  private readonly pending: string[] = [];
  private wasLarge = false;
  private lastLargeMs = Number.NEGATIVE_INFINITY;
  private lastEndMs = 0;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /**
   * Returns undefined if the list must be read on the main thread, where the queues are fair. That is so if the member has no range thread,
   * if the thread is busy, or if the list would wait there for large lists of other connections.
   */
  read(
    { deps, context }: ReadCall,
    request: RangeRequest,
    position: ChunkPosition,
  ): Promise<WorkerRangeResult | undefined> {
    const connection = connectionId(context);
    if (this.wasLarge && this.pending.some((other) => other !== connection)) return Promise.resolve(undefined);
    const startedMs = this.clock.monotonicMs();
    if (startedMs - this.lastLargeMs < afterLarge.ms && this.pending.length >= afterLarge.pendingMax)
      return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const done = (result: WorkerRangeResult): void => {
        const nowMs = this.clock.monotonicMs();
        // The wait for earlier slices is not this client's work.
        context.account?.addReadTime(nowMs - Math.max(startedMs, this.lastEndMs));
        this.lastEndMs = nowMs;
        this.wasLarge = result.more || result.pairs.length >= largeSliceBytes;
        if (this.wasLarge) this.lastLargeMs = nowMs;
        this.pending.shift();
        resolve(result);
      };
      this.pending.push(connection);
      if (deps.replica.state.rangeOnWorker?.(request, position, done) === true) return;
      this.pending.pop();
      resolve(undefined);
    });
  }
}
