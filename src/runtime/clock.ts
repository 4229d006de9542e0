/** Time and randomness as interfaces, so that the simulator can control them. */
import { randomBytes, randomInt } from "node:crypto";
import { after } from "../base/async/timers.js";

export interface Clock {
  /** Wall-clock time in ms since the Unix epoch. Use it only for ids, log lines and revision timestamps, never for deadlines. */
  wallMs(): number;
  /** Monotonic time in ms, used for all deadlines. */
  monotonicMs(): number;
  /** Runs the callback after at least `delayMs`. Returns a function that cancels the timer. Does not keep the process alive. */
  after(delayMs: number, callback: () => void): () => void;
}

export const systemClock: Clock = {
  wallMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  after: (delayMs, callback) => after(delayMs, callback).unref().cancel,
};

export interface Random {
  /** A uniform integer in [0, bound). `bound` is at most 2^48 - 1. */
  below(bound: number): number;
  bytes(length: number): Uint8Array;
}

export const systemRandom: Random = {
  below: (bound) => randomInt(bound),
  bytes: (length) => new Uint8Array(randomBytes(length)),
};
