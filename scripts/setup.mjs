#!/usr/bin/env node
/**
 * Prepares a clone for the npm scripts, and does nothing that is already done. It always installs the packages that the build needs.
 *
 *   tools   also installs the packages for tests, checks and benchmarks (test/package.json), which `npm ci` leaves out
 *   build   also builds dist/ if the sources have changed
 *   etcd    also installs the real etcd versions that tests compare with
 */
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
const steps = process.argv.slice(2);
const unknown = steps.find((step) => !["tools", "build", "etcd"].includes(step));
if (unknown !== undefined) {
  console.error(`unknown step "${unknown}": use tools, build or etcd`);
  process.exit(2);
}
install(steps.includes("tools"));
if (steps.includes("build")) build();
if (steps.includes("etcd")) await import("./etcd.mjs");

function install(withTools) {
  const missing = missingPackages(withTools);
  if (missing.length === 0) return;
  console.error("Installing packages; SQLite takes a minute or two if it has to be compiled");
  const scope = withTools ? ["--workspaces", "--include-workspace-root"] : [];
  npm("install", "--no-save", "--no-progress", "--include=dev", ...scope);
  // If two packages have the same program, such as `tsc`, npm keeps the one installed last. Relinking chooses as `npm ci` does.
  npm("rebuild", "--ignore-scripts", "--silent", ...scope);
}

/** Packages of the lock file that are not installed in the locked version. Optional ones may be for other systems. */
function missingPackages(withTools) {
  const locked = packagesIn("package-lock.json");
  const installed = packagesIn("node_modules/.package-lock.json");
  const direct = Object.keys({ ...locked[""].dependencies, ...locked[""].devDependencies });
  const places = withTools ? Object.keys(locked) : direct.map((name) => `node_modules/${name}`);
  return places.filter((place) => {
    const { version, optional, devOptional, resolved = "" } = locked[place];
    if (!place.startsWith("node_modules/") || optional || devOptional || version === undefined) return false;
    return !resolved.startsWith("file:") && installed[place]?.version !== version;
  });
}

function packagesIn(lockFile) {
  return existsSync(lockFile) ? JSON.parse(readFileSync(lockFile, "utf8")).packages : {};
}

/** The stamp holds the time of the newest source. A directory's time changes when a file in it is deleted. */
function build() {
  const stamp = "dist/.built";
  const folders = ["src", "proto", "scripts"];
  const sources = folders.flatMap((folder) =>
    readdirSync(folder, { recursive: true }).map((name) => `${folder}/${String(name)}`),
  );
  const inputs = [...folders, ...sources, "package.json", "package-lock.json", "tsconfig.json"];
  const newest = String(Math.max(...inputs.map((path) => statSync(path).ctimeMs)));
  if (existsSync(stamp) && readFileSync(stamp, "utf8") === newest) return;
  console.error("Building");
  npm("run", "--silent", "build");
  writeFileSync(stamp, newest);
}

function npm(...words) {
  const options = { stdio: "inherit", shell: process.platform === "win32" };
  try {
    execFileSync("npm", ["--loglevel=error", ...words], options);
  } catch (error) {
    // npm has printed the reason.
    if (typeof error.status !== "number") throw error;
    process.exit(error.status);
  }
}
