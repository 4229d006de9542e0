/** The Helm chart's agent keeps a running cluster's users and Secrets in step with the release's values. */
import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it, vi } from "vitest";
import { parseBundle } from "../../src/certificates/bundle.js";
import { createClient } from "../../src/client/index.js";
import { Maintenance } from "../../src/kubernetes/maintain.js";
import type { DeclaredUser, Release } from "../../src/kubernetes/release.js";
import { ManagedCluster } from "../support/managed.js";
import { createPass, FakeApi } from "./fake-api.js";

function declare(prefixes: DeclaredUser["prefixes"], root = false): Pick<Release, "users"> {
  return { users: { shop: { secretName: "shop", prefixes, root } } };
}

function createAgent(cluster: ManagedCluster, at = 0, api = new FakeApi()) {
  const { dataDir, clientUrl } = cluster.member(at);
  const maintenance = new Maintenance();
  return {
    api,
    run: (release?: Partial<Release>) => maintenance.run(createPass(api, { dataDir, clientUrl }, release)),
    connect: (name: string) =>
      cluster.connect(parseBundle(Buffer.from(api.data(`Secret/${name}`)["bundle.json"] ?? ""))),
  };
}

describe("the agent's maintenance", { timeout: 120_000 }, () => {
  it("gives a declared user a working certificate in one pass after it was deleted by hand, and outlasts a new root", async () => {
    await using cluster = await ManagedCluster.start(1);
    const { run, connect } = createAgent(cluster);
    const values = declare({}, true);
    await run(values);
    await cluster.connect().auth.users.delete("shop");
    await run(values);
    const { auth } = connect("shop");
    await auth.disable();
    await auth.users.delete("root");
    await auth.users.add("root", { noPassword: true });
    await auth.users.grant("root", ["root"]);
    await auth.enable();
    await run(values);
    expect(await connect("root").auth.users.list()).toEqual(["root", "shop"]);
  });

  it("creates, changes and deletes a declared user, and leaves other users alone", async () => {
    await using cluster = await ManagedCluster.start(1);
    const { api, run, connect } = createAgent(cluster);
    const root = cluster.connect();
    await root.auth.users.add("ada", { noPassword: true });
    const values = declare({ "/shop/": "readwrite", "/größe 'x'/": "write", "": "read" });
    await run(values);
    expect(Object.keys(api.data("Secret/shop")).join()).toBe("endpoints,ca.crt,tls.crt,tls.key,bundle.json");
    const shop = connect("shop");
    await shop.put("/shop/a", "1");
    await shop.put("/größe 'x'/a", "1");
    expect(await shop.get("other")).toBeUndefined();
    await expect(shop.put("other", "1")).rejects.toThrow("permission denied");

    const state = async () => [
      api.writes,
      await root.auth.status(),
      (await root.raw.trust.trustStatus({})).certificates,
    ];
    const before = await state();
    await run(values);
    await createAgent(cluster, 0, api).run(values);
    expect(await state()).toEqual(before);

    await run(declare({}, true));
    expect(await shop.auth.users.list()).toEqual(["ada", "root", "shop"]);
    await run(declare({ "/shop/": "readwrite" }));
    await run(declare({ "/shop/": "read" }));
    expect((await shop.get("/shop/a"))?.value).toBe("1");
    await expect(shop.put("/shop/a", "2")).rejects.toThrow("permission denied");
    await expect(shop.get("other")).rejects.toThrow("permission denied");

    await run();
    expect([await root.auth.users.list(), await root.auth.roles.list()]).toEqual([["ada", "root"], ["root"]]);
    const { certificates } = await root.raw.trust.trustStatus({});
    expect(certificates.map(({ user, revoked }) => `${user} ${revoked}`)).toEqual(["root false", "shop true"]);

    await root.auth.users.add("shop", { noPassword: true });
    api.objects.delete("Secret/token");
    await expect(run(values)).rejects.toThrow("user shop was not created from the values");
    expect([(await root.auth.users.get("shop"))?.roles, api.objects.has("Secret/token")]).toEqual([[], true]);
  });

  it("sets the quota from the claim only if the record says so, and follows an expansion", async () => {
    await using cluster = await ManagedCluster.start(1);
    const { api, run } = createAgent(cluster);
    const root = cluster.connect();
    const quota = async (): Promise<number> => (await root.maintenance.status()).dbSizeQuota;
    await run();
    expect(existsSync(join(cluster.member(0).dataDir, "volume-size"))).toBe(false);
    const onFileSystem = await quota();
    api.set("ConfigMap/record", { ...api.data("ConfigMap/record"), quota: "claim" });
    for (const storageBytes of [100e6, 200e6, 2 ** 52]) {
      api.update("PersistentVolumeClaim/member-127", { storageBytes });
      await run();
      await expect.poll(quota, { timeout: 30_000 }).toBe(Math.min(storageBytes / 4, onFileSystem));
    }
  });

  it("replaces credentials that are damaged, revoked, half used up, or from a previous CA", async () => {
    await using cluster = await ManagedCluster.start(1);
    const { api, run, connect } = createAgent(cluster);
    const values = declare({ "": "readwrite" });
    const certificate = (): string => api.data("Secret/shop")["tls.crt"] ?? "";
    const expectRenewal = async (): Promise<void> => {
      const before = certificate();
      await createAgent(cluster, 0, api).run(values);
      expect(certificate()).not.toBe(before);
      await connect("shop").put("a", "1");
    };
    await run({ ...values, certificateSeconds: 6 });
    const halfMs = Date.parse(new X509Certificate(certificate()).validTo) - 3000;
    await vi.waitUntil(() => Date.now() > halfMs, 10_000);
    api.clockAheadMs = 86_400_000;
    await expect(run(values)).rejects.toThrow("this node's clock differs");
    api.clockAheadMs = 0;
    await expectRenewal();
    api.set("Secret/shop", { ...api.data("Secret/shop"), "tls.key": "damaged", mine: "kept" });
    await expectRenewal();
    expect(api.data("Secret/shop")["mine"]).toBe("kept");
    api.set("Secret/shop", api.data("Secret/root"));
    await expectRenewal();
    await connect("root").raw.trust.certificateRevoke({ serial: new X509Certificate(certificate()).serialNumber });
    await expectRenewal();

    const token = api.data("Secret/token")["join-token"];
    await connect("root").raw.trust.rotateCa({});
    await expectRenewal();
    await connect("root").raw.trust.rotateCa({ finish: true, force: true });
    await run(values);
    const { tokens } = await connect("root").raw.trust.trustStatus({});
    expect(api.data("Secret/token")["join-token"]).not.toBe(token);
    expect(tokens.map(({ id }) => id)).toEqual([api.data("Secret/token")["join-token"]?.split(".")[2]]);
  });

  it("issues one certificate however often a Secret cannot be written, and sets the Secret's password", async () => {
    await using cluster = await ManagedCluster.start(1, ["--password-auth", "--bcrypt-cost=4"]);
    const { api, run } = createAgent(cluster);
    const values = { ...declare({ "": "readwrite" }), hasPasswords: true };
    api.onCall = (call) => {
      if (call === "write Secret/shop") throw new Error("quota exceeded");
    };
    for (const _ of [1, 2, 3]) await expect(run(values)).rejects.toThrow("quota exceeded");
    api.onCall = () => {};
    await run(values);
    expect((await cluster.connect().raw.trust.trustStatus({})).certificates).toHaveLength(2);

    api.set("Secret/theirs", { "tls.key": "theirs" });
    await expect(run({ ...values, rootSecret: "theirs" })).rejects.toThrow("Secret theirs has other contents");
    expect(api.data("Secret/theirs")).toEqual({ "tls.key": "theirs" });

    const put = async (password = ""): Promise<unknown> => {
      const tls = { ca: cluster.admin.ca };
      await using client = createClient({
        endpoints: cluster.member(0).clientUrl,
        tls,
        auth: { username: "shop", password },
      });
      return await client.put("a", "1");
    };
    const generated = api.data("Secret/shop")["password"];
    await put(generated);
    api.set("Secret/shop", { password: "chosen\n" });
    await run(values);
    expect(api.data("Secret/shop")["password"]).toBe("chosen");
    await put("chosen");
    await expect(put(generated)).rejects.toThrow("authentication failed");

    // A later user of the same name gets another password, whether or not the Secret was deleted.
    for (const deletesSecret of [false, true]) {
      const earlier = api.data("Secret/shop")["password"];
      await run({ hasPasswords: true });
      if (deletesSecret) api.objects.delete("Secret/shop");
      await run(values);
      await expect(put(earlier)).rejects.toThrow("authentication failed");
      await put(api.data("Secret/shop")["password"]);
    }
  });

  it("writes Secrets only next to the leader of the recorded cluster", async () => {
    await using cluster = await ManagedCluster.start(2);
    const { api, run } = createAgent(cluster, 1);
    await run();
    expect([...api.objects.keys()].filter((path) => /^(Secret|ConfigMap)/.test(path))).toEqual(["ConfigMap/record"]);
    await createAgent(cluster, 0, api).run();
    const secret = api.data("Secret/root");
    expect(secret).toHaveProperty(["tls.key"]);

    await using stray = await ManagedCluster.start(1);
    await expect(createAgent(stray, 0, api).run()).rejects.toThrow("so the Secrets are not updated");
    expect(api.data("Secret/root")).toEqual(secret);
  });
});
