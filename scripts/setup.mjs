#!/usr/bin/env node
/**
 * Prepares a clone: installs missing packages, compiles SQLite if this Node cannot load it, and builds dist/ if it is out of date. With the
 * argument `tools`, also installs the packages of test/package.json, which `npm ci` omits.
 */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, lstatSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { findCommit } from "./bundle/commit.mjs";

const withTools = process.argv.includes("tools");
if (hasMissingPackages()) {
  console.error("Installing packages");
  const scope = withTools ? ["--workspaces", "--include-workspace-root"] : [];
  npm("install", "--no-save", "--no-progress", "--include=dev", "--ignore-scripts", ...scope);
  // If two packages provide the same binary, such as `tsc`, npm links the last one installed. Relinking picks the same one as `npm ci`.
  npm("rebuild", "--ignore-scripts", "--silent", ...scope);
}
if (!canLoadSqlite()) {
  console.error("Compiling SQLite, which takes a minute or two and needs a C++ compiler, make and Python");
  npm("rebuild", "better-sqlite3");
}
build();

/** Whether a locked package is missing or has the wrong version. Optional packages other than SQLite may be for other platforms. */
function hasMissingPackages() {
  const locked = packagesIn("package-lock.json");
  const installed = packagesIn("node_modules/.package-lock.json");
  const direct = Object.keys({ ...locked[""].dependencies, ...locked[""].devDependencies });
  const paths = withTools ? Object.keys(locked) : direct.map((name) => `node_modules/${name}`);
  const isMissing = (path) => {
    const { version, optional, devOptional } = locked[path];
    return path.startsWith("node_modules/") && !optional && !devOptional && installed[path]?.version !== version;
  };
  return !existsSync("node_modules/better-sqlite3") || paths.some(isMissing);
}

function packagesIn(lockFile) {
  return existsSync(lockFile) ? JSON.parse(readFileSync(lockFile, "utf8")).packages : {};
}

function canLoadSqlite() {
  return spawnSync(process.execPath, ["-e", 'new (require("better-sqlite3"))(":memory:")']).status === 0;
}

/** Builds dist/ if it is out of date. The stamp file records a hash of the sources and their commit, and the built files. */
function build() {
  const stamp = "dist/.built";
  const sources = hashSources();
  const [builtFrom, ...files] = existsSync(stamp) ? readFileSync(stamp, "utf8").split("\n") : [];
  if (builtFrom === sources && files.every((path) => isUntouchedSince(path, stamp))) return;
  console.error("Building");
  mkdirSync("dist", { recursive: true });
  writeFileSync(stamp, "");
  const began = statSync(stamp).ctimeMs;
  npm("run", "--silent", "build");
  // Other scripts keep their output in dist/ too.
  const outputs = [...pathsIn("dist"), "oclif.manifest.json"];
  const built = outputs.filter((path) => lstatSync(path, { throwIfNoEntry: false })?.ctimeMs >= began);
  writeFileSync(stamp, [sources, ...built].join("\n"));
}

/** False if the file is missing, or if `npm run build` has replaced it, possibly from other sources. */
function isUntouchedSince(path, stamp) {
  const stats = statSync(path, { throwIfNoEntry: false });
  return stats !== undefined && (stats.isDirectory() || stats.mtimeMs <= statSync(stamp).mtimeMs);
}

function hashSources() {
  const paths = [...["src", "proto", "scripts"].flatMap(pathsIn), "package.json", "package-lock.json", "tsconfig.json"];
  const hash = createHash("sha256").update(findCommit());
  // An editor's lock file can be a dangling link.
  for (const path of paths.filter((each) => statSync(each, { throwIfNoEntry: false })?.isFile()).toSorted()) {
    const content = readFileSync(path);
    hash.update(`${path}\0${content.length}\0`).update(content);
  }
  return hash.digest("hex");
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
