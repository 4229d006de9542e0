/**
 * How npm handles a clone. To install the package from git, npm makes a temporary clone, fetches the root folder's dependencies from the
 * lock file, runs install scripts and packs.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { root } from "./installed.js";

interface Locked {
  /** The package's executables, by name. */
  readonly bin?: Readonly<Record<string, string>>;
  readonly dependencies?: object;
  readonly devDependencies?: object;
  readonly optionalDependencies?: object;
  readonly peerDependencies?: object;
}

const { packages } = JSON.parse(readFileSync(join(root, "package-lock.json"), "utf8")) as {
  readonly packages: Readonly<Record<string, Locked>>;
};

/** Returns the lock file paths of all transitive dependencies of the package at `from`. Only its own devDependencies are included. */
function fetchedFor(from: string): ReadonlySet<string> {
  const locations = new Set<string>();
  const add = (at: string, { dependencies, optionalDependencies, peerDependencies, ...rest }: Locked): void => {
    const own = at === from ? rest.devDependencies : {};
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies, ...own })) {
      const location = [`${at}/node_modules/${name}`, `node_modules/${name}`].find((path) => path in packages);
      if (location === undefined || locations.has(location)) continue;
      locations.add(location);
      add(location, packages[location] ?? {});
    }
  };
  add(from, packages[from] ?? {});
  return locations;
}

describe("the dependencies needed to build the package", () => {
  it("exclude tools that only tests and checks need", () => {
    const built = fetchedFor("");
    expect(built).toContain("node_modules/typescript");
    expect(built).toContain("node_modules/better-sqlite3");
    for (const tool of ["vitest", "jest", "kubernetes-models", "knip", "@biomejs/biome"]) {
      expect(fetchedFor("test")).toContain(`node_modules/${tool}`);
      expect(built).not.toContain(`node_modules/${tool}`);
    }
    expect(built.size).toBeLessThan(240);
  });
});

it("the lock file has the node-gyp wrapper as a copy, as .npmrc requires, so that npm install does not change it", () => {
  expect(packages["node_modules/litecd-node-gyp"]).toMatchObject({ resolved: "file:scripts/node-gyp" });
});

describe("an executable that two packages provide", () => {
  /** The packages that provide each executable. */
  const locations = new Map<string, readonly string[]>();
  for (const [location, { bin = {} }] of Object.entries(packages)) {
    if (location.lastIndexOf("node_modules/") !== 0) continue;
    for (const name of Object.keys(bin)) locations.set(name, [...(locations.get(name) ?? []), location]);
  }
  const shared = [...locations].filter(([, { length }]) => length > 1);

  it("comes from the alphabetically first package, regardless of the installation order", () => {
    expect(shared.map(([name]) => name)).toContain("tsc");
    for (const [name, packagesWithIt] of shared) {
      const [first] = packagesWithIt.toSorted();
      expect(realpathSync(join(root, "node_modules/.bin", name))).toContain(join(root, `${first}/`));
    }
  });
});

function compile(env: Readonly<Record<string, string>>): { status: number | null; stdout: string } {
  const shim = join(root, "scripts/node-gyp/node-gyp.cjs");
  const clean = { ...process.env, _PACOTE_NO_PREPARE_: "", ...env };
  return spawnSync(process.execPath, [shim, "rebuild", "--release"], { encoding: "utf8", env: clean });
}

describe("the node-gyp wrapper", () => {
  let directory: string;
  let real: string;
  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), "litecd-node-gyp-"));
    real = join(directory, "real.cjs");
    writeFileSync(real, "console.log(`compiled with ${process.argv.slice(2)}`); process.exitCode = 7;");
  });
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  it("runs npm's node-gyp and returns its exit code", () => {
    const { status, stdout } = compile({ npm_config_node_gyp: real });
    expect({ status, stdout }).toEqual({ status: 7, stdout: "compiled with rebuild,--release\n" });
  });

  it("compiles nothing in npm's temporary clone", () => {
    const { status, stdout } = compile({ npm_config_node_gyp: real, _PACOTE_NO_PREPARE_: "git+file:///litecd" });
    expect({ status, stdout }).toEqual({ status: 0, stdout: "Skipping native compilation in npm's temporary clone\n" });
  });
});
