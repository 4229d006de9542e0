/**
 * Wraps the callbacks of the log runner and the state runner in promises. The promises are rejected when the member stops, because a runner
 * that has failed never calls back.
 */
import { status, WireError } from "../../../proto/status.js";

export class RunnerCallbacks {
  private readonly stops = new Set<() => void>();
  private stopped = false;

  get closed(): boolean {
    return this.stopped;
  }

  /** Resolves to the value passed to `done`. Rejects with Stopped if the member stops first. */
  wait<T>(start: (done: (value: T) => void) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const stop = (): void => reject(new WireError(status.Stopped));
      if (this.stopped) {
        stop();
        return;
      }
      this.stops.add(stop);
      start((value) => {
        this.stops.delete(stop);
        resolve(value);
      });
    });
  }

  close(): void {
    this.stopped = true;
    for (const stop of this.stops) stop();
    this.stops.clear();
  }
}
