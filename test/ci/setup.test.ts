/** Tests scripts/setup.mjs in a minimal clone, with a fake npm that records its calls. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { root } from "../package/installed.js";

const sqlite = "node_modules/better-sqlite3";
const fakeNpm = `#!/bin/sh
shift
echo "$*" | sed 's/ --[a-z=-]*//g' >>calls
case "$*" in
  install*)
    if [ -e slow ]; then
      trap 'sleep 0.5; touch rolled-back; exit 1' INT
      touch installing
      while :; do sleep 0.05; done
    fi
    mkdir -p ${sqlite} ;;
  *better-sqlite3) [ ! -e no-compiler ] && echo 'module.exports = class {}' >${sqlite}/index.js ;;
  run*) mkdir -p dist/server; touch dist/server/main.js oclif.manifest.json ;;
esac
`;

let clone: string;
const at = (path: string) => join(clone, path);
const options = () => ({ cwd: clone, env: { PATH: `${at("bin")}:${process.env["PATH"]}` } });

function write(path: string, text = "") {
  mkdirSync(dirname(at(path)), { recursive: true });
  writeFileSync(at(path), text, { mode: 0o755 });
}

function setUp() {
  write("calls");
  const { status, stderr } = spawnSync(process.execPath, ["scripts/setup.mjs"], options());
  return { status, stderr: String(stderr), calls: readFileSync(at("calls"), "utf8").split("\n").slice(0, -1) };
}

function commitAll() {
  const script = "git init -q && git add . && git -c user.name=Test -c user.email=test@localhost commit -qm All";
  expect(spawnSync("sh", ["-c", script], options()).status).toBe(0);
}

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), "litecd setup "));
  for (const path of ["scripts/setup.mjs", "scripts/bundle/commit.mjs"]) cpSync(join(root, path), at(path));
  write("bin/npm", fakeNpm);
  write("package-lock.json", '{"packages":{"":{}}}');
  for (const path of ["package.json", "tsconfig.json", "src/main.ts", "proto/kv.proto"]) write(path, "{}");
  expect(setUp()).toMatchObject({ status: 0, calls: ["install", "rebuild", "rebuild better-sqlite3", "run build"] });
});
afterEach(() => rmSync(clone, { recursive: true }));

it.each([
  { change: "nothing", act: () => undefined, calls: [] },
  { change: "a source file", act: () => write("src/main.ts", "changed"), calls: ["run build"] },
  { change: "a source file saved unchanged", act: () => write("src/main.ts", "{}"), calls: [] },
  { change: "a renamed source file", act: () => renameSync(at("src/main.ts"), at("src/b.ts")), calls: ["run build"] },
  { change: "a deleted source file", act: () => rmSync(at("src/main.ts")), calls: ["run build"] },
  { change: "a new commit of the same files", act: commitAll, calls: ["run build"] },
  { change: "a dangling link", act: () => symlinkSync("nowhere", at("src/.#main.ts")), calls: [] },
  { change: "a deleted built file", act: () => rmSync(at("dist/server/main.js")), calls: ["run build"] },
  { change: "files from a later build", act: () => utimesSync(at("dist/.built"), 1, 1), calls: ["run build"] },
  { change: "a deleted manifest", act: () => rmSync(at("oclif.manifest.json")), calls: ["run build"] },
  { change: "uncompiled SQLite", act: () => rmSync(at(`${sqlite}/index.js`)), calls: ["rebuild better-sqlite3"] },
])("runs $calls for $change", ({ act, calls }) => {
  act();
  expect(setUp()).toMatchObject({ status: 0, calls });
});

it("lists the prerequisites if SQLite does not compile, and compiles it on the next run", () => {
  rmSync(at(sqlite), { recursive: true });
  write("no-compiler");
  expect(setUp()).toMatchObject({ status: 1, stderr: expect.stringContaining("needs a C++ compiler") });
  rmSync(at("no-compiler"));
  expect(setUp()).toMatchObject({ status: 0, calls: ["rebuild better-sqlite3"] });
});

it("exits after Ctrl-C only when npm has rolled back", async () => {
  rmSync(at(sqlite), { recursive: true });
  write("slow");
  const setup = spawn(process.execPath, ["scripts/setup.mjs"], { ...options(), detached: true });
  const exited = once(setup, "exit");
  try {
    await expect.poll(() => existsSync(at("installing"))).toBe(true);
  } finally {
    process.kill(-Number(setup.pid), "SIGINT");
  }
  expect(await exited).toEqual([1, null]);
  expect(existsSync(at("rolled-back"))).toBe(true);
});
