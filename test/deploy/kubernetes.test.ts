/** Installs and operates the Helm chart on the cluster of kubernetes.ts, mostly with the commands of the guides. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeAll, beforeEach, describe, expect, it, vi } from "vitest";
import { firstBackupCommit, hasReleasedCommits } from "../cluster/released-version.js";
import { hasNamespaces } from "../support/network/namespaces.js";
import { isInPath } from "../support/programs.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { blocks, chart, hasHelm } from "./chart.js";
import { parseVoters, succeeded } from "./containers.js";
import { Kubernetes, slowly } from "./kubernetes.js";

let cluster: Kubernetes;
let namespace = "";
let namespaces = 0;
const run = (script: string): Promise<string> => cluster.run(script);
const install = "helm install db deploy/helm/litecd --set image.repository=litecd";
const upgrade = "helm upgrade db deploy/helm/litecd --reuse-values";

/** Runs the commands of a section. There is no real kubelet, so `kubectl exec` goes directly to the container. */
async function follow(guide: string, heading: string, count = Infinity): Promise<void> {
  for (const line of blocks(guide, heading, "sh").slice(0, count).join("").trim().split("\n")) {
    const [, pod, command = ""] = /^kubectl exec (\S+) -- (.*)/.exec(line) ?? [];
    await (pod === undefined ? run(line) : exec(pod, command));
  }
}

function exec(pod: string, command: string): Promise<string> {
  return succeeded(cluster.container(pod).container.exec(command.split(" ")));
}

/** Waits for a Secret, and returns its values. */
async function secret(name: string): Promise<Record<string, string>> {
  const text = await vi.waitFor(() => run(`kubectl get secret ${name} --output 'jsonpath={.data}'`), slowly);
  return Object.fromEntries(Object.entries<string>(JSON.parse(text)).map(([key, value]) => [key, atob(value)]));
}

/** Runs litectl with nothing but the files of a Secret. */
async function as(name: string, args: string): Promise<string> {
  const directory = cluster.engine.volume(`mounted-${name}`);
  for (const [key, value] of Object.entries(await secret(name)))
    writeFileSync(join(directory, key), value, { mode: 0o600 });
  const flags = '--endpoints "$(cat endpoints)" --cacert ca.crt --cert tls.crt --key tls.key --command-timeout 20s';
  return run(`cd ${directory}; litectl ${flags} ${args}`);
}

async function voters(root = "db-root"): Promise<Record<string, string>> {
  return parseVoters(await as(root, "member list"));
}

function logged(pod: string, text: string, container = "agent"): Promise<void> {
  return expect.poll(() => cluster.logs(pod, container), slowly).toContain(text);
}

async function loseVolumes(...pods: string[]): Promise<void> {
  await run(`kubectl delete pvc ${pods.map((pod) => `member-${pod}`).join(" ")} --wait=false`);
  await run(`kubectl delete pod ${pods.join(" ")}`);
}

function allReady(): Promise<void> {
  return expect.poll(() => cluster.pods.filter(({ isReady }) => isReady).length, slowly).toBe(3);
}

/** Installs the released chart, which is in the folder litecd. */
async function installByHand(): Promise<void> {
  await run("helm install db ./litecd --set image.repository=litecd");
  await vi.waitFor(() => cluster.container("db-0"), slowly);
  await exec("db-0", "litecd init --no-serve");
  writeFileSync(join(cluster.cwd, "join-token"), await exec("db-0", "cat data/join-token"));
  // The second command replaces the token.
  const steps = blocks("../reference/helm-chart", "Without the agent", "sh").join("");
  await run(steps.match(/^kubectl create secret.*/gm)?.join("\n") ?? "false");
  await allReady();
}

async function expectNoCluster(reason: string): Promise<void> {
  await logged("db-0", reason);
  await logged("db-0", "waiting to join", "litecd");
  expect(await exec("db-0", "ls -A")).toBe("");
}

