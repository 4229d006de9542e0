/** The console's host with authentication enabled, while the cluster loses and regains its quorum. */

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, vi } from "vitest";
import type { ConnectedCluster } from "../../src/admin/connected-cluster.js";
import { createClient } from "../../src/client/index.js";
import { Quorum } from "../../src/console/host/quorum-fallback.js";
import { isOutage } from "../../src/console/host/request-context.js";
import { keepTokenAlive } from "../../src/console/host/token-refresh.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { freePort } from "../support/free-ports.js";
import { type Program, residentLitecd } from "../support/member.js";
import { type RunningConsole, startConsole } from "./console.js";
import { servers } from "./fixture.js";

const eventually = { timeout: 30_000 };
const latestNews = { below: "" };

/** Starts two members, so that stopping one loses the quorum. The user ada can access the keys under app/. app/leased has a lease. */
async function clusterWithUser(program: Program, flags: readonly string[] = []): Promise<Cluster> {
  const cluster = await Cluster.start({ program, size: 2, flags: [...quickTicks, "--bcrypt-cost=4", ...flags] });
  await using client = createClient({ endpoints: [...cluster.endpoints] });
  await client.put("app/host", "pg-7");
  await client.put("app/leased", "beat", { ttl: 600 });
  await client.put("secret", "pg-8");
  const { users, roles } = client.auth;
  await roles.add("app");
  await roles.grant("app", [{ kind: "readwrite", range: { prefix: "app/" } }]);
  for (const name of ["root", "ada"]) await users.add(name, { password: "secret" });
  await users.grant("root", "root");
  await users.grant("ada", "app");
  await client.auth.enable();
  return cluster;
}

function consoleAsAda(cluster: Cluster): Promise<RunningConsole> {
  // The timeout also bounds the console's start, which connects, reads the roles and may have to renew a short-lived token.
  return startConsole(cluster.endpoints.join(","), ["--write", "--user=ada:secret", "--command-timeout=8s"]);
}

/** Returns the response body. For an error, `isRetried` is whether the page would retry the request automatically. */
async function callApi({ origin, secret }: RunningConsole, route: string, payload: object): Promise<object> {
  const headers = { "x-litectl-secret": secret };
  const response = await fetch(`${origin}/${route}`, { method: "POST", headers, body: JSON.stringify(payload) });
  const body = (await response.json()) as object;
  return response.ok ? body : { ...body, isRetried: response.headers.has("retry-after") };
}

