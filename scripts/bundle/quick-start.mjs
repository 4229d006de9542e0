/**
 * Bundles `litectl` for fast startup, which dominates the run time of most commands. The output is a few CommonJS files in which each
 * module is read and evaluated only on first use.
 */
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { build, transform } from "esbuild";

/** Modules that stay in separate chunks: they are large or have large dependencies, and only some commands need them. */
const separateChunks = new RegExp(
  [
    "^(?:inquirer|yaml)$",
    "/(?:console/host|health|offline)/",
    "/(?:program|session|shell|explain-failure|table|load-sampler|top-lines|snapshot-agent|write-counter)[.]js$",
    "/(?:change-lines|compare-keys|copy-and-move|dry-run|revision-at-time|performance-check|readable-keys|http-pages)[.]js$",
    "/(?:keys/(?:revert|search|tree)|transfer/(?:export|import|mirror))[.]js$",
  ].join("|"),
);

/** CommonJS replacements for the path properties of `import.meta`. */
const importMetaDefines = { "import.meta.dirname": "__dirname", "import.meta.url": "__filename" };

/**
 * Bundles `entryPoints` (name to source file) into OUTDIR/NAME.cjs plus shared chunks. `more` supplies extra plugins and different
 * `import.meta` replacements, and makes the bundle independent of installed packages.
 */
export async function bundleQuickStart(outdir, entryPoints, more) {
  await rm(outdir, { recursive: true, force: true });
  const { outputFiles, metafile } = await build({
    entryPoints,
    outdir,
    outExtension: { ".js": ".cjs" },
    bundle: true,
    splitting: true, // esbuild supports splitting only for ES modules
    format: "esm",
    minifyIdentifiers: true, // names that chunks import from each other cannot be shortened later
    platform: "node",
    target: "node20",
    logLevel: "warning",
    write: false,
    // The native addon, and two packages that litectl never uses: the grpc-js transport and the editor prompt.
    external: ["better-sqlite3", "@grpc/grpc-js", "@inquirer/external-editor"],
    // The plugins add `require` calls to ES modules. That works because all output is converted to CommonJS below.
    plugins: [...(more?.plugins ?? []), inlineSmallImports, trimOclif(more !== undefined), lazyRequire],
    metafile: true,
  });
  await mkdir(outdir, { recursive: true });
  const files = await Promise.all(
    outputFiles.map(async ({ path, text }) => {
      return { name: basename(path), code: await commonJs(text, more?.define ?? importMetaDefines) };
    }),
  );
  await Promise.all(mergeSmallChunks(files).map(({ name, code }) => writeFile(join(outdir, name), code)));
  return metafile;
}

/** Shared chunks up to this many characters are merged: each file takes time to open, and most commands need most of them. */
const smallMax = 3_000;

const chunksIn = (code) => Array.from(code.matchAll(/"\.\/(chunk-\w+\.cjs)"/g), ([, name]) => name);

function mergeSmallChunks(files) {
  // Do not merge the chunks that an entry point loads at startup: the fastest commands need nothing else.
  const first = new Set(files.flatMap(({ name, code }) => (/-[A-Z\d]{8}\./.test(name) ? [] : chunksIn(code))));
  for (const name of first) for (const next of chunksIn(files.find((file) => file.name === name).code)) first.add(next);
  const isSmall = ({ name, code }) => name.startsWith("chunk-") && code.length <= smallMax && !first.has(name);
  const small = new Set(files.filter(isSmall).map(({ name }) => name));
  const redirectRequires = (code, loader) => {
    return code.replace(/\brequire\("\.\/(chunk-\w+\.cjs)"\)/g, (whole, name) => {
      return small.has(name) ? `${loader}(${JSON.stringify(name)})` : whole;
    });
  };
  const parts = files
    .filter(isSmall)
    .map(({ name, code }) => `${JSON.stringify(name)}(module, exports) {\n${redirectRequires(code, "load")}\n}`);
  const together = `const parts = { ${parts.join(",\n")} };
const loaded = {};
const load = (name) => {
  if (loaded[name] === undefined) parts[name]((loaded[name] = { exports: {} }), loaded[name].exports);
  return loaded[name].exports;
};
module.exports = load;
`;
  return [
    ...files
      .filter((file) => !isSmall(file))
      .map(({ name, code }) => {
        return { name, code: redirectRequires(code, 'require("./shared.cjs")') };
      }),
    { name: "shared.cjs", code: together },
  ];
}

