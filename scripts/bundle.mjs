#!/usr/bin/env node
/**
 * Bundles `litectl` into dist/cli, `litecd` and its worker threads into dist/server, the `litectl console` page into dist/console, and the
 * library into dist/lib and dist/common. Without bundling, short commands, member startup and imports would spend much of their time
 * resolving and reading small modules.
 */
import { readFileSync } from "node:fs";
import { copyFile, mkdir, rm, writeFile } from "node:fs/promises";
import { build } from "esbuild";
import { bundleCommonJs } from "./bundle/common-js.mjs";
import { withoutDocComments } from "./bundle/doc-comments.mjs";
import { versionCheckOptions, writeVersionCheck } from "./bundle/node-version-check.mjs";
import { bundleQuickStart } from "./bundle/quick-start.mjs";

const threadsDirectory = "src/server/workers";
const threads = {
  "store-thread": `${threadsDirectory}/store-thread.ts`,
  "helper-thread": `${threadsDirectory}/helper-thread.ts`,
  "range-thread": `${threadsDirectory}/range-thread.ts`,
};
const program = {
  // An optional dependency with a native addon.
  external: ["better-sqlite3"],
  // CommonJS packages load Node's built-in modules with `require`, which ES modules lack.
  banner: {
    js: 'import { createRequire as nodeRequire } from "node:module"; const require = nodeRequire(import.meta.url);',
  },
  minifySyntax: true,
  minifyWhitespace: true,
};
// Dependencies stay external so that the user's package manager can deduplicate them. The exception is protobuf: only two small files are
// used, and resolving them takes longer than reading them.
const { dependencies, optionalDependencies, peerDependencies } = JSON.parse(readFileSync("package.json", "utf8"));
const library = {
  ...versionCheckOptions,
  inject: ["src/base/real-timers.ts"],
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

await Promise.all([
  bundleQuickStart("dist/cli", { main: "src/cli/main.ts" }),
  bundle("dist/server", { main: "src/litecd/main.ts", ...threads }, program),
  bundle("dist/console", { main: "src/console/page/main.tsx", style: "src/console/page/style.css" }, page).then(() =>
    copyFile("src/console/page/index.html", "dist/console/index.html"),
  ),
  bundle(
    "dist/lib",
    { ...exported, ...threads, "grpc-resolver": "src/client/discovery/resolver.ts" },
    { ...library, plugins: [separateResolver], write: false },
  ).then(finishLibrary),
  bundleCommonJs("dist/common", exported, library),
]);

async function finishLibrary({ outputFiles }) {
  await mkdir("dist/lib", { recursive: true });
  await Promise.all(outputFiles.map(({ path, text }) => writeFile(path, withoutDocComments(text))));
  await writeVersionCheck("dist/lib", exported);
}

async function bundle(outdir, entryPoints, options) {
  await rm(outdir, { recursive: true, force: true });
  return await build({
    entryPoints,
    outdir,
    bundle: true,
    // Put lazily loaded code and code shared between entry points in separate chunks.
    splitting: true,
    format: "esm",
    platform: "node",
    target: "node20",
    logLevel: "warning",
    ...options,
  });
}
