/** The suites of the guide for tests pass in their runners, with the packed package. */
import { readFileSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { linkedProject, type Project, root } from "./installed.js";

const guide = readFileSync(join(root, "docs/guides/testing.md"), "utf8");
const sections = guide.split(/^### /m).slice(1);

let project: Project;
beforeAll(async () => {
  project = await linkedProject();
  await writeFile(join(project.directory, "package.json"), '{ "name": "user", "private": true }');
  await Promise.all(sections.map(writeSection));
});
afterAll(() => project[Symbol.asyncDispose]());

/** Writes the blocks that begin with the name of a file, into a folder that is called as the section. */
async function writeSection(section: string): Promise<void> {
  const folder = join(project.directory, section.split("\n")[0]?.replace(":", "-") ?? "");
  await mkdir(folder);
  for (const [, name = "", text = ""] of section.matchAll(/^```\w+ fragment\n\/\/ (\S+\.\w+)\n(.*?)^```$/gms)) {
    await writeFile(join(folder, name), text);
  }
}

const jest = "node_modules/jest/bin/jest.js";
const inJest = [jest, "--rootDir=jest"];

it.each([
  { runner: "vitest", args: ["node_modules/vitest/vitest.mjs", "run", "--root=vitest"], passed: /Tests +1 passed/ },
  { runner: "node:test", args: ["--test", "node-test/key.test.mjs"], passed: /pass 1\n/ },
  { runner: "jest", args: [...inJest, "key.test.js"], passed: /Tests: +1 passed/ },
  { runner: "ts-jest", args: [jest, "--config=jest/ts-jest.config.cjs", "key.test.ts"], passed: /Tests: +1 passed/ },
  { runner: "@swc/jest", args: [jest, "--config=jest/swc.config.cjs", "key.test.ts"], passed: /Tests: +1 passed/ },
  {
    runner: "jest with ES modules",
    args: ["--experimental-vm-modules", ...inJest, "--transform={}", "key.test.mjs"],
    passed: /Tests: +1 passed/,
  },
])("the suite for $runner passes", async ({ args, passed }) => {
  const none = { VITEST: "", NODE_ENV: "", ETCD_ENDPOINT: "", NO_COLOR: "1" };
  const { stdout, stderr } = await project.command(process.execPath, args, none);
  expect(stdout + stderr).toMatch(passed);
});
