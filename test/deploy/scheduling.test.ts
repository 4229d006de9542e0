/**
 * Where the real kube-scheduler places the chart's pods, and which upgrades the chart refuses. The nodes are only API objects, so no
 * container starts.
 */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, beforeAll, describe, expect, it } from "vitest";
import { hasReleasedCommits, lastPlainCommit } from "../cluster/released-version.js";
import { hasNamespaces } from "../support/network/namespaces.js";
import { isInPath } from "../support/programs.js";
import { blocks, hasHelm } from "./chart.js";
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

const install = (values: string, chart = "deploy/helm/litecd"): Promise<string> =>
  cluster.run(`helm install db ${chart} --set image.repository=litecd,storage.className=- --set ${values}`);

/** The user has no permissions outside the namespace. */
const upgrade = (values: string): Promise<string> =>
  cluster.run(`helm upgrade db deploy/helm/litecd --kube-as-user ada --reset-then-reuse-values --set ${values}`);

/** Reports the pods' status as a kubelet would. "+-+" means that db-1 is not ready. */
async function setReady(states: string): Promise<void> {
  const scheduled = `kubectl get pods --field-selector spec.nodeName!= --output name | wc --lines`;
  await expect.poll(() => cluster.run(scheduled), slowly).toBe(`${states.length}`);
  for (const [ordinal, state] of states.split("").entries()) {
    const status = { phase: "Running", conditions: [{ type: "Ready", status: state === "+" ? "True" : "False" }] };
    await cluster.run(`kubectl patch pod db-${ordinal} --subresource status --patch '${JSON.stringify({ status })}'`);
  }
}

const terminating = (): Promise<string> =>
  cluster.run("kubectl get pods --output 'jsonpath={.items[?(@.metadata.deletionTimestamp)].metadata.name}'");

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
      await cluster.run("kubectl create rolebinding ada --clusterrole cluster-admin --user ada");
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

    it.skipIf(!hasReleasedCommits)("refuses to require the spread of members that share a node", async () => {
      const input = execFileSync("git", ["archive", `${lastPlainCommit}:deploy/helm`]);
      execFileSync("tar", ["--extract", "--directory", cluster.cwd], { input });
      await addNodes("a1 a2");
      // That chart cannot request a claim without a class, so it reuses the claims of this one.
      await install("spread=preferred");
      await setReady("+++");
      await cluster.run("helm uninstall db; kubectl delete pods --all --force");
      await install("storage.className=", "./litecd");
      await setReady("+++");
      await expect(upgrade("replicas=3")).rejects.toThrow("--set spread=preferred");
      expect(await cluster.run("kubectl get statefulset db --output 'jsonpath={.metadata.generation}'")).toBe("1");
      await upgrade("spread=preferred");
      await expect(upgrade("spread=required")).rejects.toThrow("members share a node");
    });

    it.each([
      ["-++", "stop db-2 while db-0 is not ready"],
      ["+-+", "stop db-2 while db-1 is not ready"],
      ["-+-++", "stop db-4 while db-0 or db-2 is not ready"],
      ["++-", ""],
      ["---", ""],
      ["-++++", ""],
      ["++", ""],
    ])("with the ready pods %s, refuses a rolling update only if it loses the quorum", async (states, refusal) => {
      await addNodes("a1 a2 a3");
      await install(`replicas=${states.length}`);
      await setReady(states);
      await upgrade("users.shop.root=true");
      const outcome = await upgrade("image.tag=next").then(() => "", String);
      expect(/stop db-.* is not ready/.exec(outcome)?.[0] ?? outcome).toBe(refusal);
    });

    it("repairs an unready pod with the guide's commands before it stops another one", async () => {
      await addNodes("a1 a2 a3");
      await install("replicas=3");
      await setReady("-++");
      const [suspend, change, replace, ...resume] = blocks("kubernetes", "Change the pods' settings", "sh")
        .join("")
        .split("\n");
      await cluster.run(
        `${suspend}; ${change}; kubectl wait statefulset/db --for 'jsonpath={.status.observedGeneration}=3'`,
      );
      await cluster.run(`${replace} --force`);
      await setReady("+++");
      expect(await cluster.run("kubectl get pod db-0 --output yaml")).toContain("memory: 4Gi");
      expect(await terminating()).toBe("");
      await cluster.run(resume.join("\n"));
      await expect.poll(terminating, slowly).toBe("db-2");
    });

    it("removes a user that is set to null with the flag that the guide uses", async () => {
      await install("users.shop.root=true");
      const [command = ""] = blocks("kubernetes", "Declare users", "sh");
      await cluster.run(command.replace("--values users.yaml", "--set users.shop=null"));
      expect(await cluster.run("kubectl get configmap db-members --output yaml")).not.toContain("shop");
    });
  },
);
