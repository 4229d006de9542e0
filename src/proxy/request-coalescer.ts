/**
 * Coalesces concurrent identical requests, so that one execution (a "run") serves several callers. A caller never gets the result of a run
 * that started before the caller's request.
 */

interface Run<Result> {
  readonly settled: Promise<void>;
  /** The next run, shared by all callers that arrived while this run was in flight. */
  next?: Promise<Result>;
}

/** For each key, at most one run is in flight and at most one more run is queued. */
export class Coalescer<Result> {
  private readonly runs = new Map<string, Run<Result>>();

  /** Returns the result of a run that starts no earlier than this call. Functions passed with the same key must be equivalent. */
  run(key: string, work: () => Promise<Result>): Promise<Result> {
    const current = this.runs.get(key);
    if (current === undefined) return this.begin(key, work);
    current.next ??= current.settled.then(() => this.begin(key, work));
    return current.next;
  }

  private begin(key: string, work: () => Promise<Result>): Promise<Result> {
    const result = work();
    const end = (): void => {
      if (current.next === undefined) this.runs.delete(key);
    };
    const current: Run<Result> = { settled: result.then(end, end) };
    this.runs.set(key, current);
    return result;
  }
}
