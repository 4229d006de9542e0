/** Preflight checks for a release: required tools, a clean working tree and consistent version numbers. */
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { extractReleaseNotes } from "./notes.mjs";

/** Other files that must contain the version from package.json. */
const versionPatterns = {
  "package-lock.json": /"version": "(.+)"/,
  "src/base/versions.ts": /litecdVersion = "(.+)"/,
  "README.md": /litecd-(\d.+)\.tgz/,
  // The chart's version and appVersion must be equal.
  "deploy/helm/litecd/Chart.yaml": /^version: (\S+)\nappVersion: \1$/m,
};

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
  const read = (name) => readFileSync(join(folder, name), "utf8");
  const git = (...args) => execFileSync("git", args, { cwd: folder, encoding: "utf8" }).trim();
  const { version } = JSON.parse(read("package.json"));
  const changes = git("status", "--porcelain");
  if (changes !== "") return `the clone has uncommitted changes: commit or stash them\n${changes}`;
  if (git("tag", "--list", `v${version}`) !== "") {
    return `tag v${version} already exists: increase the version in package.json`;
  }
  for (const [name, pattern] of Object.entries(versionPatterns)) {
    const found = pattern.exec(read(name))?.[1];
    if (found === undefined) return `${name} has no version, or two different ones: set version ${version}`;
    if (found !== version) return `package.json has version ${version}, but ${name} has ${found}: update it to match`;
  }
  if (extractReleaseNotes(read("CHANGELOG.md"), version) === undefined) {
    return `CHANGELOG.md has no release notes: add them under "## [${version}] - YYYY-MM-DD"`;
  }
  return undefined;
}
