/** The package in a directory whose name has a special meaning in URLs. Needs `dist`. */
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, realpathSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { root } from "./installed.js";

let parent: string;
let folder: string;

beforeAll(() => {
  parent = realpathSync(mkdtempSync(join(tmpdir(), "litecd-path-")));
  folder = join(parent, "package");
  for (const path of ["bin", "package.json", "oclif.manifest.json", "dist/cli", "dist/server", "dist/lib"]) {
    cpSync(join(root, path), join(folder, path), { recursive: true });
  }
  symlinkSync(join(root, "node_modules"), join(parent, "node_modules"));
});
afterAll(() => rmSync(parent, { recursive: true }));

function moveTo(name: string): void {
  renameSync(folder, join(parent, name));
  folder = join(parent, name);
}

const node = (...args: string[]) => spawnSync(process.execPath, args, { cwd: folder, encoding: "utf8" });

describe("a path with spaces, #, %, * and ?", () => {
  beforeAll(() => moveTo("a #b %5C% *?c"));

  it.each([
    ["litectl", ["bin/litectl.js", "get", "--help"]],
    ["litecd", ["bin/litecd.js", "--version"]],
    ["import", ["-e", 'import("litecd")']],
    ["require", ["-e", 'require("litecd")']],
  ])("works with %s", (_, args) => {
    expect(node(...args)).toMatchObject({ status: 0, stderr: "" });
  });
});

describe("a path with a backslash", () => {
  beforeAll(() => moveTo("a\\b"));

  // If this test fails, Node has lifted the limit, and the files in bin/ need not check the path.
  it("is rejected by Node for any ES module", () => {
    writeFileSync(join(folder, "empty.mjs"), "");
    expect(node("empty.mjs").stderr).toContain("ERR_INVALID_MODULE_SPECIFIER");
  });

  it.each([["get", "--help"], ["gte"], ["utl", "snapshot", "status", "package.json"]])(
    "works with litectl %s",
    (...args) => {
      const usual = spawnSync(process.execPath, [join(root, "bin/litectl.js"), ...args], {
        cwd: root,
        encoding: "utf8",
      });
      const { status, stdout, stderr } = usual;
      expect(node("bin/litectl.js", ...args)).toMatchObject({ status, stdout, stderr });
    },
  );

  it("gets a one-line error from litecd", () => {
    expect(node("bin/litecd.js", "--help")).toMatchObject({
      status: 1,
      stdout: "",
      stderr: expect.stringMatching(/^litecd cannot run from .*a\\b.*: .* with a backslash\. .*\n$/),
    });
  });
});
