/**
 * Builds a CommonJS copy of the library for loaders that cannot require an ES module, such as Jest and transpiling loaders. `require`
 * resolves "#lib/…" in package.json to this copy. Node's own loader gets the ES modules instead, so an application loads the library only
 * once.
 */
import { mkdir, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { build, transform } from "esbuild";
import { withoutDocComments } from "./doc-comments.mjs";

const common = { platform: "node", target: "node20", minifySyntax: true, logLevel: "warning" };

/** Definitions prepended to the output files that use them. */
const helpers = {
  // Worker scripts and installed packages are resolved relative to the ES module build, which worker threads run.
  libraryUrl: `require("node:url").pathToFileURL(require("node:path").join(__dirname, "../lib/index.js")).href`,
  // Jest gives each test file its own `Error` class, so errors thrown by Node fail `instanceof Error`.
  isAnyError: `(value) => value instanceof Error || require("node:util").types.isNativeError(value)`,
};

/** Matches expressions like `a?.b instanceof Error` and captures the left operand. */
const anyError = /(?<![\w$]|(?<!\.\.)\.)((?:[\w$]+\??\.)*[\w$]+) instanceof Error\b/g;

/**
 * Dependencies without a CommonJS build. The small one is bundled. The optional one is imported by Node's own loader, through a file that
 * no other loader transforms.
 */
const bundledPackage = "tinyqueue";
const nativeImport = 'import("jose")';
const importer = "import.cjs";
const imported = `process.getBuiltinModule("node:module").createRequire(__filename)("./${importer}")("jose")`;

/** Bundles `entryPoints` (name to source file) into OUTDIR/NAME.cjs plus shared chunks. `external` and `inject` go to esbuild. */
export async function bundleCommonJs(outdir, entryPoints, { external, inject }) {
  await rm(outdir, { recursive: true, force: true });
  const { outputFiles } = await build({
    ...common,
    entryPoints,
    outdir,
    outExtension: { ".js": ".cjs" },
    bundle: true,
    splitting: true, // esbuild supports splitting only for ES modules
    format: "esm",
    write: false,
    inject,
    external: external.filter((name) => name !== bundledPackage),
  });
  await mkdir(outdir, { recursive: true });
  await writeFile(join(outdir, importer), '"use strict";\nmodule.exports = (name) => import(name);\n');
  await Promise.all(
    outputFiles.map(async ({ path, text }) => {
      const own = text.replace(nativeImport, imported).replace(anyError, "isAnyError($1)");
      const { code } = await transform(own, {
        ...common,
        format: "cjs",
        supported: { "dynamic-import": false },
        define: { "import.meta.url": "libraryUrl" },
      });
      await writeFile(join(outdir, basename(path)), withHelpers(withoutDocComments(code)));
    }),
  );
}

function withHelpers(code) {
  const used = Object.entries(helpers).filter(([name]) => code.includes(name));
  return used.map(([name, value]) => `const ${name} = ${value};\n`).join("") + code;
}
