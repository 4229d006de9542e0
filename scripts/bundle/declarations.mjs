/** Selects the type declarations that a package's entry points need from the compiler's output. The rest are internal. */
import { execFileSync } from "node:child_process";
import { cpSync, rmSync } from "node:fs";
import { join, relative } from "node:path";

/** Copies the declarations for the source files in `sources` to dist/types of the package in `root`. Returns the paths of the copies. */
export function copyDeclarations(root, sources) {
  const entries = sources.map((source) => join("dist", source.replace(/\.ts$/, ".d.ts")));
  const tsc = ["node_modules/typescript/bin/tsc", "--ignoreConfig", "--listFilesOnly", "--module", "nodenext"];
  const listed = execFileSync(process.execPath, [...tsc, ...entries], { encoding: "utf8" });
  const types = join(root, "dist/types");
  rmSync(types, { recursive: true, force: true });
  const paths = listed
    .trim()
    .split(/\r?\n/)
    .map((file) => relative("dist", file));
  const own = paths.filter((path) => !path.startsWith(".."));
  for (const path of own) cpSync(join("dist", path), join(types, path));
  return own.map((path) => join(types, path));
}