const common = { platform: "node", target: "node20", logLevel: "warning" };

/** Converts a chunk to CommonJS, whose loader takes a quarter of the time per file and allows lazy loading. */
async function commonJs(code, define) {
  const { code: converted } = await transform(code, {
    ...common,
    format: "cjs",
    supported: { "dynamic-import": false },
    define,
  });
  const minified = await transform(deferRequires(converted), { ...common, minify: true });
  return minified.code;
}

/** Commands and printers are imported dynamically. They are small, so bundle them together and only defer their evaluation. */
const inlineSmallImports = {
  name: "inline-small-imports",
  setup({ onLoad }) {
    onLoad({ filter: /\/src\/(?:cli|admin)\/.*\.ts$/ }, async ({ path }) => {
      const source = await readFile(path, "utf8");
      const contents = source.replace(/(?<!typeof )\bimport\(("[^"]+")\)/g, (whole, quoted) =>
        separateChunks.test(quoted.slice(1, -1)) ? whole : `new Promise((resolve) => resolve(require(${quoted})))`,
      );
      return { contents, loader: "ts", resolveDir: dirname(path) };
    });
  },
};

/**
 * The oclif modules that commands need: the command class and its configuration. The rest (parsing, plugins, help) is loaded from the
 * installed package on demand.
 */
const neededOfOclif = new Set(["command.js", "cache.js", "config/index.js", "config/config.js", "config/util.js"]);

/** Stub for oclif's debug logger, which would load another package and `node:tty` in every command's constructor. */
const noLog = { contents: "exports.makeDebug = () => Object.assign(() => {}, { enabled: false });" };

const trimOclif = (whole) => ({
  name: "trim-oclif",
  setup({ onResolve, onLoad, resolve }) {
    onResolve({ filter: /^(?:\.|ejs$)/ }, async ({ path, importer, pluginData, ...rest }) => {
      if (pluginData === "asked" || !importer.includes("node_modules/@oclif/core/")) return undefined;
      const resolved = await resolve(path, { importer, pluginData: "asked", ...rest });
      const [, file] = resolved.path.split("node_modules/@oclif/core/lib/");
      if (file === undefined) return whole || path.startsWith(".") ? resolved : { path, external: true };
      const isInside = neededOfOclif.has(file) || (whole && file !== "logger.js");
      return isInside ? resolved : { path: file, namespace: "installed" };
    });
    onLoad({ filter: /.*/, namespace: "installed" }, ({ path }) => {
      if (path === "logger.js") return noLog;
      const file = JSON.stringify(`../lib/${path}`);
      return {
        contents: `module.exports = require(require("node:path").join(require.resolve("@oclif/core/package.json"), ${file}));`,
      };
    });
  },
});

const compiledPackage = /node_modules\/@oclif\/core\/.*\.js$/;

const lazyRequire = {
  name: "lazy-require",
  setup({ onLoad }) {
    onLoad({ filter: compiledPackage }, async ({ path }) => ({
      contents: deferRequires(await readFile(path, "utf8")),
      loader: "js",
      resolveDir: dirname(path),
    }));
  },
};

/**
 * Rewrites `const name_1 = require("x")` so that x is loaded on the first use of `name_1`. These names are generated by compilers
 * (TypeScript's `channel_1`, esbuild's `import_node_fs`), so every other occurrence is a use of the module.
 */
function deferRequires(source) {
  const names = [];
  const declared = source.replace(
    /^(?:const|var) (\w+_\d+|import_\w+|Errors|Parser) = ((?:__\w+\()?require\("[^"]+"\)(?:, 1)?\)?);$/gm,
    (_, name, loading) => {
      names.push(name);
      return `let ${name}$; const ${name}$use = () => ${name}$ ??= ${loading};`;
    },
  );
  if (names.length === 0) return source;
  return declared.replace(new RegExp(`\\b(?:${names.join("|")})\\b(?!\\$)`, "g"), (name) => `(${name}$use())`);
}
