/** The environment variables that change a test run. CONTRIBUTING.md lists them. */
import { homedir } from "node:os";
import { join } from "node:path";

const { env } = process;

/** Where scripts/etcd.mjs and .ci/programs put downloaded programs. */
export const cacheDirectory: string = join(env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "litecd");

/** The nightly run repeats the randomized tests for longer. */
export const isNightly: boolean = Boolean(env["LITECD_NIGHTLY"]);

const seed = env["LITECD_TEST_SEED"] || undefined;
if (seed !== undefined && !/^\d{1,9}$/.test(seed)) {
  throw new Error(`invalid LITECD_TEST_SEED "${seed}": use a number of up to nine digits`);
}

/** The seed of a randomized test: its usual one, unless LITECD_TEST_SEED sets another. */
export function seedOr(usual: number): number {
  return seed === undefined ? usual : Number(seed);
}

/** Consecutive seeds, from 1 or from LITECD_TEST_SEED. */
export function seeds(count: number): number[] {
  return Array.from({ length: count }, (_, offset) => seedOr(1) + offset);
}

/** The only server that tests for both kinds run against; undefined for both. */
export const onlyServer: string | undefined = env["LITECD_TEST_SERVER"] || undefined;
if (onlyServer !== undefined && onlyServer !== "litecd" && onlyServer !== "etcd") {
  throw new Error(`invalid LITECD_TEST_SERVER "${onlyServer}": use litecd or etcd`);
}

/** Filters a list of servers, named "litecd" or "etcd", by {@link onlyServer}. */
export function underTest<T extends { readonly name: string }>(servers: readonly T[]): readonly T[] {
  return servers.filter(({ name }) => onlyServer === undefined || name === onlyServer);
}

/** The command that runs a test file again with the settings of this run. */
export function repeatCommand(file: string): string {
  const names = ["NIGHTLY", "TEST_SEED", "TEST_SERVER", "TEST_PROXY", "TEST_PROGRAMS"].map((name) => `LITECD_${name}`);
  const settings = names.filter((name) => env[name]).map((name) => `${name}=${env[name]}`);
  return [...settings, "npm run test:all --", file].join(" ");
}
