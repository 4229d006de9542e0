/**
 * Supports `require("litecd")`. Each entry point has a wrapper that checks the Node version and requires "#lib/NAME". package.json resolves
 * that name to the ES module, so that an application loads the library only once. Loaders that cannot require an ES module, such as Jest,
 * get the CommonJS copy in dist/common instead. package.json lists each name, because Node misreads a pattern if the path contains `*`.
 */
import { rm, writeFile } from "node:fs/promises";
import { build } from "esbuild";

/** These packages have no CommonJS build, so the copy includes them. */
const withoutCommonJs = ["age-encryption", "jose", "tinyqueue"];

/** `sources` maps the names of the entry points to their source files. `options` go to esbuild. */
export async function bundleCommonJs(sources, options) {
  await rm("dist/common", { recursive: true, force: true });
  // esbuild cannot split CommonJS output. One file holds all entry points, so that they share classes, and evaluates each on first use.
  const loaders = Object.entries(sources).map(([name, source]) => `exports.${name} = () => require("./${source}");`);
  await build({
    ...options,
    stdin: { contents: loaders.join("\n"), resolveDir: "." },
    outfile: "dist/common/library.cjs",
    format: "cjs",
    supported: { "dynamic-import": false },
    external: options.external.filter((name) => !withoutCommonJs.includes(name)),
    minifyWhitespace: true,
    // Node prints the source line of an uncaught error. Shorter lines compress less well.
    lineLimit: 500,
    // Worker threads run the ES modules, so paths are resolved relative to dist/lib.
    define: { "import.meta.url": "libraryUrl" },
    banner: {
      js: '"use strict"; const libraryUrl = require("node:url").pathToFileURL(`${__dirname}/../lib/index.js`).href;',
    },
  });
  for (const [name, source] of Object.entries(sources)) {
    const check = 'require("../../bin/node-version.js").assertSupportedNode();';
    await writeFile(`dist/lib/${name}.cjs`, `${check}\nmodule.exports = require("#lib/${name}");\n`);
    await writeFile(`dist/lib/${name}.d.cts`, `export * from "../types/${source.slice(0, -".ts".length)}.js";\n`);
    await writeFile(`dist/common/${name}.cjs`, `module.exports = require("./library.cjs").${name}();\n`);
  }
}
