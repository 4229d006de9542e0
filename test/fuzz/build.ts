/** Bundles the fuzz worker, with every product source file instrumented for branch coverage. */
import { readFile } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin, transform } from "esbuild";
import { createInstrumenter } from "istanbul-lib-instrument";
import { counterVariable } from "./coverage.js";

/** The package's root, from test/fuzz or from the bundled launcher in dist/fuzz. */
export const root = fileURLToPath(new URL("../..", import.meta.url));

/** Returns the path of the bundle. */
export async function buildWorker(): Promise<string> {
  const outfile = join(root, "dist", "fuzz", "worker.js");
  await build({
    absWorkingDir: root,
    entryPoints: ["test/fuzz/worker.ts"],
    outdir: dirname(outfile),
    bundle: true,
    splitting: true,
    platform: "node",
    target: "node20",
    format: "esm",
    packages: "external",
    logLevel: "warning",
    plugins: [instrumented()],
  });
  return outfile;
}

function instrumented(): Plugin {
  const instrumenter = createInstrumenter({
    esModules: true,
    coverageVariable: counterVariable,
    coverageGlobalScope: "globalThis",
    coverageGlobalScopeFunc: false,
  });
  return {
    name: "instrumented",
    setup: (setup) => {
      setup.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
        const file = relative(root, path);
        if (!/^(?:src|proto)[\\/]/.test(file)) return undefined;
        const { code } = await transform(await readFile(path, "utf8"), { loader: "ts", target: "node20" });
        return { contents: instrumenter.instrumentSync(code, file), loader: "js" };
      });
    },
  };
}
