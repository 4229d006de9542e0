/** The standalone binary's version of src/base/lazy-packages.ts. The bundler embeds the packages that these `require` calls name. */
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import manifest from "./package.json" with { type: "json" };

const packages = {
  "@peculiar/x509": () => require("@peculiar/x509"),
  // Only Bun can embed the native addon, so sqlite.js is a separate entry point, next to the main one.
  "better-sqlite3": () => createRequire(Bun.main)("./sqlite.js").default,
  "better-sqlite3/package.json": () => ({ version: manifest.dependencies["better-sqlite3"] }),
  "reflect-metadata": () => require("reflect-metadata"),
  yaml: () => require("yaml"),
};

export function requirePackage(name) {
  return packages[name]();
}

export function resolveBcrypt() {
  return fileURLToPath(new URL("./bcryptjs.js", import.meta.url));
}
