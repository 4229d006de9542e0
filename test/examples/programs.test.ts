/** Checks that each example behaves as its header comment describes. */

import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { EtcdClient } from "../../src/client/index.js";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";
import { freePort } from "../support/free-ports.js";
import { Program } from "./program.js";

let server: TestServer;
let client: EtcdClient;
let programs: Program[];

beforeEach(async () => {
  server = await startTestServer();
  client = server.client();
  programs = [];
});
afterEach(async () => {
  await Promise.all(programs.map((program) => program.kill()));
  await server.close();
});

function start(name: string, ...args: string[]): Program {
  const program = new Program(name, args, [server.endpoint]);
  programs.push(program);
  return program;
}

/** Runs a command to completion. */
async function run(name: string, ...args: string[]): Promise<{ readonly status: unknown; readonly output: string }> {
  const program = start(name, ...args);
  return { status: await program.ended(), output: program.lines.join("\n") };
}

async function portOf(program: Program): Promise<string> {
  return (await program.logs(/^listening on \d+/)).replace("listening on ", "");
}

describe("the service registry", () => {
  it("removes unhealthy and crashed services, and adds recovered ones again", async () => {
    const [first, second] = [
      start("service-registry", "serve", "shop", "1.4.0"),
      start("service-registry", "serve", "shop", "1.5.0"),
    ];
    await Promise.all([first, second].map((one) => one.logs(/^healthy: registered/)));
    const [address = ""] = /http\S+/.exec(await first.logs(/^serving at/)) ?? [];
    const watcher = start("service-registry", "watch");
    await Promise.all([watcher.logs(/^\+ shop 1\.4\.0 at/), watcher.logs(/^\+ shop 1\.5\.0 at/)]);

    await fetch(`${address}/unhealthy`, { method: "POST" });
    await watcher.logs(/^- shop 1\.4\.0 at/);
    const before = watcher.lines.length;
    await fetch(`${address}/healthy`, { method: "POST" });
    await watcher.logs(/^\+ shop 1\.4\.0 at/, before);

    await second.kill();
    await watcher.logs(/^- shop 1\.5\.0 at/);
    expect(await first.stop()).toBe(0);
    await watcher.logs(/^- shop 1\.4\.0 at/, before);
    expect(await watcher.stop()).toBe(0);
  });

  it("balances calls across instances, and lists one service or all", async () => {
    const servers = [start("service-registry", "serve", "shop"), start("service-registry", "serve", "shop")];
    await Promise.all(
      [start("service-registry", "serve", "bank"), ...servers].map((one) => one.logs(/^healthy: registered/)),
    );
    const caller = start("service-registry", "call", "shop");
    const greetings = (): Set<string> => new Set(caller.lines.filter((line) => line.startsWith("hello from shop")));
    await expect.poll(() => greetings().size).toBe(2);

    const [shops, all] = await Promise.all([run("service-registry", "list", "shop"), run("service-registry", "list")]);
    expect(shops.output.replaceAll(/ at .*/g, "")).toBe("shop 1.0.0\nshop 1.0.0");
    expect(all.output.replaceAll(/ .*/g, "")).toBe("bank\nshop\nshop");
    expect(await Promise.all(servers.map((one) => one.stop()))).toEqual([0, 0]);
    await caller.logs(/^no shop instance is registered/, caller.lines.length);
    expect(await caller.stop()).toBe(0);
  });
});

describe("the mail service", () => {
  it("accepts, limits and refuses mails over HTTP, and exits on SIGTERM", async () => {
    await server.apply("examples/service/config.yaml", { prefix: "mail/config/" });
    const program = start("service/main", String(await freePort()));
    const url = `http://127.0.0.1:${await portOf(program)}/bob`;
    const statuses = [];
    for (const to of ["ada@example.com", "no address", "eve@example.com", "ada@example.com", "ada@example.com"])
      statuses.push((await fetch(url, { method: "POST", body: JSON.stringify({ to, text: "hello" }) })).status);
    expect(statuses).toEqual([202, 400, 202, 202, 429]);
    await expect.poll(() => client.count({ prefix: "mail/sent/" }), { timeout: 10_000 }).toBe(3);
    expect(await program.stop()).toBe(0);
    expect(await client.count({ prefix: "mail/instances/" })).toBe(0);
  });
});

