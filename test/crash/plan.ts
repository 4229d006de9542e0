/** The seeded random choices of a crash run: the writes of each writer, and when the member is killed. */
import { compressedBytesMin } from "../../src/server/state/kv/compression.js";
import type { Change, Write } from "./history.js";

/** A small PRNG with 32 bits of state, so that a printed seed reproduces the same choices. */
export class SeededRandom {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  /** A uniform integer in [0, bound). */
  below(bound: number): number {
    this.#state = (this.#state + 0x9e3779b9) >>> 0;
    let mixed = this.#state;
    mixed = Math.imul(mixed ^ (mixed >>> 16), 0x21f0aaad);
    mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
    return ((mixed ^ (mixed >>> 15)) >>> 0) % bound;
  }
}

const keysPerWriter = 6;

/** Generates the writes of one writer. No other writer touches its keys, so the set of existing keys is always known. */
export class Writer {
  readonly #name: string;
  readonly #rng: SeededRandom;
  #sequence = 0;

  constructor(name: string, rng: SeededRandom) {
    this.#name = name;
    this.#rng = rng;
  }

  /** Returns the next write. `exists` reports whether one of this writer's keys exists. */
  next(exists: (key: string) => boolean): Write {
    const id = `${this.#name}-${++this.#sequence}`;
    const draw = this.#rng.below(10);
    if (draw < 5) return { id, changes: [this.#put(this.#key(), id)] };
    const [first, second] = this.#twoKeys();
    if (draw < 8) return { id, changes: [this.#put(first, id), this.#put(second, id)] };
    const deletion: Change[] = exists(second) ? [{ kind: "delete", key: second }] : [];
    return { id, changes: [this.#put(first, id), ...deletion] };
  }

  #put(key: string, id: string): Change {
    // A third of the values are compressed.
    const padding = this.#rng.below(300) + (this.#rng.below(3) === 0 ? compressedBytesMin : 0);
    return { kind: "put", key, value: `${id} ${".".repeat(padding)}` };
  }

  #key(): string {
    return `crash/${this.#name}/${this.#rng.below(keysPerWriter)}`;
  }

  #twoKeys(): [string, string] {
    const first = this.#rng.below(keysPerWriter);
    const second = (first + 1 + this.#rng.below(keysPerWriter - 1)) % keysPerWriter;
    return [`crash/${this.#name}/${first}`, `crash/${this.#name}/${second}`];
  }
}

/** The events of one cycle other than writes. */
export interface CyclePlan {
  /** Number of acknowledged writes in the cycle after which the member is killed. */
  readonly killAfterAcks: number;
  /** Additional delay before the kill, so that kills hit every stage of a write. */
  readonly killDelayMs: number;
  /** Delay after which the restarting member is killed again, possibly before it is ready. */
  readonly killAgainAfterMs: number | undefined;
  readonly compact: boolean;
  readonly defragment: boolean;
  readonly grantLease: boolean;
}

export function planCycle(rng: SeededRandom): CyclePlan {
  return {
    killAfterAcks: 1 + rng.below(rng.below(4) === 0 ? 10 : 250),
    killDelayMs: rng.below(4),
    killAgainAfterMs: rng.below(5) === 0 ? rng.below(300) : undefined,
    compact: rng.below(6) === 0,
    defragment: rng.below(12) === 0,
    grantLease: rng.below(3) === 0,
  };
}
