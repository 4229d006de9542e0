#!/usr/bin/env node
/** Copies the type declarations that the package's entry points need from the compiler's output to dist/types. The rest are internal. */
import { execFileSync } from "node:child_process";
import { cpSync, readFileSync, rmSync } from "node:fs";
import { join, relative } from "node:path";

const { exports } = JSON.parse(readFileSync("package.json", "utf8"));
const entries = Object.values(exports).flatMap(({ types }) =>
  types ? join("dist", relative("dist/types", types)) : [],
);
const tsc = ["node_modules/typescript/bin/tsc", "--ignoreConfig", "--listFilesOnly", "--module", "nodenext"];
const listed = execFileSync(process.execPath, [...tsc, ...entries], { encoding: "utf8" });
rmSync("dist/types", { recursive: true, force: true });
for (const file of listed.trim().split(/\r?\n/)) {
  const path = relative("dist", file);
  if (!path.startsWith("..")) cpSync(file, join("dist/types", path));
}