describe.concurrent("without a quorum", () => {
  it.for(servers)(
    "$name serves the user's keys as stale, and as current once the quorum is back",
    async (program, test) => {
      await using cluster = await clusterWithUser(program);
      await using running = await consoleAsAda(cluster);
      const stale = (route: string, payload: object, expected: object): Promise<void> =>
        test.expect
          .poll(() => callApi(running, route, payload), eventually)
          .toMatchObject({ ...expected, isStale: true });
      const host = (): Promise<object> => callApi(running, "key", { key: "app/host" });
      await test.expect.poll(host, eventually).toMatchObject({ kv: { value: { raw: "pg-7" } }, canWrite: true });

      await cluster.member(2).stop();
      await Promise.all([
        stale("key", { key: "app/host" }, { kv: { value: { raw: "pg-7" } } }),
        stale("key", { key: "app/leased" }, { kv: { value: { raw: "beat" }, lease: { id: expect.any(String) } } }),
        stale("level", { prefix: "" }, { branches: [{ name: "app/", keys: 2 }] }),
        stale("sizes", { prefix: "" }, { parts: [{ name: "app/" }] }),
        stale("previews", { keys: ["app/host"] }, { previews: [{ value: "pg-7" }] }),
        stale("find", { words: ["pg"], among: "values" }, { found: [{ key: "app/host" }] }),
        stale("search", { text: "*host" }, { found: [{ key: "app/host" }] }),
        stale("download", { key: "app/host" }, { path: expect.any(String) }),
        test.expect
          .poll(() => callApi(running, "history", { key: "app/host" }), eventually)
          .toEqual({ error: "this data is unavailable until the cluster has a quorum again", isRetried: true }),
      ]);
      await test.expect
        .poll(() => callApi(running, "key", { key: "secret" }), eventually)
        .toEqual({ error: "etcdserver: permission denied", isRetried: false });
      test.expect(await callApi(running, "news", latestNews)).toMatchObject({ hasQuorum: false });
      await test.expect
        .poll(() => callApi(running, "cluster", { since: 0 }), eventually)
        .toMatchObject({
          members: cluster.members.map(({ endpoint, peerUrl }) => ({
            clientUrls: [`http://${endpoint}`],
            peerUrls: [peerUrl],
          })),
        });

      await cluster.member(2).start();
      await test.expect.poll(() => callApi(running, "news", latestNews), eventually).toMatchObject({ hasQuorum: true });
      await test.expect.poll(async () => Object.keys(await host()), eventually).toEqual(["kv", "revision", "canWrite"]);
    },
  );

  it("reports that an expired token cannot be renewed, and logs in once the quorum is back", async (test) => {
    const folder = await mkdtemp(join(tmpdir(), "litecd-jwt-"));
    test.onTestFinished(() => rm(folder, { recursive: true }));
    await writeFile(join(folder, "key"), "k".repeat(32));
    const jwt = `--auth-token=jwt,priv-key=${join(folder, "key")},sign-method=HS256,ttl=3s`;
    await using cluster = await clusterWithUser(residentLitecd, [jwt]);
    await using running = await consoleAsAda(cluster);
    const host = (): Promise<object> => callApi(running, "key", { key: "app/host" });

    await cluster.member(2).stop();
    await test.expect
      .poll(() => callApi(running, "news", latestNews), eventually)
      .toMatchObject({
        health: {
          troubles: [{ what: expect.stringMatching(/^No quorum: /), remedy: expect.stringContaining("login") }],
        },
      });

    await cluster.member(2).start();
    await test.expect.poll(host, eventually).toMatchObject({ kv: { value: { raw: "pg-7" } } });
  });
});

it.each([
  ["uses its token at every endpoint once a minute", "ada", ["m1", "m2", "m1", "m2"]],
  ["sends nothing without a login", "", []],
])("an idle console %s", (_, user, expected) => {
  const reads: string[] = [];
  const range = async (request: { serializable: boolean }, { endpoint }: { endpoint: string }): Promise<void> => {
    if (request.serializable) reads.push(endpoint);
  };
  const cluster = {
    user,
    endpoints: ["m1", "m2"],
    client: { raw: { kv: { range } } },
    deadline: () => ({ timeoutMs: 1_000 }),
    at: (endpoint: string) => ({ endpoint }),
  };
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  try {
    const refresh = keepTokenAlive({ cluster: cluster as unknown as ConnectedCluster });
    vi.advanceTimersByTime(120_000);
    refresh[Symbol.dispose]();
    vi.advanceTimersByTime(120_000);
  } finally {
    vi.useRealTimers();
  }
  expect(reads).toEqual(expected);
});

it("immediately fails a read that needs a quorum while the quorum is known to be lost", async () => {
  const endpoints = [`127.0.0.1:${await freePort()}`];
  await using client = createClient({ endpoints });
  const cluster = {
    client,
    endpoints,
    deadline: () => ({ timeoutMs: 50 }),
    at: () => ({}),
    web: (url: string) => ({ url }),
  };
  const quorum = new Quorum({ cluster: cluster as never }, () => []);
  await quorum.probe();
  const read = vi.fn<() => Promise<object>>();
  const error = await quorum.readOrExplain({ options: {} } as never, read).catch((reason: unknown) => reason);
  expect(String(error)).toContain("until the cluster has a quorum again");
  expect([isOutage(error), read.mock.calls]).toEqual([true, []]);
  await quorum.probe();
});
