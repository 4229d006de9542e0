#!/usr/bin/env node
/**
 * Bundles the two programs, `litectl` into dist/cli and `litecd` with the files that its threads run into dist/server, the page of
 * `litectl console` into dist/console, and what the package exports into dist/lib and dist/common. A short command, the start of a member
 * and an import would spend much of their time on finding and reading small modules.
 */
import { readFileSync } from "node:fs";
import { copyFile, mkdir, rm, writeFile } from "node:fs/promises";
import { build } from "esbuild";
import { bundleCommonJs } from "./bundle/common-js.mjs";
import { withoutDocComments } from "./bundle/doc-comments.mjs";
import { finishForOldNode, forOldNode } from "./bundle/old-node.mjs";
import { bundleQuickStart } from "./bundle/quick-start.mjs";

const threadsDirectory = "src/server/workers";
const threads = {
  "store-thread": `${threadsDirectory}/store-thread.ts`,
  "helper-thread": `${threadsDirectory}/helper-thread.ts`,
  "range-thread": `${threadsDirectory}/range-thread.ts`,
};
const program = {
  // They bring a native library or are large and seldom needed, and are optional.
  external: ["better-sqlite3"],
  // Packages that are CommonJS ask for Node's own modules with `require`, which an ES module does not have.
  banner: {
    js: 'import { createRequire as nodeRequire } from "node:module"; const require = nodeRequire(import.meta.url);',
  },
  minifySyntax: true,
  minifyWhitespace: true,
};
// The user's package manager brings the other packages, once for all who need them. Of protobuf only two small files are
// used, which come along: to find them takes longer than to read them.
const { dependencies, optionalDependencies, peerDependencies } = JSON.parse(readFileSync("package.json", "utf8"));
const library = {
  ...forOldNode,
  inject: ["src/base/real-timers.ts"],
  // Names and lines stay, so that stacks can be read; what is shorter by itself saves a part of the download.
  minifySyntax: true,
  external: Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies }).filter(
    (name) => name !== "@bufbuild/protobuf",
  ),
};

/**
 * The resolver for grpc-js has a file of its own. Bundlers leave out a file of which nothing is used, and with it grpc-js, which cannot
 * run in a bundle that is an ES module and has no `require`.
 */
const resolverApart = {
  name: "resolver apart",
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
  bundle("dist/server", { main: "src/server/main.ts", ...threads }, program),
  bundle("dist/console", { main: "src/console/page/main.tsx", style: "src/console/page/style.css" }, page).then(() =>
    copyFile("src/console/page/index.html", "dist/console/index.html"),
  ),
  bundle(
    "dist/lib",
    { ...exported, ...threads, "grpc-resolver": "src/client/discovery/resolver.ts" },
    { ...library, plugins: [resolverApart], write: false },
  ).then(finishLibrary),
  bundleCommonJs("dist/common", exported, library),
]);

async function finishLibrary({ outputFiles }) {
  await mkdir("dist/lib", { recursive: true });
  await Promise.all(outputFiles.map(({ path, text }) => writeFile(path, withoutDocComments(text))));
  await finishForOldNode("dist/lib", exported);
}

async function bundle(outdir, entryPoints, options) {
  await rm(outdir, { recursive: true, force: true });
  return await build({
    entryPoints,
    outdir,
    bundle: true,
    // What is loaded only when it is needed, and what entries share, stays in files of its own.
    splitting: true,
    format: "esm",
    platform: "node",
    target: "node20",
    logLevel: "warning",
    ...options,
  });
}