const configure = (...args: string[]) => run("config-service", ...args);

describe("the configuration service", () => {
  it("reloads valid changes, and rejects invalid values from any client", async () => {
    const program = start("config-service", "run");
    await program.logs(/^active: {"logLevel":"info","requestsMax":100}/);
    expect(await configure("set", "requestsMax", "50")).toMatchObject({ status: 0 });
    await program.logs(/^active: {"logLevel":"info","requestsMax":50}/);

    const { modRevision } = (await client.get("config/server")) ?? {};
    const rejected = await configure("set", "requestsMax", "many");
    expect(rejected).toEqual({ status: 1, output: 'TypeError: requestsMax must be a positive integer, not "many"' });
    expect((await client.get("config/server"))?.modRevision).toBe(modRevision);

    await client.put("config/server", '{"logLevel":"loud","requestsMax":50}');
    await program.logs(/^rejected: .*logLevel must be one of .*still active: {"logLevel":"info","requestsMax":50}/);
    expect(await program.stop()).toBe(0);
  });

  it("lists the history and rolls back to an earlier revision", async () => {
    await configure("set", "requestsMax", "50");
    await configure("set", "logLevel", "debug");
    await client.put("config/server", "garbage");
    const { output } = await configure("history");
    expect(output.split("\n")).toEqual([
      'revision 2: {"logLevel":"info","requestsMax":50}',
      'revision 3: {"logLevel":"debug","requestsMax":50}',
      expect.stringMatching(/^revision 4: invalid configuration: .*not valid JSON/),
    ]);
    expect(await configure("rollback", "3")).toEqual({
      status: 0,
      output: 'revision 5: {"logLevel":"debug","requestsMax":50}',
    });
    expect((await client.get("config/server"))?.value).toBe('{"logLevel":"debug","requestsMax":50}');
    expect(await configure("rollback", "4")).toMatchObject({
      status: 1,
      output: expect.stringContaining("failed to decode the value"),
    });
    expect(await configure("rollback", "1")).toMatchObject({
      status: 1,
      output: expect.stringContaining("no configuration existed"),
    });
  });
});

describe("the configuration history", () => {
  it("starts at the compaction revision and ends at the current revision", async () => {
    for (const limit of ["10", "20", "30"]) await configure("set", "requestsMax", limit);
    await client.compact(3n);
    const { output } = await configure("history");
    expect(output.split("\n")).toEqual([
      "earlier history was compacted",
      'revision 3: {"logLevel":"info","requestsMax":20}',
      'revision 4: {"logLevel":"info","requestsMax":30}',
    ]);
  });
});

describe("the feature flags", () => {
  it("apply to the configured percentage of users, and keep their values during an outage", async () => {
    const port = await portOf(start("feature-flags"));
    const count = async (): Promise<number> => {
      const bodies = Array.from({ length: 40 }, async (_, user) => {
        return (await fetch(`http://127.0.0.1:${port}/?flag=dark-mode&user=${user}`)).text();
      });
      return (await Promise.all(bodies)).filter((body) => body === "on\n").length;
    };
    expect(await count()).toBe(0);
    await client.put("flags/dark-mode", '{"percent":100}');
    await expect.poll(count).toBe(40);
    await client.put("flags/dark-mode", '{"percent":50}');
    await expect.poll(count).toBeLessThan(40);
    const half = await count();
    expect(half).toBeGreaterThan(5);
    const { header } = await client.put("flags/dark-mode", "{not json");
    const cachedRevision = async () => (await fetch(`http://127.0.0.1:${port}/`)).headers.get("x-flags-revision");
    await expect.poll(cachedRevision).toBe(String(header.revision));
    expect(await count()).toBe(half);
    await server.members[0]?.stop();
    expect(await count()).toBe(half);
    expect(await programs[0]?.stop()).toBe(0);
  });
});
