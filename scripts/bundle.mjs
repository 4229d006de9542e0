#!/usr/bin/env node
/**
 * Bundles `litectl` into dist/cli, `litecd` and its worker threads into dist/server, the `litectl console` page into dist/console, and the
 * library into dist/lib and dist/common. Without bundling, short commands, member startup and imports would spend much of their time
 * resolving and reading small modules.
 */
import { readFileSync } from "node:fs";
import { copyFile, rm } from "node:fs/promises";
import { build } from "esbuild";
import { bundleCommonJs } from "./bundle/common-js.mjs";
import { oclifEntryPoints, writeManifest } from "./bundle/oclif.mjs";

const defaults = { bundle: true, platform: "node", target: "node20", logLevel: "warning" };
const threadsDirectory = "src/server/workers";
const threads = {
  "store-thread": `${threadsDirectory}/store-thread.ts`,
  "helper-thread": `${threadsDirectory}/helper-thread.ts`,
  "range-thread": `${threadsDirectory}/range-thread.ts`,
};
// Only backups load these optional packages.
const backupPackages = ["age-encryption", "aws4fetch"];
const program = {
  // Only the trace exporter and the first request for metrics load these large packages.
  external: ["@grpc/grpc-js", "prom-client", ...backupPackages],
  // CommonJS packages load Node's built-in modules with `require`, which ES modules lack.
  banner: {
    js: 'import { createRequire as nodeRequire } from "node:module"; const require = nodeRequire(import.meta.url);',
  },
  minifySyntax: true,
  minifyWhitespace: true,
};
const cli = {
  ...program,
  minify: true,
  // Few commands load inquirer or yaml. None loads grpc-js, or the TypeScript compiler that oclif refers to.
  external: ["@grpc/grpc-js", "inquirer", "typescript", "yaml", ...backupPackages],
};
// Dependencies stay external so that the user's package manager can deduplicate them. The exception is protobuf: only two small files are
// used, and resolving them takes longer than reading them.
const { dependencies, optionalDependencies, peerDependencies } = JSON.parse(readFileSync("package.json", "utf8"));
const library = {
  inject: ["src/base/async/real-timers.ts"],
  // Keep names and line breaks for readable stack traces. Minifying only the syntax still reduces the download.
  minifySyntax: true,
  external: Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies }).filter(
    (name) => name !== "@bufbuild/protobuf",
  ),
};

/**
 * Keeps the grpc-js resolver in a separate file, so that an application's bundler can drop it when unused. That also drops grpc-js, which
 * cannot run in an ES module bundle without `require`.
 */
const separateResolver = {
  name: "separate-resolver",
  setup({ onResolve }) {
    onResolve({ filter: /^\.\/resolver\.js$/ }, ({ importer }) =>
      importer.endsWith("/discovery/index.ts") ? { path: "./grpc-resolver.js", external: true } : undefined,
    );
  },
};

const page = { platform: "browser", target: "es2022", minify: true, loader: { ".woff2": "file" } };

const exported = {
  index: "src/client/index.ts",
  ...Object.fromEntries(
    ["cache", "concurrency", "discovery", "mirror", "otel"].map((name) => [name, `src/client/${name}/index.ts`]),
  ),
  server: "src/server/index.ts",
  testing: "src/server/testing/index.ts",
  proto: "proto/index.ts",
};
const libraryEntries = { ...exported, ...threads, "grpc-resolver": "src/client/discovery/resolver.ts" };

await Promise.all([
  bundle("dist/cli", ["src/cli/main.ts", ...oclifEntryPoints], cli).then(writeManifest),
  bundle("dist/server", { main: "src/litecd/main.ts", ...threads }, program),
  bundle("dist/console", { main: "src/console/page/main.tsx", style: "src/console/page/style.css" }, page).then(() =>
    copyFile("src/console/page/index.html", "dist/console/index.html"),
  ),
  bundle("dist/lib", libraryEntries, {
    ...library,
    // The version check must run before any chunk, so every file imports it first.
    banner: { js: 'import "./node-version.js";' },
    plugins: [separateResolver],
  }).then(() => bundleCommonJs(exported, { ...defaults, ...library })),
]);
// The export marks the output as an ES module for tools that inspect the package.
const contents = 'import { assertSupportedNode } from "./bin/node-version.js"; export default assertSupportedNode();';
await build({ ...defaults, stdin: { contents, resolveDir: "." }, format: "esm", outfile: "dist/lib/node-version.js" });

async function bundle(outdir, entryPoints, options) {
  await rm(outdir, { recursive: true, force: true });
  // Splitting puts lazily loaded code and code shared between entry points in separate chunks.
  await build({ ...defaults, entryPoints, outdir, splitting: true, format: "esm", ...options });
}
