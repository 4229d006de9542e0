/** Runs the fuzz targets as tests: all seeds, all regression inputs, and 1000 mutations per target. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { halves } from "../support/settings.js";
import { search } from "./fuzzer.js";
import { must, type Target } from "./target.js";
import { loadTarget, targetNames } from "./targets/index.js";

const regressions = new URL("regressions/", import.meta.url);

function regressionInputs(name: string): readonly Uint8Array[] {
  const directory = new URL(`${name}/`, regressions);
  return existsSync(directory) ? readdirSync(directory).map((file) => readFileSync(new URL(file, directory))) : [];
}

const withoutCoverage = { seed: 1, onRunStart: () => undefined, coverage: undefined };

describe("fuzz targets", () => {
  it.each(targetNames)("%s", async (name) => {
    const target = await loadTarget(name);
    for (const { seed, count: mutations } of halves(1000)) {
      const known = regressionInputs(name);
      const runsMin = 1 + target.seeds.length + known.length + mutations;
      const shouldContinue = (count: number): boolean => count < runsMin;
      const { runs, finding } = await search({ ...withoutCoverage, seed, target, known, shouldContinue });
      expect(finding).toBeUndefined();
      expect(runs).toBeGreaterThanOrEqual(runsMin);
    }
  });
});

describe("the fuzzer", () => {
  const broken: Target = {
    name: "broken",
    seeds: [Buffer.from("one two three four five six")],
    words: ["needle"],
    run: (input) => must(!Buffer.from(input).includes("needle"), "the input does not contain the needle"),
  };

  it("finds a failing input and minimizes it", async () => {
    const { finding } = await search({
      ...withoutCoverage,
      target: broken,
      known: [],
      shouldContinue: (count) => count < 10_000,
    });
    expect(Buffer.from(finding?.input ?? []).toString()).toBe("needle");
    expect(String(finding?.error)).toContain("the input does not contain the needle");
  });

  it("runs regression inputs before any mutation", async () => {
    const known = [Buffer.from("a needle of old")];
    const { runs, finding } = await search({ ...withoutCoverage, target: broken, known, shouldContinue: () => false });
    expect([runs, Buffer.from(finding?.input ?? []).toString()]).toEqual([3, "a needle of old"]);
  });
});
