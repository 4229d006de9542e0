/**
 * Bundles the simulator from the production source, replacing the file system and the SQLite driver and optionally applying a mutation.
 * Each patch must match exactly once, so that a stale mutation fails instead of doing nothing.
 */
import { readFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "esbuild";
import { type Mutation, mutations } from "./mutations.js";

/** The package root. The path works both from test/sim and from the bundled launcher in dist/sim. */
const root = fileURLToPath(new URL("../..", import.meta.url));
const replaced: Readonly<Record<string, string>> = {
  "src/server/sqlite/driver.ts": "test/sim/disk/sqlite.ts",
};

/** Builds the simulator and returns the path of the bundle. */
export async function buildSimulator(mutationName: string | undefined): Promise<string> {
  const mutation = mutationName === undefined ? undefined : findMutation(mutationName);
  const outfile = join(root, "dist", "sim", mutation === undefined ? "sim.js" : `sim-${mutation.name}.js`);
  const applied = new Set<string>();
  await build({
    absWorkingDir: root,
    entryPoints: ["test/sim/main.ts"],
    outfile,
    bundle: true,
    platform: "node",
    target: "node20",
    format: "esm",
    packages: "external",
    sourcemap: mutation === undefined && "inline",
    logLevel: "warning",
    plugins: [simulationPlugin(mutation, applied)],
  });
  const missed = mutation?.patches.filter(({ file }) => !applied.has(file)) ?? [];
  if (missed.length > 0) throw new Error(`the simulator does not contain ${missed.map(({ file }) => file).join(", ")}`);
  return outfile;
}

function findMutation(name: string): Mutation {
  const mutation = mutations.find((one) => one.name === name);
  if (mutation === undefined)
    throw new Error(`unknown mutation ${name}; available: ${mutations.map((one) => one.name).join(", ")}`);
  return mutation;
}

function simulationPlugin(mutation: Mutation | undefined, applied: Set<string>): Plugin {
  return {
    name: "simulated-world",
    setup: (setup) => {
      setup.onResolve({ filter: /^node:fs(\/promises)?$/ }, ({ importer }) => {
        const from = relative(root, importer);
        const isSimulated =
          from.startsWith("src/server/") || /^src\/base\/files\/(directories|disk-sync)\.ts$/.test(from);
        return isSimulated ? { path: join(root, "test/sim/disk/virtual-fs.ts") } : undefined;
      });
      setup.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
        const file = relative(root, path);
        const other = replaced[file];
        if (other !== undefined)
          return { contents: `export * from ${JSON.stringify(join(root, other))};`, loader: "ts", resolveDir: root };
        const patches = mutation?.patches.filter((patch) => patch.file === file) ?? [];
        if (patches.length === 0) return undefined;
        applied.add(file);
        let contents = await readFile(path, "utf8");
        for (const { find, replace } of patches) contents = replaceOnce(contents, { find, replace, file });
        return { contents, loader: "ts" };
      });
    },
  };
}

function replaceOnce(
  source: string,
  { find, replace, file }: { readonly find: string; readonly replace: string; readonly file: string },
): string {
  const parts = source.split(find);
  if (parts.length !== 2)
    throw new Error(`${file} contains ${JSON.stringify(find)} ${parts.length - 1} times, not once`);
  return parts.join(replace);
}
