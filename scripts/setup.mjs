#!/usr/bin/env node
/**
 * Prepares a clone for the npm scripts, skipping steps that are already done. Always installs the build dependencies.
 *
 * - tools: also installs the packages for tests, checks and benchmarks (test/package.json), which `npm ci` omits
 * - build: also builds dist/ if the sources have changed, and compiles SQLite if this Node cannot load it
 * - etcd: also installs the etcd versions that tests compare against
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
  // If two packages provide the same binary, such as `tsc`, npm links the last one installed. Relinking picks the same one as `npm ci`.
  npm("rebuild", "--ignore-scripts", "--silent", ...scope);
}

/** Whether a locked package is missing or has the wrong version. Ignores optional packages, which may be for other platforms. */
function hasMissingPackages() {
  const locked = packagesIn("package-lock.json");
  const installed = packagesIn("node_modules/.package-lock.json");
  const direct = Object.keys({ ...locked[""].dependencies, ...locked[""].devDependencies });
  const paths = withTools ? Object.keys(locked) : direct.map((name) => `node_modules/${name}`);
  return paths.some((path) => {
    const { version, optional, devOptional, resolved = "" } = locked[path];
    if (!path.startsWith("node_modules/") || optional || devOptional || version === undefined) return false;
    return !resolved.startsWith("file:") && installed[path]?.version !== version;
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

/**
 * Ensures that SQLite loads. npm omits an optional package that fails to compile, and an installed copy may be uncompiled or compiled for
 * another Node version.
 */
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

/**
 * Builds dist/ if it is out of date. The stamp file records the newest source ctime and the built files. Directories count as sources,
 * because deleting a file changes its directory's ctime.
 */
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
  // Ctrl-C also reaches npm. Wait for its rollback, which could otherwise delete files of the next install.
  process.on("SIGINT", ignore);
  const options = { stdio: "inherit", shell: process.platform === "win32" };
  const { status, error } = spawnSync("npm", ["--loglevel=error", ...words], options);
  process.off("SIGINT", ignore);
  if (error !== undefined) throw error;
  // npm has already printed the reason.
  if (status !== 0) process.exit(status ?? 130);
}
