/**
 * Makes the library throw a clear error on an unsupported Node version. Each ES module entry point imports the version check first. Each
 * CommonJS entry point inlines the check, because those Node versions cannot require an ES module.
 */
import { writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { join, relative } from "node:path";

const { nodeProblem } = createRequire(import.meta.url)("../../bin/node-version.js");

const check = `${nodeProblem}
const problem = nodeProblem(process.versions.node);
if (problem !== undefined) throw new Error(problem);
`;

/** esbuild options that import the version check. */
export const versionCheckOptions = { banner: { js: 'import "./node-version.js";' } };

/** Writes the version check and a CommonJS wrapper per entry point to `outdir`. `sources` maps entry names to source files. */
export async function writeVersionCheck(outdir, sources) {
  await writeFile(join(outdir, "node-version.js"), check);
  const wrappers = Object.entries(sources).flatMap(([entry, source]) => {
    const types = relative(outdir, join("dist", source)).replace(/\.ts$/, ".js");
    return [
      writeFile(join(outdir, `${entry}.cjs`), `"use strict";\n${check}module.exports = require("#lib/${entry}");\n`),
      writeFile(join(outdir, `${entry}.d.cts`), `export * from "${types}";\n`),
    ];
  });
  await Promise.all(wrappers);
}
