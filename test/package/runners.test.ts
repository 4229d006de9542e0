/** The packed package in each test runner: the suites of the testing guide pass, and the test server works under fake timers. */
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

/** Writes each code block that starts with a file name into a folder named after the section. */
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

/** Exercises the server's event loop, a client reconnect and a deadline, and then uses the same server with real timers. */
const scenario = (fake: string, restore: string): string => `
  const server = await startTestServer({ faults: true, tls: true });
  try {
    ${fake};
    const client = server.client();
    await client.put("a", "1", { ttl: 60 });
    server.fault.cut();
    await client.get("a");
    server.fault.blackHole();
    assert.equal(await client.get("a", { timeoutMs: 50 }).catch((error) => error.code), "TimedOut");
    await server.reset();
    ${restore};
    await server.client().put("b", "1");
  } finally {
    await server.close();
  }`;

const withFakeTimers = [
  {
    runner: "vitest",
    file: "vitest.test.mjs",
    args: ["node_modules/vitest/vitest.mjs", "run"],
    passed: /Tests +1 passed/,
    code: `import assert from "node:assert"; import { it, vi } from "vitest"; import { startTestServer } from "litecd/testing";
      it("works", async () => { vi.useFakeTimers({ now: 0 }); ${scenario("", "vi.useRealTimers()")} }, 30_000);`,
  },
  {
    runner: "node:test",
    file: "node.test.mjs",
    args: ["--test"],
    passed: /pass 1\n/,
    code: `import assert from "node:assert"; import { it, mock } from "node:test"; import { startTestServer } from "litecd/testing";
      it("works", { timeout: 30_000 }, async () => { ${scenario("mock.timers.enable()", "mock.timers.reset()")} });`,
  },
  {
    runner: "jest, enabled before litecd is loaded",
    file: "jest.test.js",
    args: [jest],
    passed: /Tests: +1 passed/,
    code: `jest.useFakeTimers(); const assert = require("node:assert"); const { startTestServer } = require("litecd/testing");
      it("works", async () => { ${scenario("", "jest.useRealTimers()")} }, 30_000);`,
  },
];

it.each(withFakeTimers)(
  "the test server works under the fake timers of $runner",
  async ({ file, args, passed, code }) => {
    await writeFile(join(project.directory, file), code);
    const env = { VITEST: "", NODE_ENV: "", NO_COLOR: "1" };
    const { stdout, stderr } = await project.command(process.execPath, [...args, file], env);
    expect(stdout + stderr).toMatch(passed);
  },
);

it("the library recognizes Node's errors in Jest, where they are no instances of Error, and can sign JWTs", async () => {
  const code = `
    const { generateKeyPairSync } = require("node:crypto");
    const { writeFileSync } = require("node:fs");
    const { startTestServer } = require("litecd/testing");
    it("works", async () => {
      const authToken = { kind: "jwt", method: "ES256", ttlMs: 60_000, privateKeyFile: "private.pem" };
      const start = () => startTestServer({ auth: true, config: { authToken } });
      await expect(start()).rejects.toThrow(/^(?!.*Error: ).*no such file or directory/);
      const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
      writeFileSync("private.pem", privateKey.export({ type: "pkcs8", format: "pem" }));
      const server = await start();
      await server.client().put("key", "value").finally(() => server.close());
    }, 60_000);`;
  await writeFile(join(project.directory, "realm.test.js"), code);
  const { stderr } = await project.command(process.execPath, [jest, "realm.test.js"], { NODE_ENV: "", NO_COLOR: "1" });
  expect(stderr).toMatch(/Tests: +1 passed/);
});
