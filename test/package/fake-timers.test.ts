/** The packed test server and its clients keep working under each test runner's fake timers. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { linkedProject, type Project } from "./installed.js";

/** Needs the server's event loop, the client's reconnect and a deadline; then the same server with real timers again. */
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

const runners = [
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
    args: ["node_modules/jest/bin/jest.js"],
    passed: /Tests: +1 passed/,
    code: `jest.useFakeTimers(); const assert = require("node:assert"); const { startTestServer } = require("litecd/testing");
      it("works", async () => { ${scenario("", "jest.useRealTimers()")} }, 30_000);`,
  },
];

let project: Project;
beforeAll(async () => {
  project = await linkedProject();
  await writeFile(join(project.directory, "package.json"), '{ "name": "user", "private": true }');
});
afterAll(() => project[Symbol.asyncDispose]());

it.each(runners)("the test server works under the fake timers of $runner", async ({ file, args, passed, code }) => {
  await writeFile(join(project.directory, file), code);
  const env = { VITEST: "", NODE_ENV: "", NO_COLOR: "1" };
  const { stdout, stderr } = await project.command(process.execPath, [...args, file], env);
  expect(stdout + stderr).toMatch(passed);
});
