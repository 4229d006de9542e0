/** A server survives garbage collections on the oldest and newest release of each Node line in `engines`, with both SQLite drivers. */
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { Member } from "../support/member.js";
import { root } from "./installed.js";

const directory = mkdtempSync(join(tmpdir(), "litecd-node-range-"));
const nodePackage = `node-${process.platform}-${process.arch}`;
const locked = join(root, "node_modules/better-sqlite3");
const { engines } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as { engines: { node: string } };

async function run(command: string, ...args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(command, args, { cwd: directory })).stdout;
}

async function install(folder: string, specifier: string): Promise<void> {
  mkdirSync(join(directory, folder));
  writeFileSync(join(directory, folder, "package.json"), "{}");
  await run("npm", "install", "--prefix", folder, "--silent", "--ignore-scripts", "--no-audit", specifier);
}

/** Returns the first and last version of each major version, and the two between which Node fixed its cleanup hooks. */
async function chooseVersions(): Promise<readonly string[]> {
  const listed = JSON.parse(
    await run("npm", "view", `${nodePackage}@${engines.node}`, "version", "--json"),
  ) as string[];
  const all = listed.toSorted((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const line = (at: number): string | undefined => all[at]?.split(".")[0];
  const ends = all.filter((_, at) => line(at) !== line(at - 1) || line(at) !== line(at + 1));
  return [...ends, "24.21.0", "24.22.0"];
}

/** Copies the package, and returns the empty folder for its driver. */
function copyPackage(target: string): string {
  for (const path of ["package.json", "bin", "dist/server"])
    cpSync(join(root, path), join(target, path), { recursive: true });
  mkdirSync(join(target, "node_modules"));
  for (const name of readdirSync(join(root, "node_modules")).filter((one) => one !== "better-sqlite3"))
    symlinkSync(join(root, "node_modules", name), join(target, "node_modules", name));
  return join(target, "node_modules/better-sqlite3");
}

/** Compiles with this Node's headers, as an installation without a prebuilt addon does. node-gyp would compile SQLite again each time. */
async function compileLocked(node: string, driver: string): Promise<void> {
  for (const path of ["package.json", "lib"]) cpSync(join(locked, path), join(driver, path), { recursive: true });
  mkdirSync(join(driver, "build/Release"), { recursive: true });
  const flags = ["-shared", "-fPIC", "-std=c++20", "-w", "-Wl,-Bsymbolic", "-DNODE_GYP_MODULE_NAME=better_sqlite3"];
  const includes = [join(node, "include/node"), join(locked, "deps/sqlite3")].map((path) => `-I${path}`);
  const output = join(driver, "build/Release/better_sqlite3.node");
  await run("c++", ...flags, ...includes, join(locked, "src/better_sqlite3.cpp"), "sqlite3.o", "-o", output);
}

/** A defragmentation closes connections, whose statements the following writes get collected. */
async function survive(member: Member): Promise<void> {
  await member.start();
  await using client = createClient({ endpoints: member.endpoint, timeoutMs: 60_000 });
  for (let round = 0; round < 3; round++) {
    await Promise.all(Array.from({ length: 500 }, (_, at) => client.put(`${round}/${at}`, "x".repeat(4000))));
    expect(await client.count({ prefix: `${round}/` })).toBe(500);
    await client.raw.maintenance.defragment({});
  }
  expect(await member.end("SIGTERM")).not.toBe("SIGABRT");
}

const versions = process.platform === "linux" ? await chooseVersions() : [];

beforeAll(async () => {
  const defines = readFileSync(join(locked, "deps/defines.gypi"), "utf8").match(/(?<=')(?:SQLITE|HAVE)_[^']+/g) ?? [];
  await run("cc", "-c", "-fPIC", "-w", ...defines.map((one) => `-D${one}`), join(locked, "deps/sqlite3/sqlite3.c"));
  await install("newer", "better-sqlite3@13");
}, 600_000);

afterAll(() => rmSync(directory, { recursive: true }));

describe.each(versions)("on Node %s", { timeout: 600_000 }, (version) => {
  const node = join(directory, version, "node_modules/node");
  const createMember = (target: string): Promise<Member> =>
    Member.create({ name: "litecd", command: join(node, "bin/node"), args: [join(target, "bin/litecd.js")] }, []);

  beforeAll(async () => {
    await install(version, `node@npm:${nodePackage}@${version}`);
    return () => rmSync(join(directory, version), { recursive: true });
  }, 600_000);

  it("the server works with the locked driver, or refuses one that would abort", async () => {
    const target = join(directory, version, "locked");
    await compileLocked(node, copyPackage(target));
    await using member = await createMember(target);
    if (version !== "24.21.0") return await survive(member);
    await expect(member.start()).rejects.toThrow();
    expect(member.log).toContain("would abort the process on Node 24.21.0");
  });

  // These lack Node-API 10, and the server refuses that driver.
  it.skipIf(version.startsWith("20.") || version === "23.0.0")("the server works with better-sqlite3 13", async () => {
    const target = join(directory, version, "newer");
    symlinkSync(join(directory, "newer/node_modules/better-sqlite3"), copyPackage(target));
    await using member = await createMember(target);
    await survive(member);
  });
});
