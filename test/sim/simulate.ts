/** Runs the simulator for tests. Each run is a separate process, so that the simulator's traps do not affect the test runner. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect } from "vitest";

const execute = promisify(execFile);

export interface Outcome {
  readonly seed: number;
  readonly violation: { readonly check: string; readonly message: string } | undefined;
  readonly traceHash: number;
  readonly counts: { readonly acknowledged: number };
  readonly tallies: Readonly<Record<string, number>>;
}

/** Runs seeds and returns their outcomes. Stops at the first failed check unless `args` includes --keep-going. */
export async function simulate(bundle: string, args: readonly string[]): Promise<Outcome[]> {
  const options = { maxBuffer: 64 * 1024 * 1024 };
  const { stdout } = await execute(
    process.execPath,
    ["--single-threaded-gc", bundle, "--json", ...args],
    options,
  ).catch((error: { code?: unknown; stdout: string; stderr: string }) => {
    // Exit code 1 means that a check failed.
    if (error.code !== 1 || error.stdout === "") throw new Error(error.stderr, { cause: error });
    return error;
  });
  return stdout
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Outcome);
}

/** Simulates two minutes for each seed, in two processes, and expects no violation. */
export async function expectNoViolation(
  bundle: string,
  seeds: readonly number[],
  args: readonly string[] = [],
): Promise<Outcome[]> {
  const halves = [seeds.slice(0, seeds.length / 2), seeds.slice(seeds.length / 2)];
  const runs = halves.map((half) => simulate(bundle, ["--seeds", half.join(), "--minutes", "2", ...args]));
  const outcomes = (await Promise.all(runs)).flat();
  const failed = outcomes.find(({ violation }) => violation !== undefined);
  expect(
    failed?.violation?.message,
    [`npm run sim -- --seed ${failed?.seed} --minutes 2`, ...args].join(" "),
  ).toBeUndefined();
  expect(outcomes).toHaveLength(seeds.length);
  expect(outcomes.reduce((sum, { counts }) => sum + counts.acknowledged, 0)).toBeGreaterThan(100 * seeds.length);
  return outcomes;
}
