/** Runs a TypeScript file of this directory on a worker thread. */
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";
import { buildSync } from "esbuild";

/** Bundles the file, so that a worker thread can run it without a build. */
export function startThread(file: string, data: unknown): Worker {
  const source = new URL(file, import.meta.url);
  const [bundle] = buildSync({
    entryPoints: [source.pathname],
    bundle: true,
    platform: "node",
    format: "cjs",
    target: "node20",
    packages: "external",
    write: false,
    // The SQLite driver is resolved relative to this URL.
    define: { "import.meta.url": JSON.stringify(pathToFileURL(join(process.cwd(), "package.json")).href) },
  }).outputFiles;
  if (bundle === undefined) throw new Error("nothing was bundled");
  return new Worker(bundle.text, { eval: true, workerData: data });
}
