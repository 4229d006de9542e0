#!/usr/bin/env node
/**
 * `npm run site`: builds the documentation site into dist/site. `--serve` then serves it on this machine, and `--out DIR` selects another
 * folder. LITECD_SITE_BASE is the path at which the site will be published, such as /litecd.
 */
import { cpSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { preview } from "vite";
import { build } from "vitepress";
import { copies, copyPath, readMarkdown, root, sources } from "./pages.mjs";

const options = { serve: { type: "boolean" }, out: { type: "string", default: join(root, "dist/site") } };
const { serve, out } = parseArgs({ options }).values;
const base = `/${process.env.LITECD_SITE_BASE ?? ""}/`.replaceAll(/\/+/g, "/");
const outDir = resolve(out);

try {
  rmSync(copies, { recursive: true, force: true });
  cpSync(join(root, "docs/console.png"), join(copies, "docs/console.png"));
  for (const source of sources) {
    const copy = join(copies, copyPath(source));
    mkdirSync(dirname(copy), { recursive: true });
    writeFileSync(copy, readMarkdown(source));
  }
  await build(import.meta.dirname, { base, outDir });
} finally {
  rmSync(copies, { recursive: true, force: true });
}
if (serve) {
  // VitePress's own preview server would listen on all addresses.
  const server = await preview({ configFile: false, appType: "mpa", base, build: { outDir } });
  console.log(`The site is at ${server.resolvedUrls.local[0]}. Stop with Ctrl-C.`);
} else console.log(`The site is in ${outDir}. To view it, run: npm run site -- --serve`);
