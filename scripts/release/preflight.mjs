/** Preflight checks for a release: required tools, a clean working tree and consistent version numbers. */
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { checkVersion } from "./version.mjs";

/** The Debian package builder and the compilers for both architectures. */
const programs = ["dpkg-deb", "x86_64-linux-gnu-g++", "aarch64-linux-gnu-g++"];

/** Returns a message that lists the missing build tools and how to install them, or undefined if none are missing. */
export function checkTools() {
  const missing = programs.filter((name) => spawnSync(name, ["--version"]).error !== undefined);
  if (missing.length === 0) return undefined;
  return `missing ${missing.join(", ")}: on Debian or Ubuntu, run ".ci/programs release"`;
}

/** Returns a message that explains why the clone in `folder` cannot be released, or undefined if it is ready. */
export function checkClone(folder) {
  const git = (...args) => execFileSync("git", args, { cwd: folder, encoding: "utf8" }).trim();
  const { version } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const changes = git("status", "--porcelain");
  if (changes !== "") return `the clone has uncommitted changes: commit or stash them\n${changes}`;
  if (git("tag", "--list", `v${version}`) !== "") {
    return `tag v${version} already exists: increase the version in package.json`;
  }
  if (version.endsWith("-dev")) {
    return `${version} is a development version: remove "-dev", and move the unreleased changes in CHANGELOG.md to its section`;
  }
  return checkVersion(folder);
}
