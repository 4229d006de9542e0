/**
 * Runs the simulator: many seeds, without a violation; the same seed twice, with the same trace; and every mutation until a
 * seed finds it. Each run is a process of its own, so that its traps do not catch the test. LITECD_PART=2/3 does the second
 * third of the seeds and of the mutations.
 */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { beforeAll, describe, expect, it } from "vitest";
import { partOf } from "../support/part.js";
import { buildSimulator } from "./build.js";
import { mutations } from "./mutations.js";

const execute = promisify(execFile);
/** Seeds of one run of the tests; a night's run takes more. */
const seedCount = Number(process.env["LITECD_SIM_SEEDS"] ?? "300");
const chosen = partOf(Array.from({ length: seedCount }, (_, at) => at + 1));
const processes = ["1/2", "2/2"];
const planted = partOf(mutations);

interface Outcome {
  readonly seed: number;
  readonly violation: { readonly check: string; readonly message: string } | undefined;
  readonly traceHash: number;
  readonly counts: { readonly acknowledged: number };
  readonly tallies: Readonly<Record<string, number>>;
}

/** Runs seeds and returns what each came to; a failed check ends the run early, unless it is told to go on. */
async function simulate(bundle: string, args: readonly string[]): Promise<Outcome[]> {
  const options = { maxBuffer: 64 * 1024 * 1024 };
  const { stdout } = await execute(process.execPath, [bundle, "--json", ...args], options).catch(
    (error: { code?: unknown; stdout: string; stderr: string }) => {
      // Exit code 1 is how it says that a check failed.
      if (error.code !== 1 || error.stdout === "") throw new Error(error.stderr, { cause: error });
      return error;
    },
  );
  return stdout
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Outcome);
}

describe("the simulator", () => {
  let bundle = "";
  beforeAll(async () => {
    bundle = await buildSimulator(undefined);
  });

  it(`finds nothing wrong in the seeds ${chosen[0]} to ${chosen.at(-1)}`, { timeout: 30 * 60_000 }, async () => {
    const runs = processes.map((half) => partOf(chosen, half));
    const outcomes = (
      await Promise.all(
        runs.map((half) => simulate(bundle, ["--seeds", `${half[0]}..${half.at(-1)}`, "--minutes", "2"])),
      )
    ).flat();
    const failed = outcomes.find(({ violation }) => violation !== undefined);
    const again = `npm run sim -- --seed ${failed?.seed} --minutes 2`;
    expect(failed?.violation?.message, again).toBeUndefined();
    expect(outcomes).toHaveLength(chosen.length);
    // It is worth nothing if nothing has happened.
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
      "cut writes",
      "cut starts",
      "lost names",
      "locked",
      "lock lost while waiting",
      "guarded writes",
      "paused for space",
      "no quorum with space",
    ];
    for (const what of rare) expect(tally(what), what).toBeGreaterThan(0);
    expect(outcomes.reduce((sum, { counts }) => sum + counts.acknowledged, 0)).toBeGreaterThan(100 * chosen.length);
  });

  it("repeats a seed exactly", { timeout: 5 * 60_000 }, async () => {
    const outcomes = await Promise.all([1, 2].map(() => simulate(bundle, ["--seeds", "5..8", "--minutes", "1"])));
    const [first, second] = outcomes.map((runs) => runs.map(({ traceHash }) => traceHash));
    expect(first).toHaveLength(4);
    expect(new Set(first)).toHaveProperty("size", 4);
    expect(second).toEqual(first);
  });
});

describe("the simulator finds a real bug that is put in:", () => {
  it.skip.each(mutations.filter((one) => !planted.includes(one)))("$name (in another part)", () => undefined);
  it.each(planted)(
    "$name, within $seeds seeds",
    { timeout: 20 * 60_000 },
    async ({ name, seeds, finder = 1, minutes, finds, only }) => {
      const bundle = await buildSimulator(name);
      const faults = only === undefined ? [] : ["--only", only.join()];
      const violationIn = async (range: string): Promise<Outcome["violation"]> =>
        (await simulate(bundle, ["--seeds", range, "--minutes", String(minutes), ...faults])).at(-1)?.violation;
      const violation = (await violationIn(`${finder}..${finder}`)) ?? (await violationIn(`1..${seeds}`));
      expect(finds, violation?.message).toContain(violation?.check);
    },
  );
});
