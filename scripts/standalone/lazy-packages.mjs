/** The standalone binary's version of src/base/lazy-packages.ts. The bundler embeds the packages that these `require` calls name. */
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { packageFolder } from "../../src/base/package-folder.ts";
import manifest from "./package.json" with { type: "json" };

const packages = {
  "@peculiar/x509": () => require("@peculiar/x509"),
  // Only Bun can embed the native addon, so sqlite.js is a separate entry point, next to package.json.
  "better-sqlite3": () => createRequire(join(packageFolder(), "package.json"))("./sqlite.js").default,
  "better-sqlite3/package.json": () => ({ version: manifest.dependencies["better-sqlite3"] }),
  "reflect-metadata": () => require("reflect-metadata"),
  "js-yaml": () => require("js-yaml"),
};

export function requirePackage(name) {
  return packages[name]();
}

/** Only bcryptjs is ever resolved here, because the binary has better-sqlite3 13. */
export function resolvePackage(name) {
  return fileURLToPath(new URL(`./${name}.js`, import.meta.url));
}
