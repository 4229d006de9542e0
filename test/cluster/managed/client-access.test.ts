/** Clients without a certificate: `--password-auth` and `--insecure-plaintext` of `litecd init` and `litecd join`. */

import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import type { EtcdClient } from "../../../src/client/index.js";
import { type ClientOptions, createClient } from "../../../src/client/index.js";
import { serviceMethods } from "../../../src/server/api/service-methods.js";
import { issue, ManagedCluster } from "../../support/managed.js";
import { litectl } from "../../support/member.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";

const run = async (program: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)(program, args)).stdout;
const etcdctl = (...args: string[]): Promise<string> => run(join(realEtcdDirectory, "etcdctl"), ...args);

function connect(endpoints: string, options: Omit<ClientOptions, "endpoints"> = {}): EtcdClient {
  return createClient({ endpoints, timeoutMs: 5000, ...options });
}

async function addUser(root: EtcdClient): Promise<void> {
  await root.auth.roles.add("web");
  await root.auth.roles.grant("web", { kind: "readwrite", range: { prefix: "web/" } });
  await root.auth.users.add("web", { password: "secret" });
  await root.auth.users.grant("web", "web");
}

async function urlsFor({ cluster }: EtcdClient): Promise<string[]> {
  return (await cluster.members()).flatMap(({ clientUrls }) => clientUrls);
}

const auth = { username: "web", password: "secret" };

it("refuses clients without a certificate by default", async () => {
  await using cluster = await ManagedCluster.start(1);
  const { clientUrl } = cluster.member(0);
  await addUser(cluster.connect());
  await using overTls = connect(clientUrl, { tls: { ca: cluster.admin.ca }, auth, timeoutMs: 2000 });
  await expect(overTls.get("web/a")).rejects.toThrow("client certificate");
  expect((await fetch(`${clientUrl.replace("https", "http")}/version`)).status).toBe(400);
});

describe("--password-auth", { timeout: 120_000 }, () => {
  it("admits TLS clients that log in, and still checks a certificate that is presented", async () => {
    await using cluster = await ManagedCluster.start(2, ["--password-auth"]);
    const [root, { clientUrl }, { ca }] = [cluster.connect(), cluster.member(1), cluster.admin];
    await addUser(root);
    const caFile = join(cluster.directory, "ca.crt");
    writeFileSync(caFile, ca);
    const flags = [`--endpoints=${clientUrl}`, `--cacert=${caFile}`, "--user=web:secret"];
    expect(await etcdctl(...flags, "put", "web/a", "1")).toBe("OK\n");
    await expect(etcdctl(...flags, "get", "other")).rejects.toThrow("permission denied");
    const post = (path: string, body: object, ...args: string[]): Promise<string> =>
      run("curl", "--silent", "--cacert", caFile, `${clientUrl}/v3/${path}`, "--data", JSON.stringify(body), ...args);
    const { token } = JSON.parse(await post("auth/authenticate", { name: "web", password: "secret" }));
    expect(await post("kv/range", { key: btoa("web/a") }, "--header", `Authorization: ${token}`)).toContain(btoa("1"));

    await using anonymous = connect(clientUrl, { tls: { ca } });
    await expect(anonymous.get("web/a")).rejects.toThrow("user name is empty");
    await expect(anonymous.raw.lease.leaseGrant({ TTL: 60n })).rejects.toThrow("user name is empty");
    await using other = await ManagedCluster.start(1);
    const revoked = await issue(root, "web");
    await root.raw.trust.certificateRevoke({ serial: revoked.serial });
    await cluster.connect(cluster.admin, [cluster.member(1)]).get("a");
    for (const { cert, key } of [other.admin, revoked]) {
      await using client = connect(clientUrl, { tls: { ca, cert, key }, auth, timeoutMs: 2000 });
      await expect(client.get("web/a")).rejects.toThrow(/certificate|closed/);
    }

    // Without authentication, anybody could otherwise set root's password.
    await root.auth.disable();
    await cluster.connect(cluster.admin, [cluster.member(1)]).get("a");
    await expect(anonymous.auth.users.changePassword("root", "x")).rejects.toThrow("a client needs a certificate");
    for (const version of ["--http1.1", "--http2"])
      expect(await post("kv/range", { key: btoa("web/a") }, version)).toContain("a client needs a certificate");
  });
});

