/** Runs the example test suites as a user would, with an in-process server and against an existing etcd. */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { startRealEtcd } from "../support/real-etcd.js";

const root = fileURLToPath(new URL("../..", import.meta.url));

const recipes = {
  vitest: { args: ["node_modules/vitest/vitest.mjs", "run", "--root", "examples/testing/vitest"], passed: /3 passed/ },
  service: { args: ["node_modules/vitest/vitest.mjs", "run", "--root", "examples/service"], passed: /4 passed/ },
  jest: {
    args: [
      "--experimental-vm-modules",
      "node_modules/jest/bin/jest.js",
      "--config=examples/testing/jest/jest.config.js",
    ],
    passed: /2 passed/,
  },
} as const;
const names = ["vitest", "jest", "service"] as const;

/** Resolves with the runner's output, and rejects if a test fails. Does not pass on the outer test runner's variables. */
async function run(name: keyof typeof recipes, endpoint: string): Promise<string> {
  const inherited = Object.entries(process.env).filter(([key]) => !/^(VITEST|NODE_ENV|JEST)/.test(key));
  const env = { ...Object.fromEntries(inherited), ETCD_ENDPOINT: endpoint, NO_COLOR: "1" };
  const options = { cwd: root, env, timeout: 150_000 };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [...recipes[name].args], options);
  return stdout + stderr;
}

describe("the example test suite", () => {
  it.each(names)("for %s passes with an in-process server", async (name) => {
    expect(await run(name, "")).toMatch(recipes[name].passed);
  });

  it.each(names)("for %s passes against an existing etcd", async (name) => {
    const etcd = await startRealEtcd();
    try {
      expect(await run(name, etcd.endpoint)).toMatch(recipes[name].passed);
    } finally {
      await etcd.stop();
    }
  });
});
