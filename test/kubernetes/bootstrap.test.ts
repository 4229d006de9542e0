/** The Helm chart's agent bootstraps a cluster at most once, and finishes after an interruption at any step. */
import { randomInt } from "node:crypto";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { bootstrap, ensureRecord, hasMemberData } from "../../src/kubernetes/bootstrap.js";
import type { Pass, Release } from "../../src/kubernetes/release.js";
import { ManagedCluster } from "../support/managed.js";
import { litecd, litectl } from "../support/member.js";
import { createPass, FakeApi, noRestore } from "./fake-api.js";

/** Returns pod 0 of a release, with an empty volume. */
function createPod(api: FakeApi, release: Partial<Release> = {}): Pass {
  const directory = mkdtempSync(join(tmpdir(), "litecd-agent-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  for (const { name, command, args } of [litecd, litectl]) {
    const script = `#!/bin/sh\nexec ${[command, ...args].map((word) => `'${word}'`).join(" ")} "$@"\n`;
    writeFileSync(join(directory, name), script, { mode: 0o755 });
  }
  mkdirSync(join(directory, "volume"));
  const env = { PATH: directory, ETCD_ADVERTISE: "127.0.0.1", ETCD_NAME: "m1" };
  return createPass(api, { dataDir: join(directory, "volume/data"), runDir: directory, env }, release);
}

function failAt(api: FakeApi, failing: string): void {
  api.onCall = (call) => {
    if (call !== failing) return;
    api.onCall = () => {};
    throw new Error("interrupted");
  };
}

describe("the agent's bootstrap", { timeout: 120_000 }, () => {
  it.each(["write ConfigMap/record", "wrote ConfigMap/record"])(
    "finishes after an interruption at %s",
    async (call) => {
      const api = new FakeApi();
      const pod = createPod(api);
      failAt(api, call);
      await expect(bootstrap(pod)).rejects.toThrow("interrupted");
      expect(hasMemberData(pod.dataDir)).toBe(false);
      await bootstrap(pod);
      expect(hasMemberData(pod.dataDir)).toBe(true);
      expect(readdirSync(join(pod.dataDir, ".."))).toEqual(["data"]);

      rmSync(pod.dataDir, { recursive: true });
      await expect(bootstrap(pod)).rejects.toThrow("waits to join the cluster");
      expect(readdirSync(join(pod.dataDir, ".."))).toEqual([]);
    },
  );

  it.each([
    ["from the claim", 2 ** 30, "claim"],
    ["from the file system if the data is too large for the claim", 1000, undefined],
  ])("derives the quota %s, and keeps that choice when the record is lost", async (_, storageBytes, quota) => {
    const api = new FakeApi();
    api.update("PersistentVolumeClaim/member-127", { storageBytes });
    const pod = createPod(api);
    await bootstrap(pod);
    expect(api.data("ConfigMap/record")["quota"]).toBe(quota);
    api.objects.delete("ConfigMap/record");
    expect((await ensureRecord(pod))?.data["quota"]).toBe(quota);
  });

  it("lets only one of two volumes win", async () => {
    const api = new FakeApi();
    const pods = [createPod(api), createPod(api)];
    await Promise.allSettled(pods.map(bootstrap));
    const [loser, ...others] = pods.filter(({ dataDir }) => !hasMemberData(dataDir));
    expect(others).toEqual([]);
    await expect(bootstrap(loser as Pass)).rejects.toThrow("waits to join the cluster");
  });

  it("does not start again from a copy of the volume that was made during the bootstrap", async () => {
    const api = new FakeApi();
    const [pod, copy] = [createPod(api), createPod(api)];
    failAt(api, "wrote ConfigMap/record");
    await expect(bootstrap(pod)).rejects.toThrow("interrupted");
    cpSync(join(pod.dataDir, ".."), join(copy.dataDir, ".."), { recursive: true });
    api.set("ConfigMap/record", { ...api.data("ConfigMap/record"), cluster: "1f" });
    await expect(bootstrap(copy)).rejects.toThrow("waits to join the cluster");
  });

  it.each([
    ["Secret/token", 0, "Secret token is from an earlier cluster"],
    ["StatefulSet/db", 990_000, "was installed without automatic bootstrap"],
  ])("takes an old %s for an earlier cluster, and records that", async (path, createdMs, reason) => {
    const api = new FakeApi();
    const pod = createPod(api);
    api.set(path, {}, createdMs);
    await expect(bootstrap(pod)).rejects.toThrow(reason);
    api.objects.delete("Secret/token");
    api.set("StatefulSet/db");
    await expect(bootstrap(pod)).rejects.toThrow("waits to join the cluster");
  });

  it("waits while a volume has no pod, or the API fails", async () => {
    const api = new FakeApi();
    const pod = createPod(api);
    failAt(api, "get ConfigMap/record");
    await expect(bootstrap(pod)).rejects.toThrow("interrupted");
    api.set("PersistentVolumeClaim/member-db-3");
    await expect(bootstrap(pod)).rejects.toThrow("the volume member-db-3 may hold a cluster");
    await expect(bootstrap({ ...pod, host: "db-1" })).rejects.toThrow("has not bootstrapped the cluster yet");
    expect([existsSync(pod.dataDir), api.objects.has("ConfigMap/record")]).toEqual([false, false]);
  });

  it.skipIf(process.platform !== "linux")("waits until every other member runs and has no data", async () => {
    // The chart's peer port is fixed, so the member gets a loopback address of its own.
    const host = `127.${randomInt(1, 255)}.${randomInt(1, 255)}.${randomInt(2, 255)}`;
    const flags = [`--advertise=${host}`, "--peer-port=2380"];
    const pod = createPod(new FakeApi(), { hosts: ["127.0.0.1", host] });
    const reason = `until ${host} is running and reports that its volume is empty`;
    await expect(bootstrap(pod)).rejects.toThrow(reason);
    await using cluster = await ManagedCluster.empty(flags);
    const other = await cluster.allocate();
    await cluster.init(other);
    await expect(bootstrap(pod)).rejects.toThrow(reason);
    await other.wipe();
    await cluster.join(other).logged("waiting to join");
    await bootstrap(pod);
    expect(hasMemberData(pod.dataDir)).toBe(true);
  });

  it("restores a snapshot with its CAs, and starts no empty cluster when the restore fails", async () => {
    await using cluster = await ManagedCluster.start(1);
    const member = cluster.member(0);
    const [snapshot, api] = [join(cluster.directory, "snapshot.db"), new FakeApi()];
    const pod = createPod(api, { restore: { ...noRestore, snapshot, secretName: "keys" } });
    await expect(bootstrap(pod)).rejects.toThrow("Secret keys, which restore.secretName names, does not exist");
    api.set("Secret/keys", { "key.txt": "" });
    await expect(bootstrap(pod)).rejects.toThrow("has the key key.txt");
    api.set("Secret/keys", { "ca.json": readFileSync(join(member.dataDir, "pki/ca.json"), "utf8") });
    await expect(bootstrap(pod)).rejects.toThrow(/litecd init .* failed: .*snapshot\.db/s);
    const fromUrl = { ...pod.release, restore: { ...noRestore, url: `file://${pod.runDir}/none` } };
    await expect(bootstrap({ ...pod, release: fromUrl })).rejects.toThrow(/litectl backup restore .* failed/);
    expect([existsSync(pod.dataDir), api.objects.has("ConfigMap/record")]).toEqual([false, false]);

    await cluster.connect().put("colour", "blue");
    await cluster.connect().maintenance.snapshot().save(snapshot);
    await member.stop();
    await expect(bootstrap(pod)).rejects.toThrow("--revive-credentials");
    await bootstrap({
      ...pod,
      release: { ...pod.release, restore: { ...pod.release.restore, reviveCredentials: true } },
    });
    expect(existsSync(join(pod.runDir, "restore"))).toBe(false);
    await cluster.join(member, [`--data-dir=${pod.dataDir}`]).logged();
    const { header, kvs } = await cluster.connect().raw.kv.range({ key: Buffer.from("colour") });
    expect(Buffer.from(kvs[0]?.value ?? []).toString()).toBe("blue");
    expect(header?.revision).toBeGreaterThan(1_000_000_000n);
  });

  it("deletes outdated pods only before the first bootstrap", async () => {
    const api = new FakeApi();
    const pod = { ...createPod(api, { hosts: ["a", "b", "c"] }), host: "c" };
    const revisions = { "StatefulSet/db": "new", "Pod/db-0": "old", "Pod/db-1": "new" };
    for (const [path, revision] of Object.entries(revisions)) api.update(path, { revision });
    for (const evidence of ["ConfigMap/record", "Secret/token", "none"]) {
      api.set(evidence);
      await expect(bootstrap(pod)).rejects.toMatchObject({ name: "Waiting" });
      expect([api.objects.has("Pod/db-0"), api.objects.has("Pod/db-1")]).toEqual([evidence !== "none", true]);
      api.objects.delete(evidence);
    }
  });

  it("records a cluster that was bootstrapped by hand", async () => {
    const api = new FakeApi();
    await ensureRecord(createPod(api));
    await expect(bootstrap(createPod(api))).rejects.toThrow("waits to join the cluster");
  });
});
