/** fast-check, with half of the runs on a fixed seed and half on the commit's seed. The option `seed` replaces the fixed seed. */
import * as fastCheck from "fast-check";
import { halves } from "./settings.js";

export * from "fast-check";

const defaultRuns = 100;

function inHalves<T>(options: fastCheck.Parameters<T>, runs: number): fastCheck.Parameters<T>[] {
  return halves(options.numRuns ?? runs, options.seed).map(({ seed, count }, half) => ({
    ...options,
    seed,
    numRuns: count,
    ...(half > 0 && { examples: [] }),
  }));
}

export function assert<T>(property: fastCheck.IAsyncProperty<T>, options?: fastCheck.Parameters<T>): Promise<void>;
export function assert<T>(property: fastCheck.IProperty<T>, options?: fastCheck.Parameters<T>): void;
export function assert<T>(property: fastCheck.IRawProperty<T>, options: fastCheck.Parameters<T> = {}): unknown {
  const checks = inHalves(options, defaultRuns).map((half) => () => fastCheck.assert(property, half));
  if (property.isAsync()) return checks.reduce<Promise<void>>((before, check) => before.then(check), Promise.resolve());
  for (const check of checks) void check();
  return undefined;
}

export function sample<T>(arbitrary: fastCheck.Arbitrary<T>, options: fastCheck.Parameters<T> | number = {}): T[] {
  const given = typeof options === "number" ? { numRuns: options } : options;
  return inHalves(given, defaultRuns).flatMap((half) => fastCheck.sample(arbitrary, half));
}
