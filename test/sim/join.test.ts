/** Runs the simulator's `--join` scenario, in which the leader manages the membership by itself. */
import { expect, it } from "vitest";
import { fixedHalf, isNightly, seeds } from "../support/settings.js";
import { hourMs } from "../support/timing.js";
import { buildSimulator } from "./build.js";
import { expectNoViolation } from "./simulate.js";

/** Add every seed that finds a bug. */
const bugFinders = [45_016_553];
const chosen = seeds(isNightly ? 300 : 7, bugFinders);

it(`automatic membership has no violation in ${chosen.length} seeds`, { timeout: hourMs }, async () => {
  const outcomes = await expectNoViolation(await buildSimulator(undefined), chosen, ["--join", "--ops", "5"]);
  const tally = (what: string): number =>
    fixedHalf(outcomes).reduce((sum, { tallies }) => sum + (tallies[what] ?? 0), 0);
  for (const what of ["promote", "replaced voters", "replaced learners", "lapsed learners", "duplicate names"])
    expect(tally(what), what).toBeGreaterThan(0);
});
