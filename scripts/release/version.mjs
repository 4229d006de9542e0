/** Checks that the version in package.json identifies the build: all files agree on it, and it matches the changelog. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { extractReleaseNotes } from "./notes.mjs";

/** Other files that must contain the version from package.json. */
const versionPatterns = {
  "package-lock.json": /"version": "(.+)"/,
  "src/base/versions.ts": /litecdVersion = "(.+)"/,
  // The chart's version and appVersion must be equal.
  "deploy/helm/litecd/Chart.yaml": /^version: (\S+)\nappVersion: \1$/m,
};

/** Returns a message that says what is wrong with the version of the clone in `folder`, or undefined. */
export function checkVersion(folder) {
  const read = (name) => readFileSync(join(folder, name), "utf8");
  const { version } = JSON.parse(read("package.json"));
  for (const [name, pattern] of Object.entries(versionPatterns)) {
    const found = pattern.exec(read(name))?.[1];
    if (found === undefined) return `${name} has no version, or two different ones: set version ${version}`;
    if (found !== version) return `package.json has version ${version}, but ${name} has ${found}: update it to match`;
  }
  return checkChangelog(read("CHANGELOG.md"), version);
}

/** A build with unreleased changes has a next version with "-dev". Any other build has the version of the newest section. */
function checkChangelog(changelog, version) {
  const [released, ...parts] = /(?<=^## \[)(\d+)\.(\d+)\.(\d+)(?=\])/m.exec(changelog) ?? [];
  const [major, minor, patch] = parts.map(Number);
  const next = [`${major}.${minor}.${patch + 1}-dev`, `${major}.${minor + 1}.0-dev`, `${major + 1}.0.0-dev`];
  const unreleased = /^## \[Unreleased\]$([^]*?)^## /m.exec(changelog)?.[1] ?? "";
  if (/^[^#\s]/m.test(unreleased)) {
    if (next.includes(version)) return undefined;
    return `CHANGELOG.md has changes since ${released}, but the version is ${version}: set it to one of ${next.join(", ")}`;
  }
  if (next.includes(version) || (version === released && extractReleaseNotes(changelog, version))) return undefined;
  return `CHANGELOG.md has no release notes: add them under "## [${version}] - YYYY-MM-DD"`;
}
