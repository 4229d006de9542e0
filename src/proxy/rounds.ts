/** Coalesces concurrent requests for the same work. A caller never gets the result of a run that started before its call. */

interface Round<Result> {
  readonly over: Promise<void>;
  /** The next run, shared by all callers that arrived while this run was in flight. */
  next?: Promise<Result>;
}

/** For each key, at most one run is in flight and at most one is queued. */
export class Rounds<Result> {
  private readonly rounds = new Map<string, Round<Result>>();

  /** Returns the result of a run that starts no earlier than this call. Functions passed with the same key must be equivalent. */
  run(key: string, work: () => Promise<Result>): Promise<Result> {
    const round = this.rounds.get(key);
    if (round === undefined) return this.begin(key, work);
    round.next ??= round.over.then(() => this.begin(key, work));
    return round.next;
  }

  private begin(key: string, work: () => Promise<Result>): Promise<Result> {
    const result = work();
    const end = (): void => {
      if (round.next === undefined) this.rounds.delete(key);
    };
    const round: Round<Result> = { over: result.then(end, end) };
    this.rounds.set(key, round);
    return result;
  }
}
