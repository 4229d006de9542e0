/** Runs and type-checks every sample program in the README and the docs. Each program gets its own server. */
import { execFile } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { transform } from "esbuild";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { startTestServer } from "../../src/server/testing/index.js";
import { root, writtenPages } from "./pages.js";
import { readSamples, type Sample } from "./samples.js";

/** Inside the package, so that `import "litecd"` resolves to the local build. */
const directory = join(root, "dist/samples");

const files = ["README.md", ...writtenPages];

beforeAll(() => {
  mkdirSync(directory, { recursive: true });
});
afterAll(() => {
  rmSync(directory, { recursive: true, force: true });
});

/** `litecd` has all exports of `litecd-client`. test/package/client-package.test.ts runs such programs with the real package. */
function onLocalBuild(code: string): string {
  return code.replaceAll('from "litecd-client', 'from "litecd');
}

/** Runs a program against a new server, and resolves with its stdout. */
async function run({ name, language, code }: Sample): Promise<string> {
  await using server = await startTestServer();
  const source = onLocalBuild(code).replaceAll("127.0.0.1:2379", server.endpoint);
  const options = { loader: "ts", target: "node20", format: "esm", supported: { "top-level-await": true } } as const;
  const program = join(directory, `${name.replaceAll(/[^\w]/g, "-")}.mjs`);
  writeFileSync(program, language === "js" ? source : (await transform(source, options)).code);
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [program], {
    cwd: directory,
    timeout: 20_000,
  });
  expect(stderr).toBe("");
  return stdout;
}

const filesWithPrograms = files.filter((file) => readSamples(root, file).length > 0);

describe.each(filesWithPrograms)("%s", (file) => {
  const samples = readSamples(root, file);
  it.concurrent.each(samples)("$name", async (sample) => {
    const printed = await run(sample);
    if (sample.prints !== undefined) expect(printed).toBe(sample.prints);
  });
});

/** Type-checks the programs as TypeScript, and resolves with the compiler's output. */
async function compile(samples: readonly Sample[]): Promise<string> {
  const programs = samples.map(({ name, code }) => {
    const program = join(directory, `${name.replaceAll(/[^\w]/g, "-")}.mts`);
    writeFileSync(program, onLocalBuild(code));
    return program;
  });
  const options = [
    "--ignoreConfig",
    "--noEmit",
    "--strict",
    "--module",
    "nodenext",
    "--target",
    "es2023",
    "--types",
    "node",
  ];
  const compiled = promisify(execFile)(join(root, "node_modules/.bin/tsc"), [...options, ...programs], { cwd: root });
  return compiled.then(
    ({ stdout }) => stdout,
    ({ stdout }: { readonly stdout: string }) => stdout,
  );
}

it("every program type-checks as strict TypeScript", async () => {
  const samples = files.flatMap((file) => readSamples(root, file));
  expect(samples.length).toBeGreaterThan(10);
  expect(await compile(samples)).toBe("");
});

it("every program in the docs is JavaScript for Node 20, except the `await using` example", () => {
  const guideSamples = files.filter((file) => file !== "README.md").flatMap((file) => readSamples(root, file));
  expect(guideSamples.filter(({ language }) => language !== "js")).toMatchObject([
    { code: expect.stringContaining("await using") },
  ]);
});
