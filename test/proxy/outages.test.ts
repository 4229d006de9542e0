/** The gRPC proxy when its member is down or replaced, and when its certificate changes. */
import { copyFileSync, rmSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import { createClient } from "../../src/client/index.js";
import { take } from "../client/watch-events.js";
import { TestCa } from "../support/certificates.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { Member } from "../support/member.js";
import { ProxyProcess } from "../support/proxy-process.js";
import { bytes, create, startProxyFixture } from "./fixture.js";

onClusterTargets("outages behind the proxy", (target) => {
  it("do not hide a replaced history from a watch that saw no events, even if the revision has increased", async () => {
    await using fixture = await startProxyFixture(target);
    await using client = createClient({ endpoints: fixture.proxy.endpoint, requireLeader: false });
    await fixture.put("c/a", "lost");
    await using cache = await createCache(client, { prefix: "c/" });
    await using watch = client.watch({ prefix: "c/" }, { from: cache.revision + 1n });
    await watch.requestProgress();
    await cache.catchUp();
    fixture.link.admit("refuse");
    await fixture.member.stop();
    rmSync(fixture.member.dataDir, { recursive: true });
    await fixture.member.start();
    await using direct = createClient({ endpoints: fixture.member.endpoint });
    for (const key of ["c/a", "other", "other"]) await direct.put(key, "restored");
    fixture.link.admit("all");
    await expect.poll(async () => (await cache.get("c/a"))?.value).toBe("restored");
    await expect(take(watch, 1)).rejects.toMatchObject({ name: "HistoryReplacedError" });
  });

  it.each(["before", "after"])("do not hide that a restore undid a delete made %s the watch started", async (when) => {
    await using fixture = await startProxyFixture(target);
    await using client = createClient({ endpoints: fixture.proxy.endpoint, requireLeader: false });
    await using direct = createClient({ endpoints: fixture.member.endpoint });
    for (const key of ["c/a", "c/b"]) await direct.put(key, "v");
    if (when === "before") await direct.delete("c/a");
    await using cache = await createCache(client, { prefix: "c/" });
    await cache.catchUp();
    if (when === "after") await direct.delete("c/a");
    expect(await cache.get("c/a")).toBeUndefined();
    fixture.link.admit("refuse");
    await fixture.member.stop();
    rmSync(fixture.member.dataDir, { recursive: true });
    await fixture.member.start();
    for (const key of ["c/a", "c/b", "other", "other"]) await direct.put(key, "v");
    fixture.link.admit("all");
    await expect.poll(async () => (await cache.get("c/a"))?.value).toBe("v");
  });

  it("are reported to a watch that was created with a start revision during the outage, since a restore may have happened", async () => {
    await using fixture = await startProxyFixture(target);
    const startRevision = await fixture.put("w/a");
    const failedRead = (): Promise<void> =>
      expect(fixture.client.range({ key: bytes("k") }, { metadata: { hasleader: "true" } })).rejects.toThrow();
    fixture.link.admit("refuse");
    fixture.link.cut();
    await failedRead();
    const fromRevision = create(fixture.client.watch(), "w/", { startRevision }).catch((error) => error.message);
    const fromNow = create(fixture.client.watch(), "other/");
    // The reads use the same connection as the watches, so the proxy has received both watches when the reads have failed.
    await failedRead();
    await failedRead();
    fixture.link.admit("all");
    expect(await fromRevision).toEqual(expect.stringContaining("may have been restored from a backup"));
    expect(await fromNow).toMatchObject({ created: true, canceled: false });
  });

  it("do not fail a watch whose member disconnects while the watch is being created", async () => {
    await using fixture = await startProxyFixture(target);
    await create(fixture.client.watch(), "first/");
    fixture.link.flow({ replies: "hold" });
    const stream = fixture.client.watch();
    const created = create(stream, "w/");
    await expect.poll(() => fixture.memberMetric("etcd_debugging_mvcc_watcher_total")).toBe(2);
    fixture.link.cut();
    fixture.link.flow({ replies: "pass" });
    expect(await created).toMatchObject({ created: true, canceled: false });
    const revision = await fixture.put("w/a");
    expect((await stream.next()).events).toMatchObject([{ kv: { modRevision: revision } }]);
  });

  it('end a watch that requires a leader with a retryable error, not with "no leader"', async () => {
    await using fixture = await startProxyFixture(target);
    const stream = fixture.client.watch({ metadata: { hasleader: "true" } });
    await create(stream, "w/");
    await fixture.member.stop();
    await expect(stream.next()).rejects.toThrow("no member is reachable");
  });

  it('fail a login with a retryable error, and a write with "no leader"', async () => {
    await using fixture = await startProxyFixture(target);
    await fixture.member.stop();
    await expect.poll(() => fixture.proxy.log).toContain("unreachable");
    const options = { metadata: { hasleader: "true" } };
    await expect(fixture.client.put({ key: bytes("k") }, options)).rejects.toThrow("no leader");
    const login = fixture.client.authenticate({ name: "root", password: "secret" }, options);
    await expect(login).rejects.toThrow("there is no connection available");
  });

  it("do not make the proxy reload a client certificate that has a common name", async () => {
    const testCa = await TestCa.create("ca");
    onTestFinished(() => testCa.remove());
    const [named, own] = [await testCa.issue({ commonName: "root" }), await testCa.issue()];
    const serving = [`--cert-file=${named.certFile}`, `--key-file=${named.keyFile}`, "--client-cert-auth"];
    const flags = [...target.flags, ...serving, `--trusted-ca-file=${testCa.caFile}`];
    await using member = await Member.create(target.program, flags, "https");
    await member.start();
    const endpoints = `https://${member.endpoint}`;
    await using root = createClient({ endpoints, tls: { ca: testCa.ca, cert: named.cert, key: named.key } });
    await root.raw.auth.userAdd({ name: "root", options: { noPassword: true } });
    await root.raw.auth.userGrantRole({ user: "root", role: "root" });
    await root.raw.auth.authEnable({});
    const files = [`--cacert=${testCa.caFile}`, `--cert=${own.certFile}`, `--key=${own.keyFile}`];
    await using proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${endpoints}`, ...files]);
    copyFileSync(named.certFile, own.certFile);
    copyFileSync(named.keyFile, own.keyFile);
    await using anonymous = createClient({ endpoints: proxy.endpoint });
    await expect(anonymous.get("secret")).rejects.toThrow(/user name is empty|permission denied/);
    await expect.poll(() => proxy.log).toContain("cert has non empty Common Name (root)");
  });
});
