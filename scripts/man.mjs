#!/usr/bin/env node
/**
 * Generates man/, the reference pages in docs/reference/ and the sample config file from the tables of commands, flags and metrics. Also
 * lists the man pages in package.json, because npm links only the pages listed there: it ignores `directories.man` when installing.
 */
import { copyFile, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { build } from "esbuild";

const generator = resolve("dist/man/pages.js");
await build({
  entryPoints: ["scripts/man/pages.ts"],
  outfile: generator,
  bundle: true,
  platform: "node",
  target: "node20",
  format: "esm",
  packages: "external",
  logLevel: "warning",
});
const { manPages, referencePages, sampleConfig } = await import(pathToFileURL(generator).href);
const pages = await manPages();

await mkdir("man", { recursive: true });
for (const file of await readdir("man")) if (!pages.has(file)) await rm(`man/${file}`);
for (const [file, text] of pages) await writeFile(`man/${file}`, text);

await mkdir("docs/reference", { recursive: true });
for (const [file, text] of await referencePages()) await writeFile(`docs/reference/${file}`, text);

await mkdir("deploy", { recursive: true });
await writeFile("deploy/litecd.conf.yml", sampleConfig());
// A chart cannot read files outside its folder, and npm does not pack symbolic links.
await copyFile("deploy/monitoring/alerts.yml", "deploy/helm/litecd/files/alerts.yml");

const manifest = JSON.parse(await readFile("package.json", "utf8"));
manifest.man = [...pages.keys()].toSorted((left, right) => (left < right ? -1 : 1)).map((file) => `man/${file}`);
await writeFile("package.json", `${JSON.stringify(manifest, undefined, 2)}\n`);
