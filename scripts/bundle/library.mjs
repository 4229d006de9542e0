/** Bundles the library into dist/lib (ES modules) and dist/common (CommonJS) of a package: `litecd` or `litecd-client`. */
import { readFileSync } from "node:fs";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { build, transform } from "esbuild";
import { defineCommit } from "./commit.mjs";

/** The sources of the SDK's entry points, by name. */
export const sdkEntries = {
  index: "src/client/index.ts",
  ...Object.fromEntries(
    ["cache", "concurrency", "discovery", "mirror", "otel"].map((name) => [name, `src/client/${name}/index.ts`]),
  ),
  proto: "proto/index.ts",
};

// Dependencies stay external so that the user's package manager can deduplicate them. The exception is protobuf: only two small files are
// used, and resolving them takes longer than reading them.
const { dependencies, optionalDependencies, peerDependencies } = JSON.parse(readFileSync("package.json", "utf8"));
const external = Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies }).filter(
  (name) => name !== "@bufbuild/protobuf",
);
/** These packages have no CommonJS build, so the CommonJS copy includes them. */
const withoutCommonJs = ["age-encryption", "jose", "tinyqueue"];

// AWS's credential providers are devDependencies, and so are bundled: their version ranges admit releases that drop Node 20. Their CommonJS
// builds cannot run in an ES module bundle.
const defaults = {
  bundle: true,
  platform: "node",
  target: "node20",
  logLevel: "warning",
  mainFields: ["module", "main"],
};
// Keep names and line breaks for readable stack traces. Minifying only the syntax still reduces the download.
const library = { ...defaults, inject: ["src/base/async/real-timers.ts"], minifySyntax: true, define: defineCommit() };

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

/**
 * `root` is the package's folder. `exported` maps the names of its entry points to their source files, and `internal` those of other files
 * that are loaded by name. `plugins` go to esbuild.
 */
export async function bundleLibrary({ root, exported, internal = {}, plugins = [] }) {
  const outdir = join(root, "dist/lib");
  await rm(outdir, { recursive: true, force: true });
  const { outputFiles } = await build({
    ...library,
    entryPoints: { ...exported, ...internal, "grpc-resolver": "src/client/discovery/resolver.ts" },
    outdir,
    splitting: true,
    format: "esm",
    external,
    // The version check must run before any chunk, so every file imports it first.
    banner: { js: 'import "./node-version.js";' },
    plugins: [separateResolver, ...plugins],
    write: false,
  });
  await mkdir(outdir, { recursive: true });
  await Promise.all(outputFiles.map(async (file) => writeFile(file.path, await withoutDocComments(file))));
  // The export marks the output as an ES module for tools that inspect the package.
  const contents = 'import { assertSupportedNode } from "./bin/node-version.js"; export default assertSupportedNode();';
  const outfile = join(outdir, "node-version.js");
  await build({ ...defaults, stdin: { contents, resolveDir: "." }, format: "esm", outfile });
  await bundleCommonJs(join(root, "dist"), exported, plugins);
}

/**
 * esbuild copies the doc comments of class members, which add an eighth to the library's download. Editors read them from dist/types.
 * The pattern could also match inside a template literal, so the result must compile to the same code.
 */
async function withoutDocComments({ path, text }) {
  const stripped = text.replace(/^ +\/\*\*(?:(?!\*\/).)*\*\/\n/gms, "");
  const [before, after] = await Promise.all(
    [text, stripped].map((code) => transform(code, { minifyWhitespace: true })),
  );
  if (before.code !== after.code) throw new Error(`removing the doc comments changed the code of ${path}`);
  return stripped;
}

/**
 * Supports `require`. Each entry point has a wrapper that checks the Node version and requires "#lib/NAME". package.json resolves that name
 * to the ES module, so that an application loads the library only once. Loaders that cannot require an ES module, such as Jest, get the
 * CommonJS copy in dist/common instead. package.json lists each name, because Node misreads a pattern if the path contains `*`.
 */
async function bundleCommonJs(dist, sources, plugins) {
  await rm(join(dist, "common"), { recursive: true, force: true });
  // esbuild cannot split CommonJS output. One file holds all entry points, so that they share classes, and evaluates each on first use.
  const loaders = Object.entries(sources).map(([name, source]) => `exports.${name} = () => require("./${source}");`);
  await build({
    ...library,
    stdin: { contents: loaders.join("\n"), resolveDir: "." },
    outfile: join(dist, "common/library.cjs"),
    format: "cjs",
    supported: { "dynamic-import": false },
    external: external.filter((name) => !withoutCommonJs.includes(name)),
    plugins,
    minify: true,
    // For stack traces, and for the names of the error classes.
    keepNames: true,
    // Node prints the source line of an uncaught error. Shorter lines compress less well.
    lineLimit: 2_000,
    // Worker threads run the ES modules, so paths are resolved relative to dist/lib.
    define: { ...library.define, "import.meta.url": "libraryUrl" },
    banner: {
      js: '"use strict"; const libraryUrl = require("node:url").pathToFileURL(`${__dirname}/../lib/index.js`).href;',
    },
  });
  for (const [name, source] of Object.entries(sources)) {
    const check = 'require("../../bin/node-version.js").assertSupportedNode();';
    const types = `../types/${source.slice(0, -".ts".length)}.js`;
    await writeFile(join(dist, `lib/${name}.cjs`), `${check}\nmodule.exports = require("#lib/${name}");\n`);
    await writeFile(join(dist, `lib/${name}.d.cts`), `export * from "${types}";\n`);
    await writeFile(join(dist, `common/${name}.cjs`), `module.exports = require("./library.cjs").${name}();\n`);
  }
}