describe.skipIf(!hasHelm || !hasNamespaces || !isInPath("kube-apiserver"))("the chart", { timeout: 900_000 }, () => {
  beforeAll(async () => {
    cluster = await Kubernetes.start();
    return () => cluster[Symbol.asyncDispose]();
  }, 900_000);

  beforeEach(async () => {
    namespace = `test${++namespaces}`;
    await run(`kubectl create namespace ${namespace}; kubectl config set-context --current --namespace ${namespace}`);
    await run(`kubectl label namespace ${namespace} pod-security.kubernetes.io/enforce=restricted`);
  }, 60_000);

  afterEach(async ({ task }) => {
    for (const { object, containers } of task.result?.state === "fail" ? cluster.pods : [])
      for (const { spec, runs } of containers)
        console.error(object.metadata?.name, spec.name, runs.at(-1)?.output().slice(-2500));
    await run(`kubectl delete namespace ${namespace} --wait=false; kubectl delete statefulset --all`);
    await vi.waitUntil(() => cluster.pods.length === 0, slowly);
  }, 180_000);

  it("installs unattended, serves declared users, scales, and follows a CA rotation", async () => {
    await run(blocks("deployment", "Kubernetes", "sh").slice(0, 2).join(""));
    // The Secret must exist when `--wait` returns.
    expect(readFileSync(join(cluster.cwd, "admin.json"), "utf8")).toContain("PRIVATE KEY");
    expect(Object.keys(await voters()).toSorted()).toEqual(["db-0", "db-1", "db-2"]);
    expect(await exec("db-1", "id --user")).toBe(isInPath("buildah") ? "1000\n" : "0\n");
    expect((await cluster.container("db-1").container.exec(["touch", "/var/x"])).stderr).toContain("Read-only");
    const pods = await run("kubectl get pods --output 'jsonpath={.items[*].metadata.uid}'");

    const agent = `--as system:serviceaccount:${namespace}:db-members-agent`;
    const can = async (what: string): Promise<string> =>
      (await cluster.try(`kubectl auth can-i ${what}`)).stdout.trim();
    for (const what of ["get secret/other", "list secrets", "create secrets", "delete configmap/db-members-bootstrap"])
      expect(await can(`${what} ${agent}`), what).toBe("no");
    expect(await can(`get secret/db-root ${agent}`)).toBe("yes");
    expect(await can(`get secret/db-root --as system:serviceaccount:${namespace}:default`)).toBe("no");

    writeFileSync(join(cluster.cwd, "users.yaml"), blocks("kubernetes", "Declare users", "yaml").join(""));
    await follow("kubernetes", "Declare users", 1);
    expect(await as("db-user-shop", "put /shop/open yes")).toBe("OK");
    await expect(as("db-user-shop", "put /config/a b")).rejects.toThrow("permission denied");

    const before = await secret("db-user-shop");
    await as("db-root", "cert rotate-ca --yes");
    await expect.poll(async () => (await secret("db-user-shop"))["ca.crt"], slowly).not.toBe(before["ca.crt"]);
    await as("db-root", "cert rotate-ca --finish --yes");
    expect(await as("db-user-shop", "get /shop/open --print-value-only")).toBe("yes");

    // The new members need the token that has replaced the revoked one.
    await follow("kubernetes", "Scale up");
    expect(Object.keys(await voters())).toHaveLength(5);
    expect(await run("kubectl get pods --output 'jsonpath={.items[*].metadata.uid}'")).toContain(pods);
    await expect(run(`${upgrade} --set replicas=3`)).rejects.toThrow("db-3 is still a member");
    for (const member of ["db-4", "db-3"]) await vi.waitFor(() => as("db-root", `member remove ${member}`), slowly);
    await run(
      blocks("kubernetes", "Scale down", "sh")
        .join("")
        .replaceAll(/^ *litectl.*/gm, ""),
    );

    await follow("kubernetes", "Applications without a certificate");
    await run("kubectl rollout status statefulset/db");
    await expect.poll(() => secret("db-user-shop"), slowly).toHaveProperty("password");
    const { username, password, "ca.crt": ca = "" } = await secret("db-user-shop");
    writeFileSync(join(cluster.cwd, "ca.crt"), ca);
    const login = `litectl --endpoints https://db.${namespace}.svc:2379 --cacert ca.crt --user ${username}:${password}`;
    expect(await run(`${login} get /shop/open --print-value-only`)).toBe("yes");

    await run(`${upgrade} --set users.shop.enabled=false`);
    await expect.poll(() => as("db-root", "user list"), slowly).toBe("root");
  });

  it("changes nothing when applied again, heals lost volumes, and never bootstraps a second time", async () => {
    const apply = `${install.replace("install", "template")} --namespace ${namespace} | kubectl apply --filename -`;
    await run(apply);
    await allReady();
    await as("db-root", "put colour blue");
    const versions = "kubectl get configmaps,secrets,pods --output 'jsonpath={.items[*].metadata.resourceVersion}'";
    const [state, members] = [await run(versions), await voters()];
    const prune = "--prune --selector app.kubernetes.io/instance=db";
    expect(await run(`${apply} ${prune}`)).not.toMatch(/created|pruned/);
    expect(await run(versions)).toBe(state);

    await run("kubectl delete secret db-root db-join-token; kubectl delete configmap db-members-bootstrap");
    await loseVolumes("db-0");
    await expect.poll(async () => (await voters())["db-0"] ?? members["db-0"], slowly).not.toBe(members["db-0"]);
    await allReady();
    expect(await as("db-root", "get colour --print-value-only")).toBe("blue");

    await loseVolumes("db-0", "db-1");
    await expectNoCluster("waits to join the cluster");
    await follow("kubernetes-recovery", "Recover from a surviving volume");
    await allReady();
    expect(Object.keys(await voters())).toHaveLength(3);
    expect(await as("db-root", "get colour --print-value-only")).toBe("blue");

    await run(apply.replace("kubectl apply", "kubectl delete --cascade=foreground"));
    await run("kubectl delete pvc --all; kubectl delete secret db-root db-join-token");
    await run(apply);
    await expectNoCluster("waits to join the cluster");
  });

  it("finishes every recovery procedure although a node never responds, and derives the quota from the claims", async () => {
    await run(`${install} --set storage.size=1.2Gi --wait`);
    await as("db-root", "put colour blue");
    const members = await voters();
    const quotas = async () => (await as("db-root", "endpoint status --write-out json")).match(/(?<=Quota":)\d+/g);
    await expect.poll(quotas, slowly).toEqual(Array(3).fill(`${Math.floor(0.3 * 2 ** 30)}`));

    // Only the kubelet is lost at first. The old process remains the member for as long as it responds.
    const machine = cluster.abandon("db-1");
    await follow("kubernetes-recovery", "Replace a volume");
    await logged("db-1", "waiting to join", "litecd");
    expect(await run("kubectl get pvc member-db-1 --no-headers")).not.toContain("Terminating");
    await machine.remove();
    await allReady();
    expect((await voters())["db-1"]).not.toBe(members["db-1"]);
    await expect.poll(() => exec("db-1", "cat data/volume-size"), slowly).toBe("1288490189\n");

    const replaced = await voters();
    await cluster.abandon("db-1").remove();
    await follow("kubernetes-recovery", "Move a pod off a lost node");
    await allReady();
    expect(await voters()).toEqual(replaced);

    for (const pod of ["db-0", "db-1"]) await cluster.abandon(pod).remove();
    await follow("kubernetes-recovery", "Recover from a surviving volume");
    const replace = blocks("kubernetes-recovery", "Replace a volume", "sh").join("");
    await run(replace + replace.replaceAll("db-1", "db-0"));
    await allReady();
    expect(await as("db-root", "get colour --print-value-only")).toBe("blue");

    await cluster.abandon("db-1").remove();
    const [stop = "", force, rest] = blocks("kubernetes-recovery", "Start over", "sh");
    await expect(run(stop)).rejects.toThrow("timed out");
    await run(`${force}${rest}`);
    expect(await as("db-root", "get colour")).toBe("");
  });

  it("runs a single member with a UID that the image lacks, resumes after a reinstall, and restores a backup", async () => {
    const values = {
      replicas: 1,
      podSecurityContext: { runAsUser: 1_000_680_000, fsGroup: 1_000_680_000 },
      extraVolumes: [{ name: "backup", persistentVolumeClaim: { claimName: "backup" } }],
      extraVolumeMounts: [{ name: "backup", mountPath: "/var/lib/backup" }],
      backup: { url: "file:///var/lib/backup/db", recipients: [await run("age-keygen | tee key.txt | age-keygen -y")] },
      users: { shop: { prefixes: { "": "readwrite" } } },
    };
    const spec = { accessModes: ["ReadWriteMany"], resources: { requests: { storage: "1Gi" } } };
    const claim = { apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: { name: "backup" }, spec };
    writeFileSync(join(cluster.cwd, "single.json"), JSON.stringify(values));
    await run(`echo '${JSON.stringify(claim)}' | kubectl create --filename -`);
    await run(`${install} --values single.json --wait; kubectl get secret db-root db-user-shop`);
    await as("db-user-shop", "put colour blue");
    const credentials = await secret("db-user-shop");
    writeFileSync(join(cluster.cwd, "ca.json"), await exec("db-0", "cat data/pki/ca.json"));

    await run(`helm uninstall db --wait --cascade foreground; ${install} --values single.json --wait`);
    expect(await as("db-user-shop", "get colour --print-value-only")).toBe("blue");
    await vi.waitFor(() => as("db-root", "backup status"), slowly);

    await run(`${upgrade} --set restore.url=${values.backup.url},restore.secretName=db-restore`);
    await loseVolumes("db-0");
    await expectNoCluster("waits to join the cluster");
    await follow("kubernetes-recovery", "Install from a backup");
    await follow("kubernetes-recovery", "Start over");
    await logged("db-0", "Restored revision 2");
    expect(await secret("db-user-shop")).toEqual(credentials);
    expect(await as("db-user-shop", "get colour --print-value-only")).toBe("blue");

    await run(`${upgrade} --set restore.url=,restore.secretName=`);
    await follow("kubernetes-recovery", "Start over");
    expect(await as("db-user-shop", "get colour")).toBe("");
  });

  it("finishes an installation whose values are corrected, and protects the claims from Argo CD", async () => {
    await run(`${install} --set env.ETCD_ELECTION_TIMEOUT=soon`);
    await logged("db-0", "reports that its volume is empty");
    await run(`${upgrade} --set env.ETCD_ELECTION_TIMEOUT=1000 --wait`);
    expect(Object.keys(await voters())).toHaveLength(3);
    const annotations = () => run("kubectl get pvc --output 'jsonpath={.items[*].metadata.annotations}'");
    await expect.poll(async () => (await annotations()).match(/Prune=false/g), slowly).toHaveLength(3);
  });

  it("finishes a bootstrap from an etcd snapshot with authentication, although the agent is killed repeatedly", async () => {
    const etcdctl = `${realEtcdDirectory}/etcdctl --endpoints 127.0.0.1:2379`;
    const etcd = cluster.engine.operator.spawn([`${realEtcdDirectory}/etcd`], { cwd: cluster.cwd });
    await vi.waitFor(() => run(`${etcdctl} put colour blue`), slowly);
    await run(
      `${etcdctl} user add root:secret; ${etcdctl} auth enable; ${etcdctl} --user root:secret snapshot save etcd.db`,
    );
    await etcd.stop();
    const values = {
      restore: { snapshot: "/var/lib/snapshot/etcd.db" },
      extraVolumes: [{ name: "snapshot", secret: { secretName: "snapshot" } }],
      extraVolumeMounts: [{ name: "snapshot", mountPath: "/var/lib/snapshot" }],
    };
    writeFileSync(join(cluster.cwd, "snapshot.json"), JSON.stringify(values));
    await run(`kubectl create secret generic snapshot --from-file etcd.db; ${install} --values snapshot.json`);
    // Each attempt gets further, until one has bootstrapped the cluster.
    let kills = 0;
    for (; !(await cluster.try("kubectl get configmap db-members-bootstrap")).stdout; kills++) {
      const agent = await vi.waitFor(
        () => {
          const last = cluster.container("db-0", "agent").runs[kills];
          expect(last?.output()).toMatch(/running a command|bootstrapped|wrote a Secret/);
          return last;
        },
        { ...slowly, interval: 20 },
      );
      await sleep(kills * 150);
      await agent?.stop();
    }
    await allReady();
    expect(kills).toBeGreaterThan(1);
    expect(await as("db-root", "get colour --print-value-only")).toBe("blue");
  });

  it("works as a dependency, with a user or in plaintext", async () => {
    const parent = join(cluster.cwd, "shop");
    const [dependencies, values = ""] = blocks("kubernetes", "Use the chart as a dependency", "yaml");
    cpSync(chart, join(parent, "charts/litecd"), { recursive: true });
    mkdirSync(join(parent, "templates"));
    writeFileSync(join(parent, "Chart.yaml"), `apiVersion: v2\nname: shop\nversion: 1.0.0\n${dependencies}`);
    writeFileSync(join(parent, "values.yaml"), values);
    const service = "apiVersion: v1\nkind: Service\nmetadata: {name: {{ .Release.Name }}}\nspec: {ports: [{port: 80}]}";
    writeFileSync(join(parent, "templates/service.yaml"), service);
    await run("helm dependency build shop; helm install shop shop --wait");
    expect(Object.keys(await voters("shop-litecd-root"))).toHaveLength(3);
    expect(await as("shop-litecd-user-shop", "put /shop/open yes")).toBe("OK");

    const plaintext = `litectl --endpoints http://shop-litecd.${namespace}.svc:2379 --command-timeout 20s`;
    await run("helm upgrade shop shop --set litecd.users.shop.enabled=false,litecd.insecurePlaintext=true --wait");
    await run("kubectl rollout status statefulset/shop");
    expect(await run(`${plaintext} get /shop/open --print-value-only`)).toBe("yes");
    const python = `import etcd3; print(etcd3.client("shop-litecd.${namespace}.svc").get("/shop/open")[0])`;
    expect(await run(`/usr/bin/python3 -c '${python}'`)).toBe("b'yes'");
    await expect(run(`${plaintext} token create`)).rejects.toThrow("a plaintext connection cannot manage");
  });

  describe.skipIf(!hasReleasedCommits)("of a released version", () => {
    beforeAll(() => {
      const archive = execFileSync("git", ["archive", `${firstBackupCommit}:deploy/helm`]);
      execFileSync("tar", ["--extract", "--directory", cluster.cwd], { input: archive });
    });

    it("upgrades in place, but not with --reuse-values", async () => {
      await installByHand();
      const old = cluster.engine.client(await exec("db-0", "cat data/admin.json"), `db.${namespace}.svc`);
      await old("put", "colour", "blue");
      const [members, token] = [parseVoters(await old("member", "list")), await secret("db-join-token")];
      await expect(run(upgrade)).rejects.toThrow("--reset-then-reuse-values");
      await run(`${upgrade.replace("--reuse", "--reset-then-reuse")} --wait; kubectl rollout status statefulset/db`);
      expect(await voters()).toEqual(members);
      expect(await secret("db-join-token")).toEqual(token);
      expect(await old("get", "colour")).toBe("colour\nblue\n");
      expect(await run("kubectl get configmap db-members-bootstrap --output yaml")).not.toContain("quota");
      await run("helm rollback db --wait; kubectl rollout status statefulset/db");
      expect(parseVoters(await old("member", "list"))).toEqual(members);
    });

    it("counts as bootstrapped, even if its volumes and its Secret were lost before the upgrade", async () => {
      await installByHand();
      await run("helm upgrade db ./litecd --reuse-values --set replicas=0");
      await run("kubectl delete pvc --all; kubectl delete secret db-join-token");
      await run(install.replace("install", "upgrade"));
      await expectNoCluster("was installed without automatic bootstrap");
    });
  });
});
