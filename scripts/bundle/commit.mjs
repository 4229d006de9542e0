/** Finds the commit that a build is made from. The bundlers substitute it for `LITECD_COMMIT` in src/base/versions.ts. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";

/** `git archive` replaces this placeholder with the commit's hash; see .gitattributes. */
const archived = "$Format:%H$";
/** The files that determine what the programs do. The lock file is left out, because npm may rewrite it during an installation. */
const sources = ["bin", "proto", "scripts", "src", "package.json", "tsconfig.json"];

/** Returns the first 12 digits of the working directory's commit, with "-dirty" if the sources differ from the commit, or "unknown". */
export function findCommit() {
  if (/^[0-9a-f]+$/.test(archived)) return archived.slice(0, 12);
  // Without this check, git would report the commit of an unrelated repository around the sources.
  if (!existsSync(".git")) return "unknown";
  const hash = git("rev-parse", "HEAD");
  const changes = git("--no-optional-locks", "status", "--porcelain", "--untracked-files=normal", "--", ...sources);
  if (hash === undefined || changes === undefined) return "unknown";
  return `${hash.slice(0, 12)}${changes === "" ? "" : "-dirty"}`;
}

/** Returns the `define` option for a bundler. */
export function defineCommit() {
  return { LITECD_COMMIT: JSON.stringify(findCommit()) };
}

/** Returns undefined if git is missing or fails, for example in a clone that another user owns. */
function git(...args) {
  // A git hook that runs the build sets these variables for its own repository.
  const env = { ...process.env, GIT_DIR: undefined, GIT_WORK_TREE: undefined, GIT_INDEX_FILE: undefined };
  const { status, stdout } = spawnSync("git", args, { encoding: "utf8", env });
  return status === 0 ? stdout.trim() : undefined;
}
