/** The seeded plan of a chaos run: which faults are combined, how long they last, and how long the cluster rests afterwards. */
import type { SeededRandom } from "../crash/plan.js";

/** A zero-based member index, or whichever member leads when the fault is injected. */
export type Target = number | "leader";

export type Fault =
  /** kill -9. The member restarts on the same directory when the step ends. */
  | { readonly kind: "kill"; readonly members: readonly Target[] }
  /** SIGSTOP, and SIGCONT when the step ends. */
  | { readonly kind: "pause"; readonly member: Target }
  /** Blocks messages from `from` to `to`, but not in the other direction. */
  | { readonly kind: "cutOneWay"; readonly from: Target; readonly to: Target }
  /** Blocks the member's incoming peer traffic, its outgoing peer traffic, or both. Clients can still reach it. */
  | { readonly kind: "isolate"; readonly member: Target; readonly direction: "in" | "out" | "both" }
  | { readonly kind: "split"; readonly minority: readonly number[] }
  /** Blocks all peer and client traffic of the member. The connections stay open. */
  | { readonly kind: "blackHole"; readonly member: Target }
  /** Connections to peers and clients are reset at once. */
  | { readonly kind: "reset"; readonly member: Target }
  | { readonly kind: "slowLinks"; readonly delayMs: number }
  | { readonly kind: "slowDisk"; readonly member: Target; readonly delayMs: number }
  | { readonly kind: "moveLeader"; readonly to: number }
  | { readonly kind: "compact" }
  | { readonly kind: "defragment"; readonly member: Target };

export interface PlanStep {
  readonly faults: readonly Fault[];
  /** How long the faults last. */
  readonly holdMs: number;
  /** How long the cluster runs without faults afterwards. */
  readonly restMs: number;
}

export interface PlanOptions {
  readonly size: number;
  /** Whether the members' disks can be slowed. */
  readonly slowDisk: boolean;
}

/** Generates plan steps. The same seed and options produce the same steps. */
export class Plan {
  readonly #dice: SeededRandom;
  readonly #kinds: readonly (() => Fault)[];
  /** Fault kinds not yet drawn in this round. Drawing without replacement lets even a short run cover all kinds. */
  #deck: (() => Fault)[] = [];

  constructor(dice: SeededRandom, options: PlanOptions) {
    this.#dice = dice;
    this.#kinds = faultGenerators(dice, options);
  }

  next(): PlanStep {
    const dice = this.#dice;
    const faults = [this.#draw()];
    if (dice.below(4) === 0) faults.push(this.#draw());
    return { faults, holdMs: 300 + dice.below(dice.below(3) === 0 ? 5_000 : 1_500), restMs: dice.below(2_000) };
  }

  #draw(): Fault {
    if (this.#deck.length === 0) this.#deck = [...this.#kinds];
    const [make] = this.#deck.splice(this.#dice.below(this.#deck.length), 1);
    if (make === undefined) throw new Error("no fault kinds are defined");
    return make();
  }
}

function faultGenerators(dice: SeededRandom, { size, slowDisk }: PlanOptions): (() => Fault)[] {
  const any = (): number => dice.below(size);
  const target = (): Target => (dice.below(2) === 0 ? "leader" : any());
  const kinds: (() => Fault)[] = [
    () => ({ kind: "kill", members: [target()] }),
    () => ({ kind: "kill", members: planGroup(dice, size) }),
    () => ({ kind: "pause", member: target() }),
    () => planCut(dice, size),
    () => ({ kind: "isolate", member: target(), direction: (["in", "out", "both"] as const)[dice.below(3)] ?? "both" }),
    () => ({ kind: "split", minority: pickMembers(dice, { size, count: 1 + dice.below(Math.floor(size / 2)) }) }),
    () => ({ kind: "blackHole", member: target() }),
    () => ({ kind: "reset", member: target() }),
    () => ({ kind: "slowLinks", delayMs: 5 + dice.below(120) }),
    () => ({ kind: "moveLeader", to: any() }),
    () => ({ kind: "compact" }),
    () => ({ kind: "defragment", member: target() }),
  ];
  if (slowDisk) kinds.push(() => ({ kind: "slowDisk", member: target(), delayMs: 10 + dice.below(400) }));
  return kinds;
}

/** Usually picks a minority, and sometimes all members. */
function planGroup(dice: SeededRandom, size: number): number[] {
  const count = dice.below(3) === 0 ? size : 1 + dice.below(Math.floor(size / 2));
  return pickMembers(dice, { size, count });
}

function planCut(dice: SeededRandom, size: number): Fault {
  const [from = 0, to = 1] = pickMembers(dice, { size, count: 2 });
  return { kind: "cutOneWay", from: dice.below(2) === 0 ? "leader" : from, to };
}

function pickMembers(dice: SeededRandom, { size, count }: { size: number; count: number }): number[] {
  const left = Array.from({ length: size }, (_, number) => number);
  return Array.from({ length: count }, () => left.splice(dice.below(left.length), 1)[0] ?? 0);
}
