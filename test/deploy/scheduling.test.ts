/** Where the real kube-scheduler places the chart's pods. The nodes are only API objects, so no container starts. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeAll, describe, expect, it } from "vitest";
import { hasNamespaces } from "../support/network/namespaces.js";
import { isInPath } from "../support/programs.js";
import { hasHelm } from "./chart.js";
import { Kubernetes, slowly } from "./kubernetes.js";

let cluster: Kubernetes;
const zoneKey = "topology.kubernetes.io/zone";

async function create(items: readonly object[]): Promise<void> {
  writeFileSync(join(cluster.cwd, "objects.json"), JSON.stringify({ apiVersion: "v1", kind: "List", items }));
  await cluster.run("kubectl create --filename objects.json");
}

/** The first letter of a node's name is its zone. The node "tainted" stands for a control plane. */
async function addNodes(names: string): Promise<void> {
  const resources = { cpu: "16", memory: "64Gi", pods: "100" };
  await create(
    names.split(" ").map((name) => ({
      apiVersion: "v1",
      kind: "Node",
      metadata: { name, labels: { "kubernetes.io/hostname": name, [zoneKey]: name[0] } },
      spec: { taints: name === "tainted" ? [{ key: "control-plane", effect: "NoSchedule" }] : [] },
      status: { capacity: resources, allocatable: resources },
    })),
  );
  await cluster.run(`kubectl taint nodes ${names} node.kubernetes.io/not-ready-`);
}

/** Returns the numbers of pods in the domains that have any, and the number of pods that the spread constraint has rejected. */
async function placement(values: string): Promise<{ placed: string; rejected: number }> {
  const template = "{range .items[*]}{.spec.nodeName}|{.status.conditions[0].message}{'\\n'}{end}";
  const pods = (await cluster.run(`kubectl get pods --output "jsonpath=${template}"`)).split("\n");
  const domains = pods.map((pod) => /^\w*/.exec(pod)?.[0].slice(0, values.includes(zoneKey) ? 1 : undefined));
  const counts = [...new Set(domains)].filter(Boolean).map((one) => domains.filter((other) => other === one).length);
  const rejected = pods.filter((pod) => /^\|.*topology spread/.test(pod)).length;
  return { placed: counts.toSorted((a, b) => b - a).join(" "), rejected };
}

const install = (values: string): Promise<string> =>
  cluster.run(`helm install db deploy/helm/litecd --set image.repository=litecd,storage.className=- --set ${values}`);

describe.skipIf(!hasHelm || !hasNamespaces || !isInPath("kube-scheduler"))(
  "the scheduler",
  { timeout: 300_000 },
  () => {
    beforeAll(async () => {
      cluster = await Kubernetes.start("scheduler");
      // The claims must bind to volumes that were made by hand, although there is a default class.
      const annotations = { "storageclass.kubernetes.io/is-default-class": "true" };
      const metadata = { name: "default", annotations };
      const spec = { capacity: { storage: "20Gi" }, accessModes: ["ReadWriteOnce"], hostPath: { path: "/unused" } };
      await create([
        { apiVersion: "storage.k8s.io/v1", kind: "StorageClass", metadata, provisioner: "example.org/none" },
        ...[0, 1, 2, 3, 4].map((at) => ({
          apiVersion: "v1",
          kind: "PersistentVolume",
          metadata: { name: `v${at}` },
          spec,
        })),
      ]);
      return () => cluster[Symbol.asyncDispose]();
    }, 900_000);

    afterEach(async () => {
      await cluster.run("helm uninstall db; kubectl delete pods --all --force; kubectl delete nodes --all");
    }, 120_000);

    it.each([
      ["a1", "replicas=1", "1", 0],
      ["a1", "replicas=3", "1", 2],
      ["a1 a2 tainted", "replicas=3", "1 1", 1],
      ["a1 a2 b1 b2", `topologyKey=${zoneKey}`, "1 1", 1],
      ["a1", "spread=preferred", "3", 0],
      ["a1 b1 c1", "replicas=5", "2 2 1", 0],
      ["a1 a2 b1 b2 c1 c2", `replicas=5,topologyKey=${zoneKey}`, "2 2 1", 0],
      ["a1 a2 a3 a4 a5 tainted", "replicas=5", "1 1 1 1 1", 0],
    ])("on the nodes %s with %s places %s pods, and leaves %d Pending", async (nodes, values, placed, rejected) => {
      await addNodes(nodes);
      await install(values);
      await expect.poll(() => placement(values), slowly).toEqual({ placed, rejected });
    });

    it("places the third pod when a third node appears", async () => {
      await addNodes("a1 a2");
      await install("replicas=3");
      await expect.poll(() => placement(""), slowly).toEqual({ placed: "1 1", rejected: 1 });
      await addNodes("a3");
      await expect.poll(() => placement(""), slowly).toEqual({ placed: "1 1 1", rejected: 0 });
    });
  },
);
