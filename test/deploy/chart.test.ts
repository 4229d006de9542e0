/** The Helm chart renders valid objects, and refuses invalid values. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { StatefulSet } from "kubernetes-models/apps/v1";
import { NetworkPolicy } from "kubernetes-models/networking.k8s.io/v1";
import { PodDisruptionBudget } from "kubernetes-models/policy/v1";
import { Role, RoleBinding } from "kubernetes-models/rbac.authorization.k8s.io/v1";
import { ConfigMap, Secret, Service, ServiceAccount } from "kubernetes-models/v1";
import { describe, expect, it, onTestFinished } from "vitest";
import { parse } from "yaml";
import { firstBackupCommit, hasReleasedCommits, previousCommit } from "../cluster/released-version.js";
import { litecd } from "../support/member.js";
import { isInstalled } from "../support/programs.js";
import { chart, findStatefulSet, hasHelm, type Rendered, render } from "./chart.js";

const alerts = readFileSync(`${chart}/../../monitoring/alerts.yml`, "utf8");

const names = (objects: Rendered[]): string[] => objects.map(({ kind, metadata }) => `${kind}/${metadata.name}`);

function temporaryDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), "litecd-chart-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

it("has the current alerts in the chart; npm run man copies them", () => {
  expect(readFileSync(`${chart}/files/alerts.yml`, "utf8")).toBe(alerts);
});

describe.skipIf(!hasHelm)("the Helm chart", () => {
  it("passes helm lint", () => {
    execFileSync("helm", ["lint", "--strict", chart, "--set=image.repository=litecd"]);
  });

  it("renders objects that conform to their schemas, with the given values", () => {
    const pod = {
      imagePullSecrets: [{ name: "registry" }],
      nodeSelector: { disk: "ssd" },
      tolerations: [{ operator: "Exists" }],
      affinity: { nodeAffinity: {} },
      priorityClassName: "high",
      serviceAccountName: "backup",
    };
    const env = { ETCD_QUOTA_BACKEND_BYTES: 8 * 2 ** 30, ETCD_LOG_LEVEL: "warn" };
    const storage = { size: "1Gi", className: "fast" };
    const objects = render({
      ...pod,
      env,
      storage,
      tokenSecret: "mine",
      tls: { extraNames: ["example.org"] },
      networkPolicy: { enabled: true },
    });
    const access = { ServiceAccount, Secret, Role, RoleBinding, NetworkPolicy };
    const models = { Service, ConfigMap, PodDisruptionBudget, StatefulSet, ...access };
    expect(new Set(objects.map(({ kind }) => kind))).toEqual(new Set(Object.keys(models)));
    for (const object of objects) new models[object.kind as keyof typeof models](object as never).validate();
    const { template, volumeClaimTemplates } = findStatefulSet(objects);
    expect(template.spec).toMatchObject(pod);
    expect(template.spec?.volumes?.[0]).toMatchObject({ secret: { secretName: "mine", optional: true } });
    expect(template.spec?.containers[0]?.env).toEqual(
      expect.arrayContaining([
        { name: "ETCD_QUOTA_BACKEND_BYTES", value: "8589934592" },
        { name: "ETCD_LOG_LEVEL", value: "warn" },
        { name: "ETCD_TLS_SAN", value: "store,store.shop,store.shop.svc,store.shop.svc.cluster.local,example.org" },
      ]),
    );
    expect(volumeClaimTemplates).toMatchObject([
      { spec: { storageClassName: "fast", resources: { requests: { storage: "1Gi" } } } },
    ]);
  });

  it.each([
    [{ replicaCount: 5 }, "replicaCount"],
    [{ storage: { class: "fast" } }, "class"],
    [{ monitoring: { enabled: true } }, "enabled"],
    [{ tls: { enabled: false } }, "enabled"],
    [{ replicas: -1 }, "replicas"],
    [{ image: {} }, "image.repository is not set"],
    [{ env: { ETCD_DATA_DIR: "/tmp" } }, "env.ETCD_DATA_DIR conflicts"],
    [{ env: { ETCD_INSECURE_PLAINTEXT: true } }, "env.ETCD_INSECURE_PLAINTEXT conflicts"],
    [{ env: { ETCD_BACKUP_URL: "s3://a" }, backup: { url: "s3://b" } }, "env.ETCD_BACKUP_URL conflicts"],
    [{ insecurePlaintext: true, users: { shop: {} } }, "insecurePlaintext gives every client all keys"],
    [{ agent: { enabled: false }, users: { shop: {} } }, "need agent.enabled=true"],
    [{ users: { root: {} } }, "users.root cannot be declared"],
    [{ users: { "$(id)": {} } }, "$(id)"],
    [{ users: { shop: { prefixes: { a: "rw" } } } }, "prefixes"],
    [{ users: { shop: { secretName: "store-root" } } }, "store-root is already used"],
    [{ restore: { secretName: "keys" } }, "the cluster would start empty"],
    [{ restore: { url: "s3://a", snapshot: "/b" } }, "only one of"],
    [{ backup: { recipients: ["age1x"] } }, "nothing would be backed up"],
    [{ fullnameOverride: "store-members" }, "cannot be named store-members"],
    [{ backup: { url: "s3://a", retention: "7x" } }, "retention"],
    [{ podSecurityContext: { enabled: true } }, "podSecurityContext.enabled is not a field"],
    [{ image: { repository: "litecd", tag: "1.1.0" }, users: { shop: {} } }, "need litecd 1.2"],
  ])("refuses the values %j", (values, message) => {
    expect(() => render(values)).toThrow(message);
  });

  it('requests no storage class for "-", as in Bitnami\'s chart', () => {
    const global = { global: { storageClass: "-" }, storage: { useGlobalClass: true } };
    for (const values of [{ storage: { className: "-" } }, global])
      expect(findStatefulSet(render(values)).volumeClaimTemplates?.[0]?.spec?.storageClassName).toBe("");
  });

  it("sets minDomains only for a required spread, because Kubernetes refuses it otherwise", () => {
    const constraints = ["required", "preferred"].flatMap(
      (spread) => findStatefulSet(render({ spread })).template.spec?.topologySpreadConstraints ?? [],
    );
    expect(constraints.map(({ minDomains }) => minDomains)).toEqual([3, undefined]);
  });

  it("passes backup credentials from a Secret", () => {
    const envFrom = [{ secretRef: { name: "litecd-backup" } }];
    expect(findStatefulSet(render({ envFrom })).template.spec?.containers[0]?.envFrom).toEqual(envFrom);
  });

  it("refuses a release name that is not a DNS label", () => {
    expect(() => render({}, "my.store")).toThrow("the release name is used in DNS names");
  });

  it("keeps the pod template when the replicas, the users or the restore source change", () => {
    const values = { replicas: 5, users: { shop: {} }, restore: { url: "s3://a", secretName: "keys" } };
    expect(findStatefulSet(render(values)).template).toEqual(findStatefulSet(render()).template);
  });

  it("passes a large revision to the agent in decimal", () => {
    const text = JSON.stringify(
      render({ restore: { url: "s3://a", revision: 1_000_000_007, reviveCredentials: true } }),
    );
    expect(text).toMatch(/revision[\\": ]+1000000007[\\]/);
    expect(text).toMatch(/reviveCredentials[\\": ]+true/);
  });

  it("applies the values for images, labels, security, volumes, scheduling and backup", () => {
    const [digest, volume] = [`sha256:${"0".repeat(64)}`, { name: "extra", mountPath: "/extra" }];
    const objects = render({
      global: { imageRegistry: "mirror.org", imagePullSecrets: ["a", { name: "b" }], storageClass: "global" },
      image: { repository: "example.org/team/litecd", digest, useGlobalRegistry: true },
      storage: { useGlobalClass: true },
      commonLabels: { team: "a" },
      podLabels: { tier: "b", "app.kubernetes.io/name": "other" },
      service: { type: "LoadBalancer" },
      openShift: true,
      containerSecurityContext: { readOnlyRootFilesystem: false },
      extraVolumes: [{ name: "extra", emptyDir: {} }],
      extraVolumeMounts: [volume],
      spread: "preferred",
      resources: { limits: { cpu: 1 } },
      backup: { url: "s3://a", recipients: ["age1x", "age1y"], credentialsSecret: "aws" },
    });
    const { template, selector, volumeClaimTemplates } = findStatefulSet(objects);
    expect(objects.filter(({ metadata }) => metadata.labels["team"] !== "a")).toEqual([]);
    expect(selector).toEqual(findStatefulSet(render()).selector);
    expect(template.metadata?.labels).toEqual({ ...selector.matchLabels, team: "a", tier: "b" });
    expect(volumeClaimTemplates?.[0]).toMatchObject({ spec: { storageClassName: "global" } });
    expect(objects.find(({ kind }) => kind === "Service")?.spec).toMatchObject({ type: "LoadBalancer" });
    const bare = render({ image: { repository: "litecd", tag: "1" }, global: { imageRegistry: "mirror.org" } });
    expect(findStatefulSet(bare).template.spec?.containers[0]?.image).toBe("mirror.org/litecd:1");
    expect(JSON.stringify(template.spec?.securityContext)).not.toContain("1000");
    const container = {
      image: `mirror.org/team/litecd@${digest}`,
      securityContext: { readOnlyRootFilesystem: false, allowPrivilegeEscalation: false },
      resources: { limits: { cpu: expect.anything() } },
      volumeMounts: expect.arrayContaining([volume]),
      env: expect.arrayContaining([{ name: "ETCD_BACKUP_RECIPIENT", value: "age1x,age1y" }]),
      envFrom: [{ secretRef: { name: "aws" } }],
    };
    expect(template.spec).toMatchObject({
      imagePullSecrets: [{ name: "a" }, { name: "b" }],
      topologySpreadConstraints: [{ whenUnsatisfiable: "ScheduleAnyway" }],
      volumes: expect.arrayContaining([{ name: "extra", emptyDir: {} }]),
      containers: [container, container],
    });
  });

  it("gives API access only to the agent's container, and only to named objects", () => {
    const objects = render({ replicas: 0, users: { shop: {}, gone: { enabled: false } } });
    const { rules } = objects.find(({ kind }) => kind === "Role") as unknown as Role;
    expect(rules?.map(({ resourceNames, verbs }) => `${resourceNames?.join()} ${verbs.join()}`)).toEqual([
      "store-join-token,store-root,store-user-shop get,create,patch",
      "store-members-bootstrap get,create,patch",
      "store-members get",
      "store-members-agent get",
      `${Array.from({ length: 9 }, (_, ordinal) => `member-store-${ordinal}`).join()} get`,
      "store get",
    ]);
    const { spec } = findStatefulSet(objects).template;
    expect([spec?.automountServiceAccountToken, spec?.serviceAccountName]).toEqual([false, undefined]);
    expect(spec?.containers[0]?.volumeMounts?.map(({ name }) => name)).toEqual(["member", "token"]);
    expect(JSON.stringify(render({ agent: { enabled: false } }))).not.toContain("agent");
  });

  it("names only the client Service differently as a subchart or with an override", () => {
    const parent = temporaryDirectory();
    cpSync(chart, join(parent, "charts/litecd"), { recursive: true });
    const dependencies = [{ name: "litecd", version: "*", condition: "litecd.enabled" }];
    writeFileSync(
      join(parent, "Chart.yaml"),
      JSON.stringify({ apiVersion: "v2", name: "shop", version: "1.0.0", dependencies }),
    );
    const asSubchart = (values: object): string[] =>
      names(render({ litecd: { image: { repository: "litecd" }, ...values } }, "store", parent));
    const own = names(render());
    const renamed = (name: string): string[] => own.map((one) => (one === "Service/store" ? `Service/${name}` : one));
    expect(asSubchart({ enabled: true })).toEqual(renamed("store-litecd"));
    expect(asSubchart({ nameOverride: "etcd" })).toEqual(renamed("store-etcd"));
    expect(asSubchart({ service: { useReleaseName: true } })).toEqual(own);
    expect(names(render({ fullnameOverride: "etcd" }))).toEqual(renamed("etcd"));
    expect([asSubchart({ enabled: false }), render({ enabled: false, image: {} })]).toEqual([[], []]);
  });

  it.skipIf(!hasReleasedCommits)(
    "keeps the member and the immutable fields of chart 1.1, and refuses its defaults",
    () => {
      const [released, reused] = [temporaryDirectory(), temporaryDirectory()];
      const archive = execFileSync("git", ["archive", `${firstBackupCommit}:deploy/helm/litecd`]);
      execFileSync("tar", ["--extract", "--directory", released], { input: archive });
      // This is what --reuse-values does.
      cpSync(chart, reused, { recursive: true });
      cpSync(join(released, "values.yaml"), join(reused, "values.yaml"));
      const values = {
        image: { repository: "team/litecd", tag: "1" },
        global: { storageClass: "a", imageRegistry: "b", imagePullSecrets: "c" },
      };
      expect(() => render(values, "store", reused)).toThrow("--reset-then-reuse-values");
      const previous = execFileSync("git", ["show", `${previousCommit}:deploy/helm/litecd/values.yaml`]);
      writeFileSync(join(reused, "values.yaml"), previous);
      expect(names(render(values, "store", reused))).toEqual(names(render(values)));
      const [before, after] = [released, chart].map((directory) => {
        const { template, ...fixed } = findStatefulSet(render(values, "store", directory));
        return { ...fixed, member: template.spec?.containers[0], security: template.spec?.securityContext };
      });
      expect(after).toEqual(before);
    },
  );

  it("starts the agent, or idles as a started container if the image has none", async () => {
    const { command = [] } = findStatefulSet(render()).template.spec?.containers[1] ?? {};
    const directory = temporaryDirectory();
    const start = (script: string) => {
      writeFileSync(
        join(directory, "litecd"),
        `#!/bin/sh
${script}
`,
        { mode: 0o755 },
      );
      const env = { PATH: `${directory}:${process.env["PATH"]}` };
      return spawn("sh", [...command.slice(1), "map", "api", directory], { env, detached: true, stdio: "ignore" });
    };
    const current = start(`exec ${[litecd.command, ...litecd.args].map((word) => `'${word}'`).join(" ")} "$@"`);
    // Outside a pod, the agent refuses to run.
    expect(await once(current, "exit")).toEqual([2, null]);
    const old = start("echo Usage: litecd");
    onTestFinished(() => void process.kill(-(old.pid as number), "SIGKILL"));
    await expect.poll(() => existsSync(join(directory, "started")), { timeout: 30_000 }).toBe(true);
    expect(old.exitCode).toBeNull();
  });

  it("shares neither pod labels nor volumes with the manifest of litecd 1.0", () => {
    const { template, volumeClaimTemplates } = findStatefulSet(render({}, "litecd"));
    expect(template.metadata?.labels?.["app.kubernetes.io/name"]).not.toBe("litecd");
    expect(volumeClaimTemplates?.map(({ metadata }) => metadata?.name)).not.toContain("data");
  });

  it.skipIf(!isInstalled("promtool"))("renders every alert, and a monitor with the job name that they expect", () => {
    const objects = render({ monitoring: { serviceMonitor: true, prometheusRule: true, labels: { team: "a" } } });
    const [rule, monitor] = ["PrometheusRule", "ServiceMonitor"].map((name) =>
      objects.find(({ kind }) => kind === name),
    );
    expect([rule, monitor].map((object) => object?.metadata.labels["team"])).toEqual(["a", "a"]);
    expect(monitor?.spec).toMatchObject({
      endpoints: [{ port: "metrics", relabelings: [{ targetLabel: "job", replacement: "litecd" }] }],
    });
    const input = JSON.stringify(rule?.spec);
    expect(input).not.toContain("by (job");
    expect(JSON.parse(input)).toEqual(parse(alerts));
    // promtool reopens /dev/stdin, which fails for Node's sockets.
    execFileSync("sh", ["-c", "cat | promtool check rules /dev/stdin"], { input });
  });
});
