/**
 * The library once more, as CommonJS, for loaders that cannot require an ES module: jest's, and whatever transforms what it loads.
 * `require` reaches it through "#lib/…" in package.json, where Node's own takes the ES modules, so that a program has one copy.
 */
import { mkdir, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { build, transform } from "esbuild";
import { withoutDocComments } from "./doc-comments.mjs";

const common = { platform: "node", target: "node20", minifySyntax: true, logLevel: "warning" };

/** What files get that use it. */
const helpers = {
  // Threads and installed packages are looked for from where the ES modules lie: a thread is a program of its own, and runs those.
  libraryPlace: `require("node:url").pathToFileURL(require("node:path").join(__dirname, "../lib/index.js")).href`,
  // Jest gives each test file an Error of its own, which what Node throws is no instance of.
  isAnyError: `(value) => value instanceof Error || require("node:util").types.isNativeError(value)`,
};

/** Of `a?.b instanceof Error` and the like, what is asked about. */
const anyError = /(?<![\w$]|(?<!\.\.)\.)((?:[\w$]+\??\.)*[\w$]+) instanceof Error\b/g;

/**
 * Packages that have no CommonJS: a small one comes along, and an optional one is imported by Node itself, from a file that no other
 * loader has touched.
 */
const inside = "tinyqueue";
const byNode = 'import("jose")';
const importer = "import.cjs";
const imported = `process.getBuiltinModule("node:module").createRequire(__filename)("./${importer}")("jose")`;

/** Bundles entries, file by name, into OUTDIR/NAME.cjs and the files that they share. `external` and `inject` are esbuild's options. */
export async function bundleCommonJs(outdir, entryPoints, { external, inject }) {
  await rm(outdir, { recursive: true, force: true });
  const { outputFiles } = await build({
    ...common,
    entryPoints,
    outdir,
    outExtension: { ".js": ".cjs" },
    bundle: true,
    splitting: true, // which esbuild has for ES modules only
    format: "esm",
    write: false,
    inject,
    external: external.filter((name) => name !== inside),
  });
  await mkdir(outdir, { recursive: true });
  await writeFile(join(outdir, importer), '"use strict";\nmodule.exports = (name) => import(name);\n');
  await Promise.all(
    outputFiles.map(async ({ path, text }) => {
      const own = text.replace(byNode, imported).replace(anyError, "isAnyError($1)");
      const { code } = await transform(own, {
        ...common,
        format: "cjs",
        supported: { "dynamic-import": false },
        define: { "import.meta.url": "libraryPlace" },
      });
      await writeFile(join(outdir, basename(path)), withHelpers(withoutDocComments(code)));
    }),
  );
}

function withHelpers(code) {
  const used = Object.entries(helpers).filter(([name]) => code.includes(name));
  return used.map(([name, value]) => `const ${name} = ${value};\n`).join("") + code;
}
