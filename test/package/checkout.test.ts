/**
 * What npm does with a clone. To install the package from git it makes one of its own, where it fetches what the lock file has for the
 * top folder, runs install scripts and packs.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { root } from "./installed.js";

interface Locked {
  /** Its programs, by name. */
  readonly bin?: Readonly<Record<string, string>>;
  readonly dependencies?: object;
  readonly devDependencies?: object;
  readonly optionalDependencies?: object;
  readonly peerDependencies?: object;
}

const { packages } = JSON.parse(readFileSync(join(root, "package-lock.json"), "utf8")) as {
  readonly packages: Readonly<Record<string, Locked>>;
};

/** The places of all packages that come with the one at `from`. Only of that one are those for its development among them. */
function fetchedFor(from: string): ReadonlySet<string> {
  const places = new Set<string>();
  const add = (at: string, { dependencies, optionalDependencies, peerDependencies, ...rest }: Locked): void => {
    const own = at === from ? rest.devDependencies : {};
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies, ...own })) {
      const place = [`${at}/node_modules/${name}`, `node_modules/${name}`].find((path) => path in packages);
      if (place === undefined || places.has(place)) continue;
      places.add(place);
      add(place, packages[place] ?? {});
    }
  };
  add(from, packages[from] ?? {});
  return places;
}

describe("what is fetched to build the package", () => {
  it("is nothing that only tests and checks need", () => {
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

it("the lock file copies the node-gyp wrapper as .npmrc asks, so that npm install leaves it unchanged", () => {
  expect(packages["node_modules/litecd-node-gyp"]).toMatchObject({ resolved: "file:scripts/node-gyp" });
});

describe("a program that two packages bring", () => {
  /** By its name, the packages that have it. */
  const places = new Map<string, readonly string[]>();
  for (const [place, { bin = {} }] of Object.entries(packages)) {
    if (place.lastIndexOf("node_modules/") !== 0) continue;
    for (const name of Object.keys(bin)) places.set(name, [...(places.get(name) ?? []), place]);
  }
  const shared = [...places].filter(([, { length }]) => length > 1);

  it("is that of the first by name, in whichever order they were installed", () => {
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

describe("the node-gyp of a clone", () => {
  let directory: string;
  let real: string;
  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), "litecd-node-gyp-"));
    real = join(directory, "real.cjs");
    writeFileSync(real, "console.log(`compiled with ${process.argv.slice(2)}`); process.exitCode = 7;");
  });
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  it("is npm's own, with its exit code", () => {
    const { status, stdout } = compile({ npm_config_node_gyp: real });
    expect({ status, stdout }).toEqual({ status: 7, stdout: "compiled with rebuild,--release\n" });
  });

  it("compiles nothing where npm only packs", () => {
    const { status, stdout } = compile({ npm_config_node_gyp: real, _PACOTE_NO_PREPARE_: "git+file:///litecd" });
    expect({ status, stdout }).toEqual({ status: 0, stdout: "Nothing is compiled in a clone that is only packed\n" });
  });
});
