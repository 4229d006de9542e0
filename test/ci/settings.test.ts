/** The documented environment variables affect a test run, and the developer's own settings do not. */
import { afterEach, expect, it, vi } from "vitest";
import { isolate } from "../support/runner/isolation.js";

afterEach(() => vi.unstubAllEnvs());

function setOnly(settings: Record<string, string>) {
  for (const name of Object.keys(process.env)) if (name.startsWith("LITECD_")) vi.stubEnv(name, undefined);
  for (const [name, value] of Object.entries(settings)) vi.stubEnv(name, value);
  vi.resetModules();
}

it.each([
  ["LITECD_NIGHTLY", "yes"],
  ["LITECD_TEST_PROXY", "true"],
  ["LITECD_TEST_SEED", "abc"],
  ["LITECD_TEST_COMMIT_SEED", "-1"],
  ["LITECD_TEST_SERVER", "foo"],
  ["LITECD_TEST_PROGRAMS", "/missing"],
  ["LITECD_GOLDEN", "/missing"],
])("rejects %s=%s", async (name, value) => {
  setOnly({ [name]: value });
  await expect(import("../support/settings.js")).rejects.toThrow(`invalid ${name} "${value}"`);
});

it.each([
  [{ LITECD_TEST_COMMIT_SEED: "500" }, [279, 1, 2, 500, 501], [7, 500]],
  [{ LITECD_TEST_COMMIT_SEED: "500", LITECD_TEST_SEED: "40" }, [40, 41, 42, 43, 44], [40, 40]],
])("with %j, chooses the seeds %j", async (settings, expected, ofRuns) => {
  setOnly(settings);
  const { seeds, seedOfRun, repeatCommand } = await import("../support/settings.js");
  expect([seeds(5, [279]), [seedOfRun(0, 7), seedOfRun(1, 7)]]).toEqual([expected, ofRuns]);
  expect(repeatCommand("a.test.ts")).toMatch(/LITECD_TEST_COMMIT_SEED=500 npm run test:all -- a.test.ts$/);
});

const cases = async (seed: string): Promise<number[]> => {
  setOnly({ LITECD_TEST_COMMIT_SEED: seed });
  const { fc } = await import("../support/fast-check.js");
  const seen: number[] = [];
  fc.assert(
    fc.property(fc.noBias(fc.integer()), (n) => void seen.push(n)),
    { numRuns: 4 },
  );
  await fc.assert(
    fc.asyncProperty(fc.noBias(fc.integer()), async (n) => void seen.push(n)),
    { numRuns: 2 },
  );
  return seen;
};

it("runs half of a property's cases with the commit's seed", async () => {
  const [first, second] = [await cases("500"), await cases("501")];
  expect(first.map((n, at) => n === second[at])).toEqual([true, true, false, false, true, false]);
});

it("treats 0 and an empty value as off", async () => {
  setOnly({ LITECD_NIGHTLY: "0", LITECD_TEST_PROXY: "", LITECD_TEST_PROGRAMS: "" });
  const { isNightly, isProxied, programsDirectory } = await import("../support/settings.js");
  expect([isNightly, isProxied, programsDirectory]).toEqual([false, false, undefined]);
});

it.each([
  { settings: {}, servers: ["litecd", "etcd"], path: "none" },
  { settings: { LITECD_TEST_SERVER: "litecd" }, servers: ["litecd"], path: "none" },
  { settings: { LITECD_TEST_SERVER: "etcd" }, servers: ["etcd"], path: undefined },
  { settings: { LITECD_TEST_PROXY: "1" }, servers: ["litecd", "etcd"], path: undefined },
])("runs a quick file against $servers with $settings", async ({ settings, servers, path }) => {
  setOnly(settings);
  const { suites } = await import("../suites.js");
  const running = suites.filter(({ files }) => files.includes("test/conformance/kv/kv-put.test.ts"));
  expect(running.map(({ env }) => env?.["LITECD_TEST_SERVER"])).toEqual(servers);
  expect(running[0]?.env?.["PATH"]).toBe(path);
});

it("hides the developer's etcd variables, HTTP proxy and contexts from tests, but passes the proxy to npm", () => {
  const mine = { ETCDCTL_ENDPOINTS: "prod:2379", ETCD_NAME: "mine", LITECTL_CONTEXT: "prod", XDG_CONFIG_HOME: "/mine" };
  const env = { ...mine, HTTP_PROXY: "http://proxy", grpc_proxy: "http://proxy", LITECD_TEST_SEED: "7" };
  isolate(env, "/empty");
  expect(env).toEqual({
    LITECD_TEST_SEED: "7",
    XDG_CONFIG_HOME: "/empty",
    XDG_STATE_HOME: "/empty",
    npm_config_https_proxy: "http://proxy",
  });
  expect(process.env["XDG_CONFIG_HOME"]).toContain("litecd-user-");
});
