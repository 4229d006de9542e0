/**
 * How npm handles a clone. To install the package from git, npm makes a temporary clone, fetches the root folder's dependencies from the
 * lock file, runs install scripts and packs.
 */
import { readFileSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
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
    expect(built.size).toBeLessThan(300);
  });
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
