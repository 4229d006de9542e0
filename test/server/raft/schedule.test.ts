/** Tests that small clusters keep Raft's safety properties under random schedules, and converge once the faults stop. */
import { describe, expect, it } from "vitest";
import { Prng } from "../../../src/server/raft/core-state.js";
import { fixedHalf, isNightly, seeds } from "../../support/settings.js";
import { type Outcome, runScenario, type Scenario } from "./schedule.js";

/** Schedules per test. */
const runs = isNightly ? 3000 : 150;

/** Derives the scenario's parameters from the seed. */
function scenario(seed: number, churn: boolean): Scenario {
  const prng = new Prng(seed);
  const voters = [3, 5, 3, 2, 1, 4][prng.below(6)] ?? 3;
  const steps = 100 + prng.below(15_000);
  return { seed, voters, learners: prng.below(2), preVote: prng.below(4) > 0, steps, churn };
}

function run(churn: boolean): Outcome[] {
  return seeds(runs).map((seed) => {
    const chosen = scenario(seed, churn);
    try {
      const simulation = runScenario(chosen);
      simulation.heal();
      return simulation.outcome;
    } catch (cause) {
      const command = `LITECD_TEST_SEED=${chosen.seed} npm test -- raft/schedule -t "${name(churn)}"`;
      const message = cause instanceof Error ? cause.message : String(cause);
      throw new Error(`seed ${chosen.seed}: ${message}\nto reproduce: ${command}`, { cause });
    }
  });
}

function name(churn: boolean): string {
  return churn ? "with membership changes" : "with fixed members";
}

describe("a cluster under a random schedule stays safe and recovers", { timeout: 180_000 + runs * 500 }, () => {
  it(name(false), () => {
    const outcomes = run(false);
    expectWorkWasDone(outcomes);
    expect(sum(outcomes, ({ changes, exits }) => changes + exits)).toBe(0);
  });

  it(name(true), () => {
    const outcomes = run(true);
    expectWorkWasDone(outcomes);
    expectMore(outcomes, ({ changes }) => changes);
  });

  it("deterministically for a given seed", () => {
    const chosen = { ...scenario(4711, true), steps: 2000 };
    expect(runScenario(chosen).outcome).toEqual(runScenario(chosen).outcome);
  });
});

/** Guards against vacuous schedules in which nothing happens. */
function expectWorkWasDone(outcomes: readonly Outcome[]): void {
  for (const pick of ["commitIndex", "elections", "confirmedReads", "crashes", "installs", "transfers"] as const) {
    expectMore(outcomes, (outcome) => outcome[pick]);
  }
}

/** Expects more than one occurrence per two schedules. */
function expectMore(outcomes: readonly Outcome[], pick: (outcome: Outcome) => number): void {
  const fixed = fixedHalf(outcomes);
  expect(sum(fixed, pick)).toBeGreaterThan(fixed.length / 2);
}

function sum(outcomes: readonly Outcome[], pick: (outcome: Outcome) => number): number {
  return outcomes.reduce((total, each) => total + pick(each), 0);
}
