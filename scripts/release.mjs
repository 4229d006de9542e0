#!/usr/bin/env node
/**
 * `npm run release`: builds all release artifacts into release/ from a clean clone, on Debian or Ubuntu. The build is reproducible: the
 * same commit yields the same bytes. Nothing is uploaded; see CONTRIBUTING.md for the next steps.
 */
import { execFile, execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { promisify } from "node:util";
import { archive } from "./release/archive.mjs";
import { debianPackage } from "./release/debian.mjs";
import { collectLicences } from "./release/licences.mjs";
import { extractReleaseNotes } from "./release/notes.mjs";
import { packForNpm } from "./release/npm-packages.mjs";
import { checkClone, checkTools } from "./release/preflight.mjs";
import { buildSbom } from "./release/sbom.mjs";

const run = promisify(execFile);
const systems = ["linux", "linuxmusl", "darwin", "win32"].flatMap((system) => [`${system}-x64`, `${system}-arm64`]);
/** Architecture names used by Debian and container images. */
const architectures = { "linux-x64": "amd64", "linux-arm64": "arm64" };
const work = "dist/release";
const out = join(work, "out");

const problem = checkClone(".") ?? checkTools();
if (problem !== undefined) {
  console.error(`release: ${problem}`);
  process.exit(1);
}
const { version } = JSON.parse(readFileSync("package.json", "utf8"));
const time = execFileSync("git", ["log", "-1", "--format=%ct"], { encoding: "utf8" }).trim();
/** Debian requires a contact address. Using the commit author's keeps the build reproducible. */
const email = execFileSync("git", ["log", "-1", "--format=%ae"], { encoding: "utf8" }).trim();
for (const old of ["release", work, "dist/runtimes", "dist/src", "dist/proto"])
  rmSync(old, { recursive: true, force: true });
mkdirSync(out, { recursive: true });
try {
  log(`litecd ${version}: building and packaging binaries for ${systems.length} platforms`);
  execFileSync("npm", ["run", "--silent", "build"], { stdio: "inherit" });
  await packForNpm(out);
  mkdirSync(join(out, "container"));
  for (const file of ["deploy/Dockerfile", "LICENSE"]) copyFileSync(file, join(out, "container", basename(file)));
  // Build one platform at a time while earlier ones are packaged.
  let built = Promise.resolve();
  // The user's compiler flags would make the build unreproducible.
  const env = { ...process.env, CFLAGS: undefined };
  const packed = systems.map((system) => {
    built = built.then(() => run(process.execPath, ["scripts/standalone.mjs", system], { env }));
    return built.then(() => pack(system));
  });
  await Promise.all(packed);
  writeMetadata();
  renameSync(out, "release");
} finally {
  rmSync(work, { recursive: true, force: true });
}
log("wrote all artifacts to release/, with checksums in SHA256SUMS");

async function pack(system) {
  const { program, licences } = getBuildOutput(system);
  await archive({ program, licences, name: `litecd-${version}-${system}`, time, work, out });
  const architecture = architectures[system];
  if (architecture === undefined) return;
  const folder = join(out, "container", architecture);
  mkdirSync(folder);
  copyFileSync(program, join(folder, "litecd"));
  writeFileSync(join(folder, "THIRD-PARTY-LICENSES.txt"), licences);
  await debianPackage({ program, licences, version, architecture, email, time, work: join(work, architecture), out });
}

function getBuildOutput(system) {
  const program = join("dist/single", system, system.startsWith("win32") ? "litecd.exe" : "litecd");
  return { program, licences: collectLicences(packagesIn(system)) };
}

function packagesIn(system) {
  return JSON.parse(readFileSync(join("dist/single", system, "packages.json"), "utf8"));
}

/** Writes the SBOM, the release notes and the checksums. */
function writeMetadata() {
  // oxlint-disable-next-line typescript/require-array-sort-compare -- the elements are strings
  const contents = buildSbom(version, [...new Set(systems.flatMap(packagesIn))].toSorted());
  writeFileSync(join(out, `litecd-${version}.cdx.json`), `${JSON.stringify(contents, undefined, 2)}\n`);
  writeFileSync(join(out, "notes.md"), extractReleaseNotes(readFileSync("CHANGELOG.md", "utf8"), version));
  const entries = readdirSync(out, { withFileTypes: true, recursive: true }).filter((entry) => entry.isFile());
  const made = entries.map((entry) => join(entry.parentPath, entry.name).slice(out.length + 1)).toSorted();
  writeFileSync(join(out, "SHA256SUMS"), execFileSync("sha256sum", made, { cwd: out }));
}

function log(text) {
  console.log(`release: ${text}`);
}
