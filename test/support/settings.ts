/** The environment variables that change a test run. CONTRIBUTING.md lists them. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";

const { env } = process;

/** Where scripts/etcd.mjs and .ci/programs put downloaded programs. */
export const cacheDirectory: string = join(env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "litecd");

/** The nightly run repeats the randomized tests for longer. */
export const isNightly: boolean = isOn("LITECD_NIGHTLY");

/** Whether `litecd grpc-proxy` runs in front of every litecd or etcd server that a test starts as a process. */
export const isProxied: boolean = isOn("LITECD_TEST_PROXY");

/** Whether the SDK's default transport is replaced by grpc-js in the test's own process. */
export const usesGrpcJs: boolean = isOn("LITECD_TEST_GRPC_JS");

/** The folder of a standalone binary to test instead of the package's programs. */
export const programsDirectory: string | undefined = directoryWith("LITECD_TEST_PROGRAMS", "litecd");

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

const seed = env["LITECD_TEST_SEED"] || undefined;
if (seed !== undefined && !/^\d{1,9}$/.test(seed)) {
  throw new Error(`invalid LITECD_TEST_SEED "${seed}": use a number of up to nine digits`);
}

/** Returns the seed of a randomized test: LITECD_TEST_SEED if it is set, otherwise the test's default. */
export function seedOr(defaultSeed: number): number {
  return seed === undefined ? defaultSeed : Number(seed);
}

/** Consecutive seeds, from 1 or from LITECD_TEST_SEED. */
export function seeds(count: number): number[] {
  return Array.from({ length: count }, (_, offset) => seedOr(1) + offset);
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

/** The command that runs a test file again with the settings of this run. */
export function repeatCommand(file: string): string {
  const names = ["NIGHTLY", "TEST_SEED", "TEST_SERVER", "TEST_PROXY", "TEST_GRPC_JS", "TEST_PROGRAMS"].map(
    (name) => `LITECD_${name}`,
  );
  const settings = names.filter((name) => env[name]).map((name) => `${name}=${env[name]}`);
  return [...settings, "npm run test:all --", file].join(" ");
}
