/** Plants real bugs in the source, one at a time, and expects the simulator to find each. */
import { describe, expect, it } from "vitest";
import { buildSimulator } from "./build.js";
import { mutations } from "./mutations.js";
import { type Outcome, simulate } from "./simulate.js";

describe("the simulator finds a planted bug:", () => {
  it.each(mutations)(
    "$name, within $seeds seeds",
    { timeout: 40 * 60_000 },
    async ({ name, seeds, finder = 1, minutes, finds, only, join }) => {
      const bundle = await buildSimulator(name);
      const faults = only === undefined ? [] : ["--only", only.join()];
      if (join === true) faults.push("--join", "--clients", "0");
      const lastOutcome = async (range: string): Promise<Outcome | undefined> =>
        (await simulate(bundle, ["--seeds", range, "--minutes", String(minutes), ...faults])).at(-1);
      const first = await lastOutcome(String(finder));
      const { seed, violation } = (first?.violation === undefined ? await lastOutcome(`1..${seeds}`) : first) ?? {};
      if (violation !== undefined && seed !== finder) console.log(`To find ${name} sooner, set its finder to ${seed}.`);
      expect(finds, violation?.message).toContain(violation?.check);
    },
  );
});
