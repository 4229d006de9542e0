/**
 * How `litectl` is bundled, most of whose commands take less time than their own start: in few files, for Node's older
 * loader, and so that a module runs, or is read at all, when something of it is used.
 */
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { build, transform } from "esbuild";

/** What keeps a file of its own: it is large, or brings what is large, and is not for every command. */
const apart = new RegExp(
  [
    "^(?:inquirer|yaml)$",
    "/(?:console/host|health|offline)/",
    "/(?:program|session|shell|explain|table|load|top-lines|snapshot-agent|write-counter)[.]js$",
    "/(?:change-lines|comparison|copy-and-move|dry-run|look-back|performance-check|readable-keys|web-pages)[.]js$",
    "/(?:keys/(?:revert|search|tree)|transfer/(?:export|import|mirror))[.]js$",
  ].join("|"),
);

/** What `import.meta` has of a file's place, in CommonJS. */
const ownPlace = { "import.meta.dirname": "__dirname", "import.meta.url": "__filename" };

/**
 * Bundles entries, file by name, into OUTDIR/NAME.cjs and the files that they share. With `more`, which has further plugins and other
 * expressions for the place, no installed package is needed.
 */
export async function bundleQuickStart(outdir, entryPoints, more) {
  await rm(outdir, { recursive: true, force: true });
  const { outputFiles, metafile } = await build({
    entryPoints,
    outdir,
    outExtension: { ".js": ".cjs" },
    bundle: true,
    splitting: true, // which esbuild has for ES modules only
    format: "esm",
    platform: "node",
    target: "node20",
    logLevel: "warning",
    write: false,
    // Native, or never used: the client's other transport, and the prompt that opens an editor.
    external: ["better-sqlite3", "@grpc/grpc-js", "@inquirer/external-editor"],
    // ES modules have no `require`, which what is CommonJS calls; in the end all of it is.
    plugins: [...(more?.plugins ?? []), smallTogether, neededParts(more !== undefined), requiredWhenUsed],
    metafile: true,
  });
  await mkdir(outdir, { recursive: true });
  const files = await Promise.all(
    outputFiles.map(async ({ path, text }) => {
      return { name: basename(path), code: await commonJs(text, more?.place ?? ownPlace) };
    }),
  );
  await Promise.all(withSmallTogether(files).map(({ name, code }) => writeFile(join(outdir, name), code)));
  return metafile;
}

/** Shared files up to this size, in characters, become one: each file takes time to find and open, and most commands need most of them. */
const smallMax = 3_000;

const chunksIn = (code) => Array.from(code.matchAll(/"\.\/(chunk-\w+\.cjs)"/g), ([, name]) => name);

function withSmallTogether(files) {
  // What an entry begins with is all that its shortest answers take.
  const first = new Set(files.flatMap(({ name, code }) => (/-[A-Z\d]{8}\./.test(name) ? [] : chunksIn(code))));
  for (const name of first) for (const next of chunksIn(files.find((file) => file.name === name).code)) first.add(next);
  const isSmall = ({ name, code }) => name.startsWith("chunk-") && code.length <= smallMax && !first.has(name);
  const small = new Set(files.filter(isSmall).map(({ name }) => name));
  const calling = (code, way) => {
    return code.replace(/\brequire\("\.\/(chunk-\w+\.cjs)"\)/g, (whole, name) => {
      return small.has(name) ? `${way}(${JSON.stringify(name)})` : whole;
    });
  };
  const parts = files
    .filter(isSmall)
    .map(({ name, code }) => `${JSON.stringify(name)}(module, exports) {\n${calling(code, "load")}\n}`);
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
        return { name, code: calling(code, 'require("./shared.cjs")') };
      }),
    { name: "shared.cjs", code: together },
  ];
}

const common = { platform: "node", target: "node20", logLevel: "warning" };

/** Node's older loader takes a quarter of the time per file, and leaves it to us when a file is needed. */
async function commonJs(code, place) {
  const { code: converted } = await transform(code, {
    ...common,
    format: "cjs",
    supported: { "dynamic-import": false },
    define: place,
  });
  const minified = await transform(lazily(converted), { ...common, minify: true });
  return minified.code;
}

/** Commands and printers are imported when they are called. They are small, so they are read at once, and run when called. */
const smallTogether = {
  name: "small together",
  setup({ onLoad }) {
    onLoad({ filter: /\/src\/(?:cli|explore)\/.*\.ts$/ }, async ({ path }) => {
      const source = await readFile(path, "utf8");
      const contents = source.replace(/(?<!typeof )\bimport\(("[^"]+")\)/g, (whole, quoted) =>
        apart.test(quoted.slice(1, -1)) ? whole : `new Promise((resolve) => resolve(require(${quoted})))`,
      );
      return { contents, loader: "ts", resolveDir: dirname(path) };
    });
  },
};

/**
 * Of oclif, commands need the class of a command and its configuration. The rest (parsing, plugins, help) is read from the
 * installed package, should anything ask for it.
 */
const neededOfOclif = new Set(["command.js", "cache.js", "config/index.js", "config/config.js", "config/util.js"]);

/** oclif's debug log brings a package and Node's terminals with it, in the constructor of every command; it stays off. */
const noLog = { contents: "exports.makeDebug = () => Object.assign(() => {}, { enabled: false });" };

const neededParts = (whole) => ({
  name: "needed parts",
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

const requiredWhenUsed = {
  name: "required when used",
  setup({ onLoad }) {
    onLoad({ filter: compiledPackage }, async ({ path }) => ({
      contents: lazily(await readFile(path, "utf8")),
      loader: "js",
      resolveDir: dirname(path),
    }));
  },
};

/**
 * `const name_1 = require("x")` loads x at once; after this, the first use of `name_1` does. Such names are made by
 * compilers (TypeScript's channel_1, esbuild's import_node_fs), so wherever else one stands it is a use.
 */
function lazily(source) {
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
