/** The environment variables that change a test run. CONTRIBUTING.md lists them. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";

const { env } = process;

/** Where scripts/etcd.mjs and .ci/programs put downloaded programs. */
export const cacheDirectory: string = join(env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "litecd");

/** The releases whose files test/cluster/released/record.test.ts writes again, as short commit hashes. */
export const releasesToRecord: readonly string[] = process.env["LITECD_RECORD_RELEASES"]?.split(",") ?? [];

/** The nightly run repeats the randomized tests for longer. */
export const isNightly: boolean = isOn("LITECD_NIGHTLY");

/** Whether `litecd grpc-proxy` runs in front of every litecd or etcd server that a test starts as a process. */
export const isProxied: boolean = isOn("LITECD_TEST_PROXY");

/** Whether the SDK's default transport is replaced by grpc-js in the test's own process. */
export const usesGrpcJs: boolean = isOn("LITECD_TEST_GRPC_JS");

/** The folder of a standalone binary to test instead of the package's programs. */
export const programsDirectory: string | undefined = directoryWith("LITECD_TEST_PROGRAMS", "litecd");

/** Whether the tests that start many programs use the standalone binary. See test/suites.ts. */
export const prefersBinary: boolean = isOn("LITECD_TEST_BINARY");

/** Where `npm run standalone` puts the binary for this machine. */
export const ownBinaryDirectory: string = resolve("dist/single", `${process.platform}-${process.arch}`);

/** The folder of etcdctl's recorded transcripts. */
export const transcriptsDirectory: string | undefined = directoryWith("LITECD_GOLDEN", "replay.py");

function isOn(name: string): boolean {
  const value = env[name] || "0";
  if (value !== "0" && value !== "1") throw new Error(`invalid ${name} "${value}": use 1 or 0`);
  return value === "1";
}

function directoryWith(name: string, file: string): string | undefined {
  const value = env[name];
  if (!value) return undefined;
  if (!existsSync(join(value, file))) throw new Error(`invalid ${name} "${value}": use a folder that has ${file}`);
  return resolve(value);
}

function seedIn(name: string): number | undefined {
  const value = env[name] || undefined;
  if (value !== undefined && !/^\d{1,9}$/.test(value))
    throw new Error(`invalid ${name} "${value}": use a number of up to nine digits`);
  return value === undefined ? undefined : Number(value);
}

/** Replaces both the fixed seeds and those of the commit. */
const chosenSeed = seedIn("LITECD_TEST_SEED");
/** vitest.config.ts derives the variable from the commit hash, unless it is set already. */
const commitSeed = seedIn("LITECD_TEST_COMMIT_SEED") ?? 1_000_000;

/** Returns the seed of one half of a randomized test: the fixed seed for an even `run`, and the commit's seed for an odd one. */
export function seedOfRun(run: number, fixedSeed = 1): number {
  return chosenSeed ?? (run % 2 === 0 ? fixedSeed : commitSeed);
}

/** Divides `count` runs between the fixed seed and the commit's seed. */
export function halves(count: number, fixedSeed = 1): { readonly seed: number; readonly count: number }[] {
  if (chosenSeed !== undefined || count < 2) return [{ seed: seedOfRun(0, fixedSeed), count }];
  return [Math.ceil(count / 2), Math.floor(count / 2)].map((half, run) => ({
    seed: seedOfRun(run, fixedSeed),
    count: half,
  }));
}

/** Returns `count` seeds. The fixed half starts with `pinned` and continues from 1. The other half counts up from the commit's seed. */
export function seeds(count: number, pinned: readonly number[] = []): number[] {
  return halves(count).flatMap(({ seed, count: length }, run) => {
    const consecutive = Array.from({ length }, (_, offset) => seed + offset);
    if (run > 0 || chosenSeed !== undefined) return consecutive;
    return [...new Set([...pinned, ...consecutive])].slice(0, Math.max(length, pinned.length));
  });
}

/** Returns the results of the fixed half of {@link seeds}. Check rare events on these, because fresh seeds can miss them by chance. */
export function fixedHalf<T>(results: readonly T[]): readonly T[] {
  return chosenSeed === undefined ? results.slice(0, Math.ceil(results.length / 2)) : results;
}

/** Restricts tests that run against both litecd and etcd to one of them. Undefined means both. */
export const onlyServer: string | undefined = env["LITECD_TEST_SERVER"] || undefined;
if (onlyServer !== undefined && onlyServer !== "litecd" && onlyServer !== "etcd") {
  throw new Error(`invalid LITECD_TEST_SERVER "${onlyServer}": use litecd or etcd`);
}

/** Filters a list of servers, named "litecd" or "etcd", by {@link onlyServer}. */
export function underTest<T extends { readonly name: string }>(servers: readonly T[]): readonly T[] {
  return servers.filter(({ name }) => onlyServer === undefined || name === onlyServer);
}

/** The command that runs tests again with the settings of this run. */
export function repeatCommand(...args: readonly string[]): string {
  const names = [
    "NIGHTLY",
    "TEST_SEED",
    "TEST_COMMIT_SEED",
    "TEST_SERVER",
    "TEST_PROXY",
    "TEST_GRPC_JS",
    "TEST_PROGRAMS",
    "TEST_BINARY",
    "TEST_ETCD",
    "GOLDEN",
  ].map((name) => `LITECD_${name}`);
  const settings = names.filter((name) => env[name]).map((name) => `${name}=${env[name]}`);
  return [...settings, "npm run test:all --", ...args].join(" ");
}
