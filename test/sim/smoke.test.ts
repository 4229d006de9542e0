/** A few simulator seeds, for the quick suite. */
import { beforeAll, describe, expect, it } from "vitest";
import { seeds } from "../support/settings.js";
import { buildSimulator } from "./build.js";
import { expectNoViolation, simulate } from "./simulate.js";

describe("the simulator", { timeout: 5 * 60_000 }, () => {
  let bundle = "";
  beforeAll(async () => {
    bundle = await buildSimulator(undefined);
  });

  it("finds no violation in four seeds", async () => {
    // The offset avoids the seeds of sim.test.ts.
    const chosen = seeds(4).map((seed) => seed + 1000);
    await expectNoViolation(bundle, chosen);
  });

  it("produces the same trace for the same seed", async () => {
    const outcomes = await Promise.all([1, 2].map(() => simulate(bundle, ["--seeds", "5..7", "--minutes", "1"])));
    const [first, second] = outcomes.map((runs) => runs.map(({ traceHash }) => traceHash));
    expect(new Set(first)).toHaveProperty("size", 3);
    expect(second).toEqual(first);
  });
});
