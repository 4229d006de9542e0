/** Tests `revert --namespace` on objects in JSON, and `revert` with several prefixes or patterns. */
import { describe, expect, it } from "vitest";
import { op } from "../../../src/client/index.js";
import { onServers } from "./on-servers.js";

const containing = (text: string): string => expect.stringContaining(text) as string;

const ownedBy = (uid: string) => ({ metadata: { ownerReferences: [{ uid, kind: "Owner", name: uid }] } });

onServers((server) => {
  const { run, output, pairs } = server;

  /** Stores an object whose UID is its key. */
  async function put(
    path: string,
    kind: string,
    { metadata = {}, ...body }: { metadata?: object; spec?: object } = {},
  ) {
    const [name, namespace] = path.split("/").toReversed();
    const object = { apiVersion: "v1", kind, metadata: { name, namespace, uid: path, ...metadata }, ...body };
    return (await server.client.put(`/registry/${path}`, JSON.stringify(object))).header.revision;
  }
  const deleteAll = () => server.client.delete({ prefix: "/registry/" });
  const revert = (to: bigint, ...argv: string[]) => run("revert", "--namespace=shop", `--to=${to}`, ...argv);
  const keys = async () => (await pairs()).map((pair) => pair.slice("/registry/".length, pair.indexOf("=")));

  async function changeAll(): Promise<string> {
    const names = ["a/1", "a/x/port", "b/1", "b/x/port", "c/x/port"];
    const { header } = await server.client.txn({ then: names.map((name) => op.put(name, "old")) });
    await server.client.txn({ then: [...names, "b/y/port"].map((name) => op.put(name, "new")) });
    return `--to=${header.revision}`;
  }
  const old = async () =>
    (await pairs())
      .filter((pair) => pair.endsWith("=old"))
      .join(" ")
      .replaceAll("=old", "");

  describe("--namespace", () => {
    it("restores the namespace's objects and nothing else, owners first and the namespace last", async () => {
      await put("namespaces/shop", "Namespace");
      await put("a.example/owned/shop/x", "Owned", ownedBy("namespaces/shop"));
      await put("pods/shop/web", "Pod", ownedBy("replicasets/shop/web"));
      await put("replicasets/shop/web", "ReplicaSet", ownedBy("z.example/apps/shop/web"));
      await put("z.example/apps/shop/web", "App");
      await put("services/endpoints/shop/web", "Endpoints");
      await put("services/specs/shop/web", "Service");
      await put("serviceaccounts/shop/robot", "ServiceAccount");
      await server.client.put("/registry/secrets/shop/db", "k8s:enc:aescbc:v1:key:data");
      await server.client.put("/registry/events/shop/1", '{"apiVersion":"v1","kind":"Event"}', { ttl: 600 });
      for (const other of ["namespaces/shop-2", "pods/shop-2/web", "pods/default/shop", "clusterroles/shop"])
        await put(other, "Other");
      const point = await put("a.example/shop/cluster-wide", "Other");
      await deleteAll();
      const plan = (await revert(point, "--dry-run")).stdout;
      expect(plan).toContain("Pod: 1 to restore\n");
      expect(plan).toContain("Event: 0 to restore, 1 skipped for having a TTL\n");
      expect(plan).toContain('The CustomResourceDefinition "apps.z.example" no longer exists.');
      expect(plan).toMatch(/1 encrypted object can be read only if.*\n.*\nDry run: 9 keys restored/);
      expect(await pairs()).toEqual([]);
      const lines = (await revert(point, "-w=json")).stdout.trim().split("\n");
      expect(lines.flatMap((line) => /^\{"key":"\/registry\/(.*?)"/.exec(line)?.[1] ?? [])).toEqual([
        "serviceaccounts/shop/robot",
        "services/specs/shop/web",
        "z.example/apps/shop/web",
        "replicasets/shop/web",
        "services/endpoints/shop/web",
        "pods/shop/web",
        "secrets/shop/db",
        "namespaces/shop",
        "a.example/owned/shop/x",
      ]);
      expect(await keys()).toHaveLength(9);
    });

    it("writes an object only after a pause behind its owner, and fails if Kubernetes deletes one again", async () => {
      await put("namespaces/shop", "Namespace");
      await server.client.put("/registry/secrets/shop/db", "k8s:enc:aescbc:v1:key:data");
      const owner = { kind: "Secret", name: "db", uid: "unknown" };
      const point = await put("configmaps/shop/copy", "ConfigMap", { metadata: { ownerReferences: [owner] } });
      await deleteAll();
      const reverted = revert(point);
      await expect.poll(keys, { interval: 20 }).toContain("secrets/shop/db");
      const { header } = await server.client.delete("/registry/secrets/shop/db");
      const { exitCode, stdout, stderr } = await reverted;
      expect([exitCode, stderr]).toEqual([1, containing('Kubernetes has deleted "/registry/secrets/shop/db" again')]);
      expect(stdout).not.toContain("OK");
      expect(await server.revisionOf("/registry/namespaces/shop")).toBeGreaterThan(header.revision);
    });

    it("finishes an interrupted restore without changing what exists", async () => {
      await put("namespaces/shop", "Namespace");
      await put("pods/shop/a", "Pod");
      const point = await put("pods/shop/b", "Pod");
      await deleteAll();
      const newer = await put("pods/shop/a", "Pod", { spec: { changed: true } });
      expect((await revert(point)).stdout).toContain("Pod: 1 to restore, 1 existing and left unchanged\n");
      expect([await keys(), await server.revisionOf("/registry/pods/shop/a")]).toEqual([
        ["namespaces/shop", "pods/shop/a", "pods/shop/b"],
        newer,
      ]);
      expect((await revert(point)).stdout).toMatch(/No change\n$/);
    });

    it("refuses a namespace that is missing or terminating, and names the last good revision", async () => {
      const before = await put("namespaces/other", "Namespace");
      await put("namespaces/shop", "Namespace");
      const good = await put("pods/shop/a", "Pod");
      const deleting = { metadata: { deletionTimestamp: "2027-01-08T10:00:00Z" } };
      await put("namespaces/shop", "Namespace", deleting);
      const late = await put("namespaces/shop", "Namespace", deleting);
      await server.client.delete("/registry/pods/shop/a");
      expect(await revert(good)).toMatchObject({ exitCode: 1, stderr: containing("is still terminating") });
      await deleteAll();
      expect(await revert(before)).toMatchObject({ exitCode: 1, stderr: containing("does not exist at revision") });
      expect(await revert(late)).toMatchObject({
        exitCode: 1,
        stderr: containing(`use --to ${good}, the last revision`),
      });
      expect(await pairs()).toEqual([]);
    });

    it.each([
      [{ clusterIP: "10.0.0.7" }, "address 10.0.0.7"],
      [{ clusterIP: "10.0.0.8", clusterIPs: ["10.0.0.8", "fd00::7"] }, "address fd00::7"],
      [{ ports: [{ port: 1 }, { nodePort: 30_002 }] }, "node port 30002"],
      [{ healthCheckNodePort: 30_001 }, "node port 30001"],
      [{ clusterIP: "None", ports: [{ port: 30_001 }] }, undefined],
    ])("checks its Services against another with %j", async (spec, conflict) => {
      await put("namespaces/shop", "Namespace");
      await put("services/specs/shop/headless", "Service", { spec: { clusterIP: "None" } });
      const own = {
        clusterIP: "10.0.0.7",
        clusterIPs: ["10.0.0.7", "fd00::7"],
        ports: [{ nodePort: 30_001 }],
        healthCheckNodePort: 30_002,
      };
      const point = await put("services/specs/shop/web", "Service", { spec: own });
      await deleteAll();
      await put("services/specs/other/db", "Service", { spec });
      const { stderr } = await revert(point);
      expect(/the (.*) of Service "shop\/web" now belongs to Service "other\/db"/.exec(stderr)?.[1]).toBe(conflict);
      expect(await keys()).toHaveLength(conflict === undefined ? 4 : 1);
    });

    it("names the volumes and owners that do not come back, under another --etcd-prefix too", async () => {
      await put("x/namespaces/shop", "Namespace");
      await put("x/persistentvolumeclaims/shop/lost", "PersistentVolumeClaim", { spec: { volumeName: "gone" } });
      await put("x/persistentvolumeclaims/shop/retained", "PersistentVolumeClaim", { spec: { volumeName: "disk" } });
      const point = await put("x/pods/shop/mirror", "Pod", ownedBy("node"));
      await deleteAll();
      await put("x/persistentvolumes/disk", "PersistentVolume", {
        spec: { claimRef: { uid: "x/persistentvolumeclaims/shop/retained" } },
      });
      const { stdout } = await revert(point, "/registry/x");
      expect(stdout.match(/.* has lost its PersistentVolume "\w+"/g)).toEqual([
        'PersistentVolumeClaim "shop/lost" has lost its PersistentVolume "gone"',
      ]);
      expect(stdout).toContain('Objects that belong to "Owner/node" are deleted again unless');
    });
  });

  describe("several selections", () => {
    it("reverts overlapping prefixes in one transaction", async () => {
      const lines = (await server.jsonLines("revert", "--prefix", "c/", "a/", "a/x/", await changeAll())) as {
        revision: number;
      }[];
      expect([await old(), lines.length, new Set(lines.map(({ revision }) => revision)).size]).toEqual([
        "a/1 a/x/port c/x/port",
        3,
        1,
      ]);
    });

    it("reverts and deletes only the keys that match a pattern", async () => {
      await output("revert", "--pattern", "[ab]/*/port", "b/1", "--delete-new", await changeAll());
      expect([await old(), await server.client.get("b/y/port")]).toEqual(["a/x/port b/1 b/x/port", undefined]);
    });

    it.each([
      [["--prefix", "a/", "typo/"], 1, 'no key begins with "typo/"'],
      [["--pattern", "a/*", "*/typo"], 1, 'no key matches "*/typo"'],
      [["--prefix", "a/", ""], 128, "one prefix is empty"],
      [["--pattern", "a/["], 128, "without a closing ]"],
      [["--pattern", "--prefix", "a/"], 128, "cannot be set at the same time"],
      [["--namespace="], 128, 'invalid name "" for --namespace'],
      [["--namespace=a", "--namespace=b"], 128, "give one namespace"],
      [["--namespace=shop", "--delete-new"], 128, "--delete-new requires --prefix or --pattern"],
    ])("writes nothing for %j", async (argv, exitCode, message) => {
      expect(await run("revert", ...argv, await changeAll())).toMatchObject({ exitCode, stderr: containing(message) });
      expect(await old()).toBe("");
    });
  });
});
