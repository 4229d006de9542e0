/** Limits how many wrong join tokens each address may try. */
import type { Clock } from "../../runtime/clock.js";

const windowMs = 60_000;
export const guessesMax = 5;
/** Further addresses share one counter, which bounds the memory and the total rate. */
const addressesMax = 1024;

export class GuessLimit {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #guesses = new Map<string, number>();
  #windowStartMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  isBlocked(address: string): boolean {
    return (this.#guesses.get(this.#counterOf(address)) ?? 0) >= guessesMax;
  }

  countWrongGuess(address: string): void {
    const counter = this.#counterOf(address);
    this.#guesses.set(counter, (this.#guesses.get(counter) ?? 0) + 1);
  }

  #counterOf(address: string): string {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#windowStartMs >= windowMs) {
      this.#windowStartMs = nowMs;
      this.#guesses.clear();
    }
    return this.#guesses.has(address) || this.#guesses.size < addressesMax ? address : "others";
  }
}