describe("--insecure-plaintext", { timeout: 120_000 }, () => {
  it("serves all keys in plaintext, whatever the login, and keeps TLS on the same port", async () => {
    await using cluster = await ManagedCluster.start(2, ["--insecure-plaintext"]);
    const urls = cluster.members.map(({ clientUrl }) => clientUrl.replace("https", "http"));
    const [url = ""] = urls;
    await addUser(cluster.connect());
    expect(await etcdctl(`--endpoints=${url}`, "--user=root:wrong", "put", "a", "1")).toBe("OK\n");
    expect(await etcdctl(`--endpoints=${url}`, "lock", "job", "echo", "locked")).toBe("locked\n");
    const response = await fetch(`${url}/v3/kv/range`, { method: "POST", body: JSON.stringify({ key: btoa("a") }) });
    expect(await response.text()).toContain(btoa("1"));
    await using client = connect(url, { auth });
    await client.put("b", "2");
    expect((await client.auth.status()).enabled).toBe(false);
    expect((await urlsFor(client)).toSorted()).toEqual(urls.toSorted());
    expect((await urlsFor(cluster.connect())).join()).not.toContain("http:");
    await expect(cluster.connect(await issue(cluster.connect(), "web")).get("a")).rejects.toThrow("permission denied");
    expect((await client.cluster.members()).flatMap(({ peerUrls }) => peerUrls).join()).not.toContain("http:");
    const report = await run(litectl.command, ...litectl.args, `--endpoints=${urls.join()}`, "doctor").catch(
      (error: { stdout: string }) => error.stdout,
    );
    expect(report).toContain("2 members");
    expect(report).not.toContain("check-failed");
    expect(cluster.member(0).log).toContain("anyone who reaches the client port");
  });

  it("does not let a plaintext client set root's password and obtain a join token", async () => {
    await using cluster = await ManagedCluster.start(1, ["--insecure-plaintext", "--password-auth"]);
    const [root, { clientUrl }] = [cluster.connect(), cluster.member(0)];
    const url = clientUrl.replace("https", "http");
    const refusal = "a plaintext connection cannot manage";
    await expect(etcdctl(`--endpoints=${url}`, "user", "add", "mallory:x")).rejects.toThrow(refusal);
    const body = JSON.stringify({ name: "root", password: "x" });
    expect(await (await fetch(`${url}/v3/auth/user/changepw`, { method: "POST", body })).text()).toContain(refusal);
    await using intruder = connect(clientUrl, {
      tls: { ca: cluster.admin.ca },
      auth: { username: "root", password: "x" },
    });
    await expect(intruder.raw.trust.tokenCreate({})).rejects.toThrow("authentication failed");

    // Not even root's real token helps, nor disabled authentication.
    await root.auth.users.changePassword("root", "real");
    const { token } = await root.raw.auth.authenticate({ name: "root", password: "real" });
    const reads = ["memberList", "authStatus", "authenticate", "userGet", "userList", "roleGet", "roleList"];
    const calls = (["trust", "cluster", "auth"] as const)
      .flatMap((service) => Object.keys(serviceMethods[service]).map((method) => [service, method] as const))
      .filter(([, method]) => !reads.includes(method));
    expect(calls).toHaveLength(21);
    await using client = connect(url, { auth: { token } });
    for (const prepare of [() => root.auth.enable(), () => root.auth.disable()]) {
      await prepare();
      for (const [service, method] of [...calls, ["maintenance", "downgrade"] as const])
        await expect(Reflect.get(client.raw[service], method)({}), method).rejects.toThrow(refusal);
    }
    await expect(client.raw.maintenance.alarm({ action: 1, alarm: 1 })).rejects.toThrow(refusal);
    expect(await client.maintenance.alarms()).toEqual([]);
    expect((await root.raw.trust.trustStatus({})).tokens).toHaveLength(1);
  });
});
