/** Follows the guide "litecd for Kubernetes" with real kubeadm, kubectl, API server and controller manager. Needs `dist`. */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { decodeObject } from "../../../src/admin/kubernetes/objects.js";
import { parseExactJson } from "../../../src/admin/kubernetes/protobuf.js";
import { isInPath } from "../../support/programs.js";
import { ControlPlane, slowly } from "./control-plane.js";
import { clusterObjects, namespaceObjects } from "./manifests.js";

interface Item {
  apiVersion: string;
  kind: string;
  metadata: { name: string; uid: string; namespace?: string; resourceVersion?: string; deletionTimestamp?: string };
}

const variants = [
  { name: "defaults", flags: [] },
  {
    name: "CBOR and encrypted Secrets",
    flags: ["--feature-gates=CBORServingAndStorage=true", "--encryption-provider-config=encryption.json"],
  },
];

describe.skipIf(!isInPath("kubeadm")).each(variants)("Kubernetes with $name", { timeout: 600_000 }, ({ flags }) => {
  let plane: ControlPlane;

  const list = async (words: string): Promise<Item[]> => {
    const text = await plane.kubectl(`get ${words} --show-managed-fields -o json`);
    return (parseExactJson(Buffer.from(text)) as unknown as { items: Item[] }).items;
  };
  const resources = async (more = "") =>
    (await plane.kubectl(`api-resources --verbs=list,watch -o name${more}`))
      .trim()
      .split("\n")
      .filter((name) => name !== "events.events.k8s.io");
  const inventory = async (namespace: string) => {
    const kinds = (await resources(" --namespaced")).filter((name) => name !== "events");
    const items = await list(`${kinds.join()} -n ${namespace}`);
    return items
      .map(({ kind, metadata }) => `${kind} ${metadata.name} ${metadata.uid} ${metadata.deletionTimestamp}`)
      .toSorted();
  };
  const revision = async (): Promise<string> =>
    /"revision":(\d+)/.exec((await plane.litectl("get", "none", "-w=json")).stdout)?.[1] ?? "";

  beforeAll(async () => {
    plane = new ControlPlane();
    const providers = [{ secretbox: { keys: [{ name: "one", secret: randomBytes(32).toString("base64") }] } }];
    const encryption = {
      apiVersion: "apiserver.config.k8s.io/v1",
      kind: "EncryptionConfiguration",
      resources: [{ resources: ["secrets"], providers }],
    };
    writeFileSync(join(plane.dir, "encryption.json"), JSON.stringify(encryption));
    await plane.start(flags);
    await plane.kubectl("apply -f -", clusterObjects);
    await plane.kubectl("wait --for=condition=Established crd --all");
    await plane.kubectl("apply -f -", namespaceObjects("shop", 30_080));
    await plane.kubectl("apply -f -", namespaceObjects("shop-old", 30_081).replace('"replicas":140', '"replicas":1'));
    await plane.kubectl(
      "apply -f -",
      JSON.stringify({ apiVersion: "example.com/v1", kind: "Shop", metadata: { name: "main" } }),
    );
    await vi.waitFor(async () => expect((await list("pods -n shop")).length).toBe(147), slowly);
  }, 300_000);
  afterAll(() => plane[Symbol.asyncDispose]());

  it("runs as kubeadm's static pod, and passes its probes", async () => {
    const { image, command, securityContext, livenessProbe, readinessProbe, startupProbe } = plane.container;
    expect([image, command[0], securityContext]).toEqual([
      "registry.example.com/litecd/etcd:1.2.0",
      "etcd",
      { runAsUser: 0 },
    ]);
    for (const { httpGet } of [livenessProbe, readinessProbe, startupProbe])
      expect((await fetch(plane.metricsUrl + httpGet.path)).status).toBe(200);
  });

  it("decodes every object as the API server returns it", async () => {
    const served = await list(`${(await resources()).join()} -A`);
    const { kvs } = JSON.parse((await plane.litectl("get", "--prefix", "/registry/", "-w=json")).stdout) as {
      kvs: { value: string; mod_revision: number }[];
    };
    const stored = new Map(
      kvs.map(({ value, mod_revision: at }) => [String(at), decodeObject(Buffer.from(value, "base64"))]),
    );
    const compared = new Set<string>();
    for (const {
      metadata: { resourceVersion = "", ...metadata },
      ...item
    } of served) {
      // The object has changed since it was listed, or is encrypted. Definitions are stored in an earlier API version.
      const object = stored.get(resourceVersion);
      if (object === undefined || item.kind === "CustomResourceDefinition") continue;
      // The API server adds this default when it reads.
      if (item.kind === "PersistentVolumeClaim") Object.assign(object["status"] ?? {}, { phase: "Pending" });
      expect.soft(object, `${item.kind} ${metadata.name}`).toEqual({ ...item, metadata });
      compared.add(item.kind);
    }
    expect(compared.size).toBeGreaterThan(35);
    expect([...compared]).toContain("Widget");
  });

  it("prints YAML and JSON that kubectl applies, and summarizes a change", async () => {
    const state = async () =>
      await plane.kubectl("get configmap/settings widget/gear -n shop-old -o jsonpath={..data}{..spec}");
    const before = await state();
    expect(before).toContain("9007199254740993");
    for (const decoding of ["yaml", "k8s"]) {
      let text = "";
      for (const prefix of ["configmaps", "example.com/widgets", "deployments"])
        text += (
          await plane.litectl(
            "get",
            "--prefix",
            `/registry/${prefix}/shop-old/`,
            "--print-value-only",
            "--decode",
            decoding,
          )
        ).stdout;
      await plane.kubectl("delete configmap/settings widget/gear deployment/web -n shop-old");
      await plane.kubectl("apply -f -", text);
      expect(await state()).toBe(before);
    }
    await plane.kubectl("scale deployment web --replicas=3 -n shop-old");
    const history = await plane.litectl(
      "history",
      "--prefix",
      "/registry/deployments/shop-old/web",
      "--values",
      "--decode=yaml",
    );
    expect(history.stdout).toContain(": spec.replicas 5 → 3, revision");
  });

  it("restores a namespace from the backup after its deletion was compacted, and no other", async () => {
    // Chains of owners, which are deleted from the top, so that the garbage collector remembers them.
    for (let at = 0; at < 6; at++) {
      let ownerReferences: object[] = [];
      for (const [apiVersion, kind] of [
        ["example.com/v1", "Widget"],
        ["v1", "Secret"],
        ["v1", "ConfigMap"],
      ]) {
        const metadata = { name: `chain-${at}`, namespace: "shop", ownerReferences };
        const uid = await plane.kubectl(
          "create -f - -o jsonpath={.metadata.uid}",
          JSON.stringify({ apiVersion, kind, metadata }),
        );
        ownerReferences = [{ apiVersion, kind, name: metadata.name, uid }];
      }
    }
    const [before, point] = [await inventory("shop"), await revision()];
    await plane.kubectl("delete deployments,widgets --all -n shop");
    await plane.kubectl("delete namespace/shop namespace/shop-old shop.example.com/main --timeout=300s");
    const terminating =
      (await plane.litectl("history", "/registry/namespaces/shop", "-w=json")).stdout.trim().split("\n").at(-2) ?? "";
    await plane.litectl("compaction", await revision(), "--physical");
    const revert = (to: string) =>
      plane.litectl(
        "revert",
        "--namespace=shop",
        `--to=${to}`,
        `--from-backup=${plane.backupUrl}`,
        `--temp-dir=${plane.dir}`,
      );
    await vi.waitFor(
      async () =>
        expect((await revert(/"revision":(\d+)/.exec(terminating)?.[1] ?? "")).stderr).toContain(
          "is already terminating",
        ),
      slowly,
    );

    await plane.kubectl("create service nodeport other --tcp=80 --node-port=30080");
    expect((await revert(point)).stderr).toContain(
      'the node port 30080 of Service "shop/web" now belongs to Service "default/other"',
    );
    await plane.kubectl("delete service other");

    const restored = await revert(point);
    expect(restored).toMatchObject({ exitCode: 0, stdout: expect.stringContaining("Pod: 147 to restore\n") });
    expect(restored.stdout).toMatch(/transactions \(not atomic\)\n$/);
    // The controllers need this time to do any harm.
    await delay(60_000);
    expect(await inventory("shop")).toEqual(before);
    expect(await plane.kubectl("get secret db -n shop -o jsonpath={.data.password}")).toBe(btoa("hunter2"));
    expect(await plane.kubectl("get namespaces,shop.example.com -o name")).not.toMatch(/shop-old|main/);
    expect(await plane.kubectl("get ipaddresses")).toContain("services/shop/web");
    await plane.kubectl("scale deployment web --replicas=6 -n shop");
    await vi.waitFor(async () => expect((await list("pods -n shop -l app=web")).length).toBe(6), slowly);
  });
});
