/** Checks the dependency table in SECURITY.md against package.json and the lock file. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, it } from "vitest";

const root = fileURLToPath(new URL("../..", import.meta.url));
const read = (file: string): string => readFileSync(join(root, file), "utf8");

type Ranges = Readonly<Record<string, string>>;

interface Package {
  readonly license?: string;
  readonly dependencies?: Ranges;
  readonly optionalDependencies?: Ranges;
  readonly peerDependencies?: Ranges;
  readonly hasInstallScript?: true;
}

const manifest = JSON.parse(read("package.json")) as Package;
const { packages } = JSON.parse(read("package-lock.json")) as { packages: Readonly<Record<string, Package>> };

/** Returns the lock file path to which Node resolves `name` from the package at `from`. */
function resolvePackage(name: string, from: string): string {
  for (let at = from; ; at = at.slice(0, Math.max(0, at.lastIndexOf("/node_modules/")))) {
    const path = `${at === "" ? "" : `${at}/`}node_modules/${name}`;
    if (path in packages) return path;
    if (at === "") throw new Error(`package-lock.json has no ${name} for ${from}`);
  }
}

/** Returns the paths of a package and its transitive dependencies. */
function dependencyTree(name: string): ReadonlySet<string> {
  const tree = new Set<string>();
  const add = (path: string): void => {
    if (tree.has(path)) return;
    tree.add(path);
    const { dependencies, optionalDependencies } = packages[path] ?? {};
    for (const dependency of Object.keys({ ...dependencies, ...optionalDependencies }))
      add(resolvePackage(dependency, path));
  };
  add(resolvePackage(name, ""));
  return tree;
}

/** Returns the expected table row for a dependency. */
function expectedRow([name, range]: readonly [string, string]): Readonly<Record<string, string>> {
  const tree = [...dependencyTree(name)];
  const scripts = tree.filter((path) => packages[path]?.hasInstallScript).map((path) => path.split("/").at(-1));
  return {
    name,
    range,
    license: packages[resolvePackage(name, "")]?.license ?? "none",
    others: String(tree.length - 1),
    scripts: scripts.length === 0 ? "none" : scripts.join(", "),
  };
}

/** Parses the table rows that start with a package, version range, license, transitive dependency count and install scripts. */
function parseRows(page: string): Readonly<Record<string, string>>[] {
  const rows = page.matchAll(/^\| `([^`]+)` +\| `([^`]+)` +\| ([^|]+?) +\| (\d+) +\| ([^|]+?) +\|/gm);
  return Array.from(rows, ([, name = "", range = "", license = "", others = "", scripts = ""]) => ({
    name,
    range: range.replaceAll("\\|", "|"),
    license,
    others,
    scripts: scripts.replaceAll("`", ""),
  }));
}

const byName = (rows: readonly Readonly<Record<string, string>>[]) =>
  rows.toSorted((a, b) => ((a["name"] ?? "") < (b["name"] ?? "") ? -1 : 1));

describe("SECURITY.md", () => {
  it("lists exactly the runtime dependencies, with range, license, dependency count and install scripts", () => {
    const { dependencies, optionalDependencies, peerDependencies } = manifest;
    const declared = Object.entries({ ...dependencies, ...optionalDependencies, ...peerDependencies });
    expect(byName(parseRows(read("SECURITY.md")))).toEqual(byName(declared.map(expectedRow)));
  });
});
