/** Builds released versions of litecd from the git history, for tests that run them together with the current version. */
import { execFile, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readFile, rename, rm, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Program } from "../support/member.js";

const root = fileURLToPath(new URL("../..", import.meta.url));

/** The last release with the previous member version. Rolling upgrades and downgrades are tested with it. */
export const previousCommit = "0c53fa8d00e9033d11633bffe8ca4e66be2c5d94";

/** The last release without compression, whose chart does not require the spread of members. */
export const lastPlainCommit = "7b3b04305edd41ef656d660b55f8f0b4bd2d2f4c";

/** The first release with continuous backup, and with the Helm chart, in version 1.1. */
export const firstBackupCommit = "1548cd9e6b30dcaac75bbb51aafa5276594adae8";

/** All released commits, oldest first. */
export const releasedCommits = [
  "2caef0ad2edda651581a66e5011b1e3fc5ce1ed4",
  "084324b660567584406185db471c704d5be6ad1e",
  "ebcdee7d9a566986bc5b11286f299b89476effb3",
  firstBackupCommit,
  lastPlainCommit,
  previousCommit,
];

/** False in a shallow clone or a source archive. */
export const hasReleasedCommits: boolean = releasedCommits.every(
  (commit) => spawnSync("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: root }).status === 0,
);

/**
 * Returns the server of a commit. The build is cached in .cache, under a hash of everything that goes into it: the commit, the
 * installed packages and this file.
 */
export async function buildReleasedVersion(commit: string): Promise<Program> {
  const inputs = await Promise.all(
    [join(root, "package-lock.json"), new URL(import.meta.url)].map((path) => readFile(path)),
  );
  const hash = inputs.reduce((sum, input) => sum.update(input), createHash("sha256")).digest("hex");
  const cached = join(root, ".cache/released", `${commit.slice(0, 7)}-${hash.slice(0, 12)}`);
  if (!existsSync(cached)) await buildInto(cached, commit);
  return { name: "litecd-released", command: process.execPath, args: [join(cached, "bin", "litecd.js")] };
}

async function buildInto(destination: string, commit: string): Promise<void> {
  await mkdir(dirname(destination), { recursive: true });
  const directory = await mkdtemp(`${destination}-partial-`);
  try {
    const archive = join(directory, "source.tar");
    await run("git", ["archive", "--format=tar", `--output=${archive}`, commit, ":!test", ":!docs"], root);
    await run("tar", ["-xf", archive], directory);
    await rm(archive);
    await symlink(join(root, "node_modules"), join(directory, "node_modules"));
    await stubChartLibrary(directory);
    // Bundle without type checking, because the current compiler reports errors in the old source. There are no declarations then.
    await mkdir(join(directory, "scripts/bundle"), { recursive: true });
    await writeFile(join(directory, "scripts/bundle/declarations.mjs"), "export function copyDeclarations() {}");
    await run("node", ["scripts/bundle.mjs"], directory);
    // Another test file may have finished the same build first.
    await rename(directory, destination).catch((error: unknown) => {
      if (!existsSync(destination)) throw error;
    });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** The console of 084324b bundles uPlot, which is no longer a dependency. Members do not need it. */
async function stubChartLibrary(directory: string): Promise<void> {
  const library = join(directory, "src/node_modules/uplot");
  await mkdir(join(library, "dist"), { recursive: true });
  await writeFile(join(library, "index.js"), "export default {};");
  await writeFile(join(library, "dist/uPlot.min.css"), "");
}

/** Runs a command. If it fails, the error includes both stdout and stderr, since compilers report errors on stdout. */
function run(file: string, args: readonly string[], cwd: string): Promise<void> {
  return new Promise((resolve, reject) => {
    execFile(file, args, { cwd }, (error, stdout, stderr) => {
      if (error === null) resolve();
      else reject(new Error(`${file} ${args[0]} failed: ${stdout}${stderr || error.message}`, { cause: error }));
    });
  });
}
