/** Runs many simulator seeds, which together must trigger every rare event. */
import { expect, it } from "vitest";
import { fixedHalf, isNightly, seeds } from "../support/settings.js";
import { hourMs } from "../support/timing.js";
import { buildSimulator } from "./build.js";
import { expectNoViolation } from "./simulate.js";

/** Add every seed that finds a bug. */
const bugFinders = [
  1, 6, 15, 279, 517, 46_739_724, 46_739_782, 126_857_153, 178_901_740, 287_335_243, 351_833_501, 351_833_713,
];
/** With these, the fixed seeds alone trigger every rare event. */
const rareEventSeeds = [10, 21, 23, 28];
const chosen = seeds(isNightly ? 600 : 50, [...bugFinders, ...rareEventSeeds]);

it(`the simulator finds no violation in ${chosen.length} seeds`, {
  timeout: 2 * hourMs,
}, async () => {
  const outcomes = await expectNoViolation(await buildSimulator(undefined), chosen);
  const tally = (what: string): number =>
    fixedHalf(outcomes).reduce((sum, { tallies }) => sum + (tallies[what] ?? 0), 0);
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
    "emptied member stopped",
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
    "compressed entries",
    "downgrade ok",
    "upgrade ok",
  ];
  for (const what of rare) expect(tally(what), what).toBeGreaterThan(0);
});
