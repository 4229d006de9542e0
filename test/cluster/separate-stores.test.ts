/** The SDK, the CLI and doctor must detect endpoints that are separate stores with the same cluster ID, without false positives. */
import { execFile } from "node:child_process";
import { cp, mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, expect, it, onTestFinished, vi } from "vitest";
import { createClient } from "../../src/client/index.js";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { litectl, type Member } from "../support/member.js";
import { ProxyProcess } from "../support/proxy-process.js";

const refused = { code: "WrongCluster", outcome: "not-applied", message: expect.stringContaining("separate stores") };
const failure = { failed: true, output: expect.stringContaining("separate stores") };
const asPackaged = ["--initial-advertise-peer-urls=http://localhost:2380", "--name=default"];

function run(endpoints: readonly string[], ...args: readonly string[]): Promise<{ failed: boolean; output: string }> {
  return new Promise((resolve) => {
    execFile(litectl.command, [...litectl.args, `--endpoints=${endpoints.join()}`, ...args], (error, stdout, stderr) =>
      resolve({ failed: error !== null, output: stdout + stderr }),
    );
  });
}

const alias = ({ endpoint }: Member): string => `http://${endpoint}`;

onClusterTargets("Separate stores", ({ program, flags }) => {
  let cluster: Cluster;
  afterEach(() => cluster.dispose());

  async function startAlone(extra: readonly string[] = []): Promise<void> {
    cluster = await Cluster.create({ program, size: 2, flags: [...flags, ...quickTicks] });
    const alone = [...asPackaged, "--initial-cluster=default=http://localhost:2380", ...extra];
    await Promise.all(cluster.members.map((member) => member.start(alone)));
  }

  it("are refused by the SDK and the CLI and reported by doctor, until the endpoints are corrected", async () => {
    await startAlone();
    const { endpoints } = cluster;
    await using client = createClient({ endpoints });
    await expect(client.put("key", "value")).rejects.toMatchObject(refused);
    await expect(client.get("key")).rejects.toMatchObject(refused);
    for (const args of [["get", "key"], ["put", "key", "value"], ["doctor"]]) {
      expect(await run(endpoints, ...args)).toEqual({
        failed: true,
        output: expect.stringContaining("separate stores"),
      });
    }
    expect((await run(endpoints, "endpoint", "status")).failed).toBe(false);
    client.setEndpoints(endpoints.slice(1));
    await client.put("key", "value");
  });

  it("are not mixed up if one advertises the address of the other, as behind a tunnel", async () => {
    cluster = await Cluster.create({ program, size: 2, flags: [...flags, ...quickTicks] });
    const [wanted, other] = [cluster.member(1), cluster.member(2)];
    const alone = [
      ...asPackaged,
      "--initial-cluster=default=http://localhost:2380",
      `--advertise-client-urls=${alias(other)}`,
    ];
    await Promise.all([wanted.start(alone), other.start(alone)]);
    for (const [name, { endpoint }] of Object.entries({ wanted, other })) await run([endpoint], "put", "name", name);
    const at = (...args: string[]) => run([wanted.endpoint], ...args);
    await using client = createClient({ endpoints: wanted.endpoint });
    await expect(client.sync()).rejects.toThrow("another store with the same IDs");
    expect(await client.get("name")).toMatchObject({ value: "wanted" });
    expect(await at("get", "name", "--member=default")).toEqual({ failed: false, output: "name\nwanted\n" });
    const named = expect.stringContaining("another store with the same IDs");
    expect(await at("defrag", "--cluster")).toEqual({ failed: true, output: named });
    expect((await at("doctor")).output).toEqual(named);
    // The other store is silent for the first check, and responds in time for the command's own call.
    await using slow = await startTcpProxy(alias(other));
    await wanted.stop();
    await wanted.start([...alone.slice(0, -1), `--advertise-client-urls=${slow.endpoint}`]);
    for (const command of [["defrag"], ["endpoint", "hashkv"]]) {
      slow.flow({ replies: "hold" });
      const result = at(...command, "--cluster", "--command-timeout=2s");
      await expect.poll(() => slow.connectionCount).toBeGreaterThan(0);
      await sleep(2500);
      slow.flow({ replies: "pass" });
      expect(await result).toMatchObject({ failed: true });
      await expect.poll(() => slow.connectionCount).toBe(0);
    }
    await using proxy = await ProxyProcess.start("grpc-proxy", [
      `--endpoints=${wanted.endpoint}`,
      "--endpoints-auto-sync-interval=1ms",
    ]);
    await expect.poll(() => proxy.log).toEqual(named);
  });

  it("are not mixed up behind a tunnel on an advertised port, also without a quorum", async () => {
    cluster = await Cluster.create({ program, size: 2, flags: [...flags, ...quickTicks] });
    const twin = await Cluster.create({ program, size: 1, flags: [...flags, ...quickTicks] });
    onTestFinished(() => twin.dispose());
    const [wanted, lost, other] = [cluster.member(1), cluster.member(2), twin.member(1)];
    await using advertised = await startTcpProxy(alias(lost));
    const second = [`--advertise-client-urls=${advertised.endpoint}`];
    await Promise.all([wanted.start(), lost.start(second)]);
    await lost.stop();
    // The twin has the IDs of the lost member, and a quorum of its own.
    await cp(join(lost.directory, "data"), join(other.directory, "data"), { recursive: true });
    await other.start(["--name=m2", "--force-new-cluster", ...second]);
    advertised.forwardTo(alias(other));
    const put = await run([wanted.endpoint], "put", "name", "wrong", "--member=m2", "--command-timeout=1s");
    expect(put).toEqual({ failed: true, output: expect.stringContaining("pass the member's own address") });
    expect(await run([other.endpoint], "get", "name")).toEqual({ failed: false, output: "" });
    await using tunnel = await startTcpProxy(alias(wanted));
    expect((await run([tunnel.endpoint], "doctor", "--command-timeout=1s")).output).toContain("nothing confirms");
  });

  it("differ from members of one store for a user who may not call Status", async () => {
    cluster = await Cluster.start({ program, size: 2, flags: [...flags, ...quickTicks, "--bcrypt-cost=4"] });
    await using admin = createClient({ endpoints: cluster.member(1).endpoint });
    for (const name of ["root", "app"]) await admin.raw.auth.userAdd({ name, password: "pw" });
    await admin.raw.auth.userGrantRole({ user: "root", role: "root" });
    await admin.raw.auth.authEnable({});
    await using client = createClient({
      endpoints: cluster.member(1).endpoint,
      auth: { username: "app", password: "pw" },
    });
    await client.sync();
    expect(client.endpoints.toSorted()).toEqual(cluster.members.map(alias).toSorted());
  });

  it("differ from members of one store behind a tunnel, also under an alarm", async () => {
    cluster = await Cluster.start({ program, size: 2, flags: [...flags, ...quickTicks] });
    await using tunnel = await startTcpProxy(alias(cluster.member(1)));
    await using client = createClient({ endpoints: tunnel.endpoint });
    await client.raw.maintenance.alarm({ action: 1, memberID: 7n, alarm: 1 });
    await client.sync();
    expect(client.endpoints.toSorted()).toEqual(cluster.members.map(alias).toSorted());
    const status = await run([tunnel.endpoint], "endpoint", "status", "--member=m2");
    expect(status).toEqual({ failed: false, output: expect.stringContaining(cluster.member(2).endpoint) });
  });

  it("are reported by a gRPC proxy", async () => {
    await startAlone();
    await using proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${cluster.endpoints.join()}`]);
    await expect.poll(() => proxy.log).toMatch(/"level":"error".*separate stores/);
  });

  it("that are identical at first are refused before a read misses a write", async () => {
    await startAlone(["--advertise-client-urls=http://localhost:2379"]);
    await using client = createClient({ endpoints: cluster.endpoints });
    const writeAndRead = async (): Promise<void> => {
      await client.put("key", "value");
      for (let read = 0; read < 4; read++) expect(await client.get("key")).toBeDefined();
    };
    await expect(writeAndRead()).rejects.toMatchObject(refused);
    await cluster.member(2).stop();
    await vi.waitFor(() => client.get("key"), { timeout: 10_000 });
  });

  it("fail endpoint health and the snapshot agent, even while they are identical", async () => {
    await startAlone(["--advertise-client-urls=http://localhost:2379"]);
    const directory = await mkdtemp(join(tmpdir(), "litecd-backups-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    const health = await run(cluster.endpoints, "endpoint", "health");
    expect(health).toEqual(failure);
    expect(health.output.match(/is healthy/g)).toHaveLength(2);
    expect(await run(cluster.endpoints, "snapshot", "agent", "--once", directory)).toEqual(failure);
    expect(await readdir(directory)).toEqual([]);
    const one = cluster.member(1);
    expect((await run([one.endpoint, alias(one)], "endpoint", "health")).failed).toBe(false);
  });

  it("are not reported by endpoint health if their cluster ids differ", async () => {
    cluster = await Cluster.create({ program, size: 2, flags: [...flags, ...quickTicks] });
    const alone = [...asPackaged, "--initial-cluster=default=http://localhost:2380"];
    await Promise.all(cluster.members.map((member, at) => member.start([...alone, `--initial-cluster-token=${at}`])));
    expect((await run(cluster.endpoints, "endpoint", "health")).failed).toBe(false);
  });

  it("with authentication are compared by logging in at each", async () => {
    await startAlone(["--advertise-client-urls=http://localhost:2379", "--bcrypt-cost=4"]);
    const { endpoints } = cluster;
    for (const endpoint of endpoints) {
      await using client = createClient({ endpoints: [endpoint] });
      await client.put("key", endpoint);
      await client.raw.auth.userAdd({ name: "root", password: "pw" });
      await client.raw.auth.userGrantRole({ user: "root", role: "root" });
      await client.raw.auth.authEnable({});
    }
    for (const args of [
      ["get", "key"],
      ["put", "key", "value"],
      ["endpoint", "health"],
    ]) {
      expect(await run(endpoints, "--user=root:pw", ...args), args.join(" ")).toEqual(failure);
    }
    const { output } = await run(endpoints, "--user=root:pw", "doctor");
    expect(output).toMatch(/^critical separate-stores/);
    expect(output).not.toContain("invalid auth token");
    await using client = createClient({ endpoints, auth: { username: "root", password: "pw" } });
    await expect(client.put("key", "value")).rejects.toMatchObject(refused);
    const one = cluster.member(1);
    expect((await run([one.endpoint, alias(one)], "--user=root:pw", "put", "key", "value")).failed).toBe(false);
  });

  it("are refused after two members were each started with --force-new-cluster", async () => {
    cluster = await Cluster.start({ program, size: 2, flags: [...flags, ...quickTicks] });
    await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
    // Use different peer ports, so that the members cannot reach each other.
    const apart = ["--force-new-cluster", "--listen-peer-urls=http://127.0.0.1:0"];
    await Promise.all(cluster.members.map((member) => member.start(apart)));
    await using client = createClient({ endpoints: cluster.endpoints });
    await expect(client.put("key", "value")).rejects.toMatchObject(refused);
  });

  it("are not reported for members with two addresses each, under load and through restarts", async () => {
    cluster = await Cluster.start({ program, size: 3, flags: [...flags, ...quickTicks] });
    const endpoints = [...cluster.endpoints, ...cluster.members.map(alias)];
    const warnings: string[] = [];
    const stop = new AbortController();
    const load = (async () => {
      while (!stop.signal.aborted) {
        await using client = createClient({
          endpoints,
          timeoutMs: 1000,
          log: ({ message }) => void warnings.push(message),
        });
        await Promise.allSettled([client.put("key", "value"), client.get("key")]);
      }
    })();
    try {
      expect((await run(endpoints, "doctor")).output).not.toContain("separate stores");
      for (const member of cluster.members) {
        await member.stop();
        await member.start();
      }
    } finally {
      stop.abort();
      await load;
    }
    expect(warnings.filter((message) => message.includes("separate stores"))).toEqual([]);
    expect((await run(endpoints, "get", "key")).output).toContain("value");
  });
});
