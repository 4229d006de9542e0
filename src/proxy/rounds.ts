/** Work that many ask for at once, done once for all of them, and never answered with a result from before they asked. */

interface Round<Result> {
  readonly over: Promise<void>;
  /** The round for those who asked while this one was under way. */
  next?: Promise<Result>;
}

/** By key at most one round is under way, and one waits for it. */
export class Rounds<Result> {
  private readonly rounds = new Map<string, Round<Result>>();

  /** The result of a run that began no earlier than this call. Works with the same key must do the same. */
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
