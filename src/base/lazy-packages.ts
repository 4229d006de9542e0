/**
 * Loads packages synchronously on first use, because they are optional or slow to load. Bundlers cannot follow these calls, so the
 * standalone binary has its own version of this file: scripts/standalone/lazy-packages.mjs.
 */
import { createRequire } from "node:module";

type LazyPackage = "@peculiar/x509" | "better-sqlite3" | "better-sqlite3/package.json" | "reflect-metadata" | "js-yaml";

/** Throws if the package is not installed. */
export function requirePackage(name: LazyPackage): unknown {
  return createRequire(import.meta.url)(name);
}

/** Returns the path of a package's file. Throws if it is not installed. */
export function resolvePackage(name: "bcryptjs" | "better-sqlite3/build/Release/better_sqlite3.node"): string {
  return createRequire(import.meta.url).resolve(name);
}
