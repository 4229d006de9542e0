/**
 * Batches linearizable reads. A "round" is a batch of reads that share one ReadIndex request. The request is sent after all of the round's
 * reads have arrived.
 *
 * An unconfirmed round is retried with a new request id, because the Raft core requires a new id for every attempt. A response to any
 * attempt confirms the round, since all attempts were sent after the round's reads arrived. Ids are never reused, so a late response cannot
 * confirm a later round.
 */
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import { errorIfAborted } from "../../base/async/cancellation.js";
import type { WaitOptions } from "./types.js";

const retryAfterMs = 500;

/** The stage that ends a wait: a quorum has confirmed the read index, or this member has also applied that index. */
export type ReadStage = "confirmed" | "applied";

interface PendingRead {
  readonly until: ReadStage;
  readonly deadlineMs: number;
  readonly options: Partial<WaitOptions>;
  readonly resolve: () => void;
  readonly reject: (error: WireError) => void;
}

/** The reads that share one read index. `index` is set once the leader has confirmed the round. */
interface Round {
  readers: readonly PendingRead[];
  readonly requestIds: number[];
  requestedMs: number;
  index: number | undefined;
}

export interface LinearizableReadsOptions {
  readonly timeoutMs: number;
  /** Returns a request id that no other request of this member uses. */
  readonly nextRequestId: () => number;
  /** Submits a ReadIndex request to the Raft core. */
  readonly requestReadIndex: (requestId: number) => void;
}

export class LinearizableReads {
  private readonly options: LinearizableReadsOptions;
  private nextRoundReaders: PendingRead[] = [];
  private rounds: Round[] = [];
  slowCount = 0;
  failedCount = 0;

  constructor(options: LinearizableReadsOptions) {
    this.options = options;
  }

  /** Whether a round waits for its read index to be confirmed or applied. */
  get isWaiting(): boolean {
    return this.rounds.length > 0;
  }

  wait(nowMs: number, options: Partial<WaitOptions> = {}, until: ReadStage = "applied"): Promise<void> {
    return new Promise((resolve, reject) => {
      this.nextRoundReaders.push({ until, deadlineMs: nowMs + this.options.timeoutMs, options, resolve, reject });
    });
  }

  /** Starts one round for all reads that have arrived since the last round. Called once per iteration of the Raft driver's loop. */
  startRound(nowMs: number): void {
    if (this.nextRoundReaders.length === 0) return;
    const round: Round = { readers: this.nextRoundReaders, requestIds: [], requestedMs: nowMs, index: undefined };
    this.nextRoundReaders = [];
    this.rounds.push(round);
    this.requestReadIndex(round, nowMs);
  }

  /** Records the read index that the leader confirmed. A response to any of the round's attempts is valid. */
  confirmed(requestId: number, index: number): void {
    const round = this.rounds.find((candidate) => candidate.requestIds.includes(requestId));
    if (round === undefined) return;
    round.index ??= index;
    for (const { until, resolve } of round.readers) if (until === "confirmed") resolve();
    round.readers = round.readers.filter(({ until }) => until === "applied");
  }

  /** Resolves every round whose read index is applied. */
  applied(appliedIndex: number): void {
    if (this.rounds.length === 0) return;
    const waiting: Round[] = [];
    for (const round of this.rounds) {
      if (round.index === undefined || round.index > appliedIndex) waiting.push(round);
      else for (const reader of round.readers) reader.resolve();
    }
    this.rounds = waiting;
  }

  /**
   * Fails the round whose request was interrupted by a leader change. If a request was rejected because there was no leader, its round is
   * retried instead.
   */
  leaderChanged(requestId: number): void {
    const round = this.rounds.find((candidate) => candidate.requestIds.includes(requestId));
    if (round !== undefined) this.fail(round, status.LeaderChanged);
  }

  /** Retries all unconfirmed rounds immediately. Called when a leader becomes known. */
  leaderKnown(nowMs: number): void {
    for (const round of this.rounds) if (round.index === undefined) this.requestReadIndex(round, nowMs);
  }

  /** Called on every tick. Retries unconfirmed rounds, and fails readers that timed out or were cancelled. */
  tick(nowMs: number): void {
    for (const round of this.rounds) {
      round.readers = round.readers.filter((reader) => !isAborted(reader));
      const [first] = round.readers;
      if (first === undefined) this.rounds = this.rounds.filter((other) => other !== round);
      else if (first.deadlineMs <= nowMs) this.fail(round, status.Timeout);
      else if (round.index === undefined && nowMs - round.requestedMs >= retryAfterMs) {
        this.slowCount += 1;
        this.requestReadIndex(round, nowMs);
      }
    }
  }

  failAll(wireStatus: WireStatus): void {
    for (const reader of this.nextRoundReaders) reader.reject(new WireError(wireStatus));
    this.nextRoundReaders = [];
    for (const round of this.rounds) this.fail(round, wireStatus);
  }

  private requestReadIndex(round: Round, nowMs: number): void {
    const requestId = this.options.nextRequestId();
    round.requestedMs = nowMs;
    round.requestIds.push(requestId);
    this.options.requestReadIndex(requestId);
  }

  private fail(round: Round, wireStatus: WireStatus): void {
    this.failedCount += 1;
    this.rounds = this.rounds.filter((other) => other !== round);
    for (const reader of round.readers) reader.reject(new WireError(wireStatus));
  }
}

/** If the read was cancelled, rejects it and returns true. */
function isAborted({ options, reject }: PendingRead): boolean {
  const abortFailure = errorIfAborted(options);
  if (abortFailure !== undefined) reject(abortFailure);
  return abortFailure !== undefined;
}
