#!/usr/bin/env node
/**
 * Prepares a clone for the npm scripts, and does nothing that is already done. It always installs the packages that the build needs.
 *
 *   tools   also installs the packages for tests, checks and benchmarks (test/package.json), which `npm ci` leaves out
 *   build   also builds dist/ if the sources have changed, and SQLite if this Node cannot load it
 *   etcd    also installs the real etcd versions that tests compare with
 */
import { spawnSync } from "node:child_process";
import { existsSync, lstatSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
const steps = process.argv.slice(2);
const unknown = steps.find((step) => !["tools", "build", "etcd"].includes(step));
if (unknown !== undefined) {
  console.error(`unknown step "${unknown}": use tools, build or etcd`);
  process.exit(2);
}
const withTools = steps.includes("tools");
if (hasMissingPackages()) install();
if (steps.includes("build")) {
  buildSqlite();
  build();
}
if (steps.includes("etcd")) await import("./etcd.mjs");

function install() {
  console.error(`Installing packages${hasSqlite() ? "" : "; SQLite takes a minute or two if it has to be compiled"}`);
  const scope = withTools ? ["--workspaces", "--include-workspace-root"] : [];
  npm("install", "--no-save", "--no-progress", "--include=dev", ...scope);
  // If two packages have the same program, such as `tsc`, npm keeps the one installed last. Relinking chooses as `npm ci` does.
  npm("rebuild", "--ignore-scripts", "--silent", ...scope);
}

/** Whether a package of the lock file is not installed in the locked version. Optional ones may be for other systems. */
function hasMissingPackages() {
  const locked = packagesIn("package-lock.json");
  const installed = packagesIn("node_modules/.package-lock.json");
  const direct = Object.keys({ ...locked[""].dependencies, ...locked[""].devDependencies });
  const places = withTools ? Object.keys(locked) : direct.map((name) => `node_modules/${name}`);
  return places.some((place) => {
    const { version, optional, devOptional, resolved = "" } = locked[place];
    if (!place.startsWith("node_modules/") || optional || devOptional || version === undefined) return false;
    return !resolved.startsWith("file:") && installed[place]?.version !== version;
  });
}

function packagesIn(lockFile) {
  return existsSync(lockFile) ? JSON.parse(readFileSync(lockFile, "utf8")).packages : {};
}

function hasSqlite() {
  return existsSync("node_modules/better-sqlite3/package.json");
}

function canLoadSqlite() {
  return spawnSync(process.execPath, ["-e", 'new (require("better-sqlite3"))(":memory:")']).status === 0;
}

/** npm drops an optional package that does not compile. One that is there may be uncompiled, or compiled for another Node. */
function buildSqlite() {
  if (canLoadSqlite()) return;
  if (hasSqlite()) {
    console.error("Compiling SQLite, which takes a minute or two");
    npm("rebuild", "better-sqlite3");
  } else install();
  if (canLoadSqlite()) return;
  console.error(
    "SQLite could not be compiled. It needs a C++ compiler, make and Python; `npm ci --foreground-scripts` shows the cause.",
  );
  process.exit(1);
}

/** The stamp holds the time of the newest source, and the built files. A directory's time changes when a file in it is deleted. */
function build() {
  const stamp = "dist/.built";
  const folders = ["src", "proto", "scripts"];
  const inputs = [...folders, ...folders.flatMap(pathsIn), "package.json", "package-lock.json", "tsconfig.json"];
  const newest = String(Math.max(...inputs.map((path) => statSync(path).ctimeMs)));
  const [builtFrom, ...files] = existsSync(stamp) ? readFileSync(stamp, "utf8").split("\n") : [];
  if (builtFrom === newest && files.every((path) => existsSync(path))) return;
  console.error("Building");
  mkdirSync("dist", { recursive: true });
  writeFileSync(stamp, "");
  const began = statSync(stamp).ctimeMs;
  npm("run", "--silent", "build");
  // Other scripts keep their output in dist/ too.
  const built = pathsIn("dist").filter((path) => lstatSync(path).ctimeMs >= began);
  writeFileSync(stamp, [newest, ...built].join("\n"));
}

function pathsIn(folder) {
  return readdirSync(folder, { recursive: true }).map((name) => `${folder}/${String(name)}`);
}

function ignore() {}

function npm(...words) {
  // Ctrl-C reaches npm too. Wait for its rollback, which would otherwise delete the files of the next install.
  process.on("SIGINT", ignore);
  const options = { stdio: "inherit", shell: process.platform === "win32" };
  const { status, error } = spawnSync("npm", ["--loglevel=error", ...words], options);
  process.off("SIGINT", ignore);
  if (error !== undefined) throw error;
  // npm has printed the reason.
  if (status !== 0) process.exit(status ?? 130);
}
