#!/usr/bin/env node
/**
 * Bundles `litectl` into dist/cli, `litecd` and its worker threads into dist/server, the `litectl console` page into dist/console, and the
 * library into dist/lib, dist/common and dist/types. Without bundling, short commands, member startup and imports would spend much of their time
 * resolving and reading small modules.
 */
import { copyFile, rm } from "node:fs/promises";
import { build } from "esbuild";
import { defineCommit } from "./bundle/commit.mjs";
import { copyDeclarations } from "./bundle/declarations.mjs";
import { bundleLibrary, sdkEntries } from "./bundle/library.mjs";
import { oclifEntryPoints, writeManifest } from "./bundle/oclif.mjs";

const defaults = { bundle: true, platform: "node", target: "node20", logLevel: "warning", define: defineCommit() };
const threadsDirectory = "src/server/workers";
const threads = {
  "store-thread": `${threadsDirectory}/store-thread.ts`,
  "helper-thread": `${threadsDirectory}/helper-thread.ts`,
  "range-thread": `${threadsDirectory}/range-thread.ts`,
};
// Only backups load these optional packages.
const backupPackages = ["age-encryption", "aws4fetch"];
// Only the commands that read or write such a file load its parser.
const parsers = ["@humanwhocodes/momoa", "cborg", "csv-parse", "js-yaml", "toml-eslint-parser"];
const program = {
  // Only the trace exporter, JWT authentication and the first request for metrics load these large packages.
  external: ["@grpc/grpc-js", "jose", "prom-client", ...backupPackages],
  // CommonJS packages load Node's built-in modules with `require`, which ES modules lack.
  banner: {
    js: 'import { createRequire as nodeRequire } from "node:module"; const require = nodeRequire(import.meta.url);',
  },
  // The unused parts of AWS's packages can be dropped only from their ES modules.
  mainFields: ["module", "main"],
  minifySyntax: true,
  minifyWhitespace: true,
};
const cli = {
  ...program,
  minify: true,
  // Few commands load inquirer. None loads grpc-js, or the TypeScript compiler that oclif refers to.
  external: ["@grpc/grpc-js", "inquirer", "typescript", ...parsers, ...backupPackages],
};
const page = { platform: "browser", target: "es2022", minify: true, loader: { ".woff2": "file" } };

const exported = { ...sdkEntries, server: "src/server/index.ts", testing: "src/server/testing/index.ts" };

await Promise.all([
  bundle("dist/cli", ["src/cli/main.ts", ...oclifEntryPoints], cli).then(writeManifest),
  bundle("dist/server", { main: "src/litecd/main.ts", ...threads }, program),
  bundle("dist/console", { main: "src/console/page/main.tsx", style: "src/console/page/style.css" }, page).then(() =>
    copyFile("src/console/page/index.html", "dist/console/index.html"),
  ),
  bundleLibrary({ root: ".", exported, internal: threads }),
]);
copyDeclarations(".", Object.values(exported));

async function bundle(outdir, entryPoints, options) {
  await rm(outdir, { recursive: true, force: true });
  // Splitting puts lazily loaded code and code shared between entry points in separate chunks.
  await build({ ...defaults, entryPoints, outdir, splitting: true, format: "esm", ...options });
}
