/** Calls through the gRPC proxy: caching, coalescing, namespaces, isolation between users, and the proxy's own endpoints. */
import { hostname } from "node:os";
import { afterAll, beforeAll, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { litectl } from "../cli/captured.js";
import { type CallExtras, rawClient } from "../support/clients/raw-client.js";
import { Cluster, quickTicks } from "../support/cluster.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { etcdIn } from "../support/member.js";
import { ProxyProcess } from "../support/proxy-process.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { bytes, create, type ProxyFixture, startProxyFixture, text, watching } from "./fixture.js";

const hits = "etcd_grpc_proxy_cache_hits_total";

onClusterTargets("calls through the proxy", (target) => {
  let fixture: ProxyFixture;
  beforeAll(async () => {
    fixture = await startProxyFixture(target);
  });
  afterAll(() => fixture[Symbol.asyncDispose]());

  const read = async (key: string, serializable = true, extras: CallExtras = {}): Promise<string> =>
    text((await fixture.client.range({ key: bytes(key), serializable }, extras)).kvs[0]?.value);
  /** Reads until the response is cached. */
  const warm = async (key: string, extras: CallExtras = {}): Promise<void> => {
    const before = await fixture.proxyMetric(hits);
    await expect.poll(() => read(key, true, extras).then(() => fixture.proxyMetric(hits))).toBeGreaterThan(before);
  };
  const proxyWith = (...flags: string[]): Promise<ProxyProcess> =>
    ProxyProcess.start("grpc-proxy", [`--endpoints=${fixture.member.endpoint}`, ...flags]);

  it("are served from the cache if serializable, and never if linearizable", async () => {
    await fixture.put("kept", "1");
    await warm("kept");
    fixture.link.flow({ replies: "hold" });
    await fixture.put("kept", "2");
    const linearizable = read("kept", false);
    expect(await read("kept")).toBe("1");
    fixture.link.flow({ replies: "pass" });
    expect(await linearizable).toBe("2");
  });

  it("are refused if they belong to the Trust service", async () => {
    await using proxy = await proxyWith();
    await using client = createClient({ endpoints: [proxy.endpoint] });
    await expect(client.raw.trust?.tokenCreate({})).rejects.toThrow(/the gRPC proxy does not forward/);
    await expect(client.raw.trust?.trustStatus({})).rejects.toThrow(/connect to a member directly/);
  });

  it("get a fresh response as soon as a watch event invalidates the cache, before the TTL expires", async () => {
    await fixture.put("told", "1");
    await warm("told");
    const stream = fixture.client.watch();
    await create(stream, "told/", { key: bytes("told"), rangeEnd: bytes("") });
    await fixture.put("told", "2");
    await stream.next();
    expect(await read("told")).toBe("2");
  });

  it("read their own writes", async () => {
    const key = bytes("own");
    const { ID } = await fixture.client.leaseGrant({ TTL: 60n });
    const requestPut = { $case: "requestPut", value: { key, value: bytes("txn"), lease: ID } } as const;
    const writes = [
      ["put", () => fixture.client.put({ key, value: bytes("put") })],
      ["", () => fixture.client.deleteRange({ key: bytes("o"), rangeEnd: bytes("p") })],
      ["txn", () => fixture.client.txn({ success: [{ request: requestPut }] })],
      ["", () => fixture.client.leaseRevoke({ ID })],
    ] as const;
    for (const [value, write] of writes) {
      await warm("own");
      await write();
      expect(await read("own")).toBe(value);
    }
  });

  it("renew leases on one upstream stream, coalesce renewals of the same lease, and get their responses in order", async () => {
    const ids = await Promise.all([30n, 40n].map(async (TTL) => (await fixture.client.leaseGrant({ TTL })).ID));
    const renewals = (name: string): Promise<number> => fixture.memberMetric(name, "LeaseKeepAlive");
    const streams = Array.from({ length: 30 }, () => fixture.client.leaseKeepAlive());
    fixture.link.delay(30);
    for (const stream of streams) for (const ID of [...ids, 77n]) stream.send({ ID });
    for (const stream of streams) stream.halfClose();
    for (const stream of streams) expect((await stream.drain()).messages.map(({ TTL }) => TTL)).toEqual([30n, 40n, 0n]);
    fixture.link.delay(0);
    expect(await renewals("grpc_server_started_total")).toBe(1);
    expect(await renewals("grpc_server_msg_received_total")).toBeLessThan(45);
    const after = fixture.client.leaseKeepAlive();
    fixture.link.cut();
    after.send({ ID: ids[0] ?? 0n });
    expect(await after.next()).toMatchObject({ TTL: 30n });
  });

  it("are confined to the namespace: keys, watches, leases and locks", async () => {
    await using proxy = await proxyWith("--namespace=team/");
    const client = fixture.connect(proxy.endpoint);
    const stream = await watching(client, "app/");
    const { ID: lease } = await client.leaseGrant({ TTL: 60n });
    await client.put({ key: bytes("app/k"), value: bytes("in"), lease });
    await fixture.put("app/k", "out");
    expect(await read("team/app/k", false)).toBe("in");
    expect(text((await stream.next()).events[0]?.kv?.key)).toBe("app/k");
    const { kvs } = await client.range({ key: Buffer.of(0), rangeEnd: Buffer.of(0) });
    expect(kvs.map(({ key, value }) => [text(key), text(value)])).toEqual([["app/k", "in"]]);
    expect((await client.leaseTimeToLive({ ID: lease, keys: true })).keys.map(text)).toEqual(["app/k"]);
    const { key } = await client.lock({ name: bytes("door"), lease });
    expect((await fixture.direct.range({ key: bytes(`team/${text(key)}`) })).count).toBe(1n);
    await expect(client.put({})).rejects.toThrow("etcdserver: key is not provided");
  });

  it("use a different lock key than through etcd's proxy with the same namespace, as the guide warns", async () => {
    const flags = [`--endpoints=${fixture.member.endpoint}`, "--namespace=team/"];
    await using proxy = await ProxyProcess.start("grpc-proxy", flags, etcdIn(realEtcdDirectory));
    const { ID: lease } = await fixture.direct.leaseGrant({ TTL: 60n });
    const { key } = await fixture.connect(proxy.endpoint).lock({ name: bytes("gate"), lease });
    expect(text(key)).toMatch(/^gate\//);
    expect((await fixture.direct.range({ key })).count).toBe(1n);
  });

  it("are logged if enabled, without values, passwords or tokens", async () => {
    await using proxy = await proxyWith("--experimental-enable-grpc-logging");
    const client = fixture.connect(proxy.endpoint);
    await client.put({ key: bytes("logged"), value: bytes("hush") });
    const login = client.authenticate({ name: "ada", password: "hush" }, { metadata: { token: "hush" } });
    await expect(login).rejects.toThrow("authentication is not enabled");
    (await watching(client, "logged/")).cancel();
    await expect.poll(() => proxy.log).toMatch(/"finished call","method":"[^"]*Watch".*"code":"CANCELLED"/);
    expect(proxy.log).toMatch(/"method":"\/etcdserverpb.KV\/Put","remote":"127.0.0.1:\d+","code":"OK"/);
    expect(proxy.log).toMatch(/Authenticate".*"code":"FAILED_PRECONDITION"/);
    expect(proxy.log).toMatch(/"started call","method":"[^"]*Watch"/);
    expect(proxy.log).not.toContain("hush");
  });

  it("get the proxy or all registered proxies as the member list, registered in etcd's format", async () => {
    const { members } = await fixture.client.memberList();
    expect(members).toMatchObject([{ name: hostname(), clientURLs: [fixture.proxy.endpoint] }]);
    const flags = ["--resolver-prefix=proxies", "--resolver-ttl=60"];
    await using one = await proxyWith(...flags);
    await using other = await proxyWith(...flags);
    const client = fixture.connect(one.endpoint);
    const listed = async () => (await client.memberList()).members.flatMap(({ clientURLs }) => clientURLs).toSorted();
    await expect.poll(listed).toEqual([one.endpoint, other.endpoint].toSorted());
    const Metadata = JSON.stringify({ name: hostname() });
    expect(JSON.parse(await read(`proxies/${one.endpoint}`))).toEqual({ Op: 0, Addr: one.endpoint, Metadata });
    // The proxy must shut down cleanly with a cached response and an open watch.
    const leaving = fixture.connect(other.endpoint);
    for (let count = 0; count < 3; count += 1) await leaving.range({ key: bytes("k"), serializable: true });
    await watching(leaving, "k/");
    expect(await other.end("SIGTERM")).toBe(0);
    await expect.poll(listed).toEqual([one.endpoint]);
  });

  it("do not make doctor mistake the proxy for a cluster without a quorum", async () => {
    const { exitCode, stdout, stderr } = await litectl(["doctor", "--endpoints", fixture.proxy.endpoint]);
    expect({ exitCode, stdout }).toEqual({ exitCode: 2, stdout: "" });
    expect(stderr).toContain("is a gRPC proxy and does not list the cluster's members");
  });

  it("share a port with health and metrics endpoints, and fail clearly when no member is reachable", async () => {
    const page = async (path: string): Promise<[number, string]> => {
      const response = await fetch(`http://${fixture.proxy.endpoint}${path}`);
      return [response.status, await response.text()];
    };
    for (const path of ["/health", "/proxy/health"])
      expect(await page(path)).toEqual([200, '{"health":"true","reason":""}']);
    expect((await page("/metrics"))[1]).toMatch(/^etcd_server_has_leader 1$[^]*^etcd_grpc_proxy_cache_keys_total /m);
    expect((await page("/proxy/metrics"))[1]).not.toContain("etcd_server_has_leader");
    expect((await page("/debug/pprof/"))[0]).toBe(404);
    fixture.link.admit("refuse");
    fixture.link.cut();
    await expect
      .poll(() => page("/health"))
      .toEqual([503, expect.stringContaining("RANGE ERROR:etcdserver: no leader")]);
    await expect(read("k", false, { metadata: { hasleader: "true" } })).rejects.toThrow("etcdserver: no leader");
    const waiting = read("kept", false);
    fixture.link.admit("all");
    expect(await waiting).toBe("2");
  });

  // This must be the last test that uses the shared member, because it enables authentication.
  it("never share a cached response or a watch between users", async () => {
    const { direct, client } = fixture;
    await fixture.put("secret/k", "s");
    for (const name of ["root", "guest"]) await direct.userAdd({ name, password: "p" });
    await direct.userGrantRole({ user: "root", role: "root" });
    await direct.authEnable();
    const as = async (name: string): Promise<CallExtras> => ({
      metadata: { token: (await client.authenticate({ name, password: "p" })).token },
    });
    const [root, guest] = [await as("root"), await as("guest")];
    await warm("secret/k", root);
    await expect(read("secret/k", true, guest)).rejects.toThrow("permission denied");
    await expect(read("secret/k")).rejects.toThrow("user name is empty");
    expect(await create(client.watch(root), "secret/")).toMatchObject({ canceled: false });
    const refused = await create(client.watch(guest), "secret/");
    expect(refused).toMatchObject({ canceled: true, cancelReason: expect.stringContaining("permission denied") });
    expect(await create(client.watch(), "secret/")).toMatchObject({ canceled: true });
    expect((await fetch(`http://${fixture.proxy.endpoint}/health`)).status).toBe(200);
  });

  it("fail over, along with watches, to a member found by auto-sync when their member hangs", async () => {
    await using cluster = await Cluster.start({ ...target, size: 3, flags: [...target.flags, ...quickTicks] });
    const flags = ["--endpoints-auto-sync-interval=1ms", "--experimental-serializable-ordering"];
    await using proxy = await ProxyProcess.start("grpc-proxy", [
      `--endpoints=http://${cluster.member(1).endpoint}`,
      ...flags,
    ]);
    const client = rawClient(proxy.endpoint);
    try {
      const stream = await watching(client, "k/");
      await expect.poll(() => proxy.log.match(/member is healthy/g)?.length).toBe(3);
      // The proxy resumes a watch only if it has history to check for a restore. Its background read of the range may still be in flight.
      await client.put({ key: bytes("k/0"), value: bytes("v") });
      await stream.next();
      cluster.member(1).signal("SIGSTOP");
      const put = () =>
        client.put({ key: bytes("k/1"), value: bytes("v") }, { timeoutMs: 500 }).then(Boolean, () => false);
      await expect.poll(put).toBe(true);
      expect(text((await stream.next()).events[0]?.kv?.key)).toBe("k/1");
      expect((await client.range({ key: bytes("k/1"), serializable: true })).count).toBe(1n);
    } finally {
      client.close();
    }
  });
});
