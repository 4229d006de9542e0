/** The error that the programs and every library entry point report on an unsupported Node version. Needs `dist`. */
import { execFile } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { transformSync } from "esbuild";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { root } from "./installed.js";

const { nodeProblem } = createRequire(import.meta.url)("../../bin/node-version.js") as {
  readonly nodeProblem: (version: string) => string | undefined;
};
const { exports: entryPoints, engines } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
  readonly exports: Readonly<Record<string, unknown>>;
  readonly engines: { readonly node: string };
};
const entries = Object.keys(entryPoints)
  .filter((name) => name !== "./package.json")
  .map((name) => name.replace(/^\./, "litecd"));

let directory: string;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-old-node-"));
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

interface ProcessResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs the current Node with a faked version number. */
function run(version: string, ...args: readonly string[]): Promise<ProcessResult> {
  const preload = join(directory, `${version}.cjs`);
  const versions = `{ ...process.versions, node: ${JSON.stringify(version)} }`;
  writeFileSync(preload, `Object.defineProperty(process, "versions", { value: ${versions} });\n`);
  return new Promise((resolve) => {
    execFile(process.execPath, ["--require", preload, ...args], { cwd: root }, (error, stdout, stderr) => {
      resolve({ code: Number(error?.code ?? 0), stdout, stderr });
    });
  });
}

const versionError = (version: string): string => `litecd requires Node 20.19+ or 22.14+, but this is Node ${version}.`;

describe("an old Node", () => {
  it("is rejected if it lacks an imported API, and the message matches the engines in package.json", () => {
    const [old, good] = [
      ["0.10.48", "12.22.12", "18.20.8", "20.15.1", "21.7.3", "22.2.0"],
      ["20.16.0", "20.19.0", "22.3.0", "22.14.0", "24.0.0", "26.1.0", process.versions.node],
    ];
    expect(old.map(nodeProblem)).toEqual(old.map(versionError));
    expect(good.map(nodeProblem)).toEqual(good.map(() => undefined));
    expect(engines.node).toBe("^20.19.0 || >=22.14.0");
  });

  it.each(["litecd", "litectl"])("gets a one-line error from %s", async (program) => {
    const file = join("bin", `${program}.js`);
    expect(await run("12.22.12", file, "--version")).toEqual({
      code: 1,
      stdout: "",
      stderr: `${versionError("12.22.12")}\n`,
    });
    expect((await run("22.1.0", file, "--version")).stderr).toBe(`${versionError("22.1.0")}\n`);
    for (const version of ["20.16.0", "20.19.0", "24.0.0"]) {
      expect(await run(version, file, "--help")).toMatchObject({ code: 0, stderr: "" });
    }
  });

  it.each(entries)("gets an error from %s, whether imported or required", async (name) => {
    const use = `(all) => console.log(typeof all), (error) => console.log(error.message)`;
    const imported = `import(${JSON.stringify(name)}).then(${use})`;
    const required = `try { require(${JSON.stringify(name)}); } catch (error) { console.log(error.message); }`;
    for (const code of [imported, required]) {
      expect((await run("18.20.8", "-e", code)).stdout).toBe(`${versionError("18.20.8")}\n`);
    }
    expect((await run("20.19.0", "-e", imported)).stdout).toBe("object\n");
  });
});

/** Returns the lines that would have to be transpiled for the target. */
function tooNew(path: string, target: string): readonly string[] {
  const code = readFileSync(join(root, path), "utf8").replace(/^#!.*\n/, "");
  const print = (options: object): string => transformSync(code, { logLevel: "silent", ...options }).code;
  const old = new Set(print({ target }).split("\n"));
  return print({ target: "esnext" })
    .split("\n")
    .filter((line) => !old.has(line));
}

describe("the code that runs before the version check", () => {
  it("is ES2019 in the programs and for require()", () => {
    const required = readdirSync(join(root, "dist/lib")).filter((name) => name.endsWith(".cjs"));
    expect(required).toHaveLength(entries.length);
    const files = [
      "bin/litecd.js",
      "bin/litectl.js",
      "bin/node-version.js",
      ...required.map((name) => `dist/lib/${name}`),
    ];
    expect(files.flatMap((path) => tooNew(path, "es2019"))).toEqual([]);
    expect(files.filter((path) => /\bimport\(/.test(readFileSync(join(root, path), "utf8")))).toEqual([]);
    expect(tooNew("bin/compile-cache.js", "es2019")).not.toEqual([]);
  });

  it("can be parsed and linked by Node 18 when imported", () => {
    const files = readdirSync(join(root, "dist/lib")).filter((name) => name.endsWith(".js"));
    expect(files.flatMap((name) => tooNew(`dist/lib/${name}`, "node18"))).toEqual([]);
    const imports = files.flatMap((name) => [
      ...readFileSync(join(root, "dist/lib", name), "utf8").matchAll(/^import (.*) from "node:zlib";$/gm),
    ]);
    expect(imports.length).toBeGreaterThan(0);
    expect(imports.filter(([, names]) => names?.includes("crc32"))).toEqual([]);
  });
});
