/** Runs many simulator seeds, which together must trigger every rare event. */
import { expect, it } from "vitest";
import { isNightly, seeds } from "../support/settings.js";
import { hourMs } from "../support/timing.js";
import { buildSimulator } from "./build.js";
import { expectNoViolation } from "./simulate.js";

const chosen = seeds(isNightly ? 600 : 50);

it(`the simulator finds no violation in seeds ${chosen[0]} to ${chosen.at(-1)}`, {
  timeout: 2 * hourMs,
}, async () => {
  const outcomes = await expectNoViolation(await buildSimulator(undefined), chosen);
  const tally = (what: string): number => outcomes.reduce((sum, { tallies }) => sum + (tallies[what] ?? 0), 0);
  const rare = [
    "elections",
    "installs",
    "log compactions",
    "truncations",
    "ruined",
    "remove",
    "promote",
    "addLearner",
    "empty disk refused",
    "rollback refused",
    "moved majorities",
    "swapped addresses",
    "cut writes",
    "cut starts",
    "lost names",
    "locked",
    "lock lost while waiting",
    "guarded writes",
    "paused for space",
    "no quorum with space",
    "lost transactions",
    "starts with a lagging index",
    "starts with a partly merged index",
    "memtable overflows",
    "pressure compactions",
    "automatic defragmentations",
  ];
  for (const what of rare) expect(tally(what), what).toBeGreaterThan(0);
});
