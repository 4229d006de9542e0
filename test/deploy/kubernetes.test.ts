/**
 * Installs the Helm chart on a real kube-apiserver that stores its state in litecd. A real controller manager creates the pods and volume
 * claims. There is no kubelet, so the pods never run: chart-cluster.test.ts runs their commands.
 */
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { litecd } from "../support/member.js";
import { hasNamespaces, Network } from "../support/network/namespaces.js";
import { isInPath } from "../support/programs.js";
import { chart, hasHelm } from "./chart.js";
import { succeeded } from "./containers.js";

const kubeconfig = {
  apiVersion: "v1",
  kind: "Config",
  clusters: [{ name: "test", cluster: { server: "https://10.0.0.1:6443", "certificate-authority": "apiserver.crt" } }],
  users: [{ name: "test", user: { token: "test" } }],
  contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
  "current-context": "test",
};

const canRun = hasHelm && hasNamespaces && isInPath("kube-apiserver");
const slowly = { timeout: 120_000, interval: 1000 };

it.skipIf(!canRun)("installs and scales the chart under the restricted policy", { timeout: 600_000 }, async () => {
  const cwd = mkdtempSync(join(tmpdir(), "litecd-kubernetes-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  writeFileSync(join(cwd, "accounts.key"), privateKey.export({ type: "sec1", format: "pem" }));
  writeFileSync(join(cwd, "tokens.csv"), "test,admin,admin,system:masters\n");
  writeFileSync(join(cwd, "kubeconfig"), JSON.stringify(kubeconfig), { mode: 0o600 });
  await using network = await Network.create();
  const machine = await network.machine("10.0.0.1");
  const options = { cwd, env: { HOME: cwd, KUBECONFIG: join(cwd, "kubeconfig") } };
  const run = (line: string, ...rest: string[]): Promise<string> =>
    succeeded(machine.run([...line.split(" "), ...rest], options));

  machine.spawn([litecd.command, ...litecd.args, "--data-dir=data"], options);
  const apiserver = [
    "kube-apiserver",
    "--etcd-servers=http://127.0.0.1:2379",
    "--advertise-address=10.0.0.1",
    "--cert-dir=.",
    "--token-auth-file=tokens.csv",
    "--service-cluster-ip-range=10.1.0.0/24",
    "--service-account-issuer=test",
    "--service-account-key-file=accounts.key",
    "--service-account-signing-key-file=accounts.key",
  ];
  machine.spawn(apiserver, options);
  await expect.poll(() => run("kubectl get --raw /readyz"), slowly).toBe("ok");
  const controllers = "--controllers=statefulset,serviceaccount,disruption,pvc-protection";
  machine.spawn(["kube-controller-manager", "--kubeconfig=kubeconfig", "--leader-elect=false", controllers], options);
  await run("kubectl create namespace shop");
  await run("kubectl label namespace shop pod-security.kubernetes.io/enforce=restricted");

  const list = async (kind: string, field: string): Promise<string[]> =>
    (await run(`kubectl --namespace shop get ${kind} --output jsonpath={.items[*].${field}}`)).split(" ");
  const notes = await run("helm install store --namespace shop --set image.repository=litecd", chart);
  expect(notes).toContain("kubectl --namespace shop exec store-0 -- litecd init --no-serve");
  await expect.poll(() => list("pods", "metadata.name"), slowly).toEqual(["store-0", "store-1", "store-2"]);
  const pods = await list("pods", "metadata.uid");
  await expect.poll(() => list("poddisruptionbudgets", "status.desiredHealthy"), slowly).toEqual(["2"]);

  const guide = readFileSync(new URL("../../docs/guides/deployment.md", import.meta.url), "utf8");
  await run("kubectl config set-context --current --namespace shop");
  for (const [index, command] of (guide.match(/^kubectl create secret .*join-token.*/gm) ?? []).entries()) {
    writeFileSync(join(cwd, "join-token"), `token ${index}`);
    await run("sh -c", command);
  }
  expect(await run("kubectl get secret litecd-join-token --output jsonpath={.data.join-token}")).toBe(btoa("token 1"));

  expect(await run("helm upgrade store --namespace shop --reuse-values --set replicas=5", chart)).not.toContain("init");
  await expect.poll(() => list("pods", "metadata.name"), slowly).toHaveLength(5);
  expect((await list("pods", "metadata.uid")).slice(0, 3)).toEqual(pods);
  expect(await list("controllerrevisions", "revision")).toEqual(["1"]);

  await run("helm upgrade store --namespace shop --reuse-values --set replicas=0", chart);
  await expect.poll(() => list("pods", "metadata.name"), slowly).toEqual([""]);
  await run("helm uninstall store --namespace shop");
  const claims = "persistentvolumeclaims --selector app.kubernetes.io/instance=store";
  expect(await list(claims, "metadata.name")).toEqual([0, 1, 2, 3, 4].map((ordinal) => `member-store-${ordinal}`));
});
