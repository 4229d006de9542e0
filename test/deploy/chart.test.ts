/** The Helm chart renders valid objects, and refuses invalid values. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { StatefulSet } from "kubernetes-models/apps/v1";
import { PodDisruptionBudget } from "kubernetes-models/policy/v1";
import { ConfigMap, Service } from "kubernetes-models/v1";
import { describe, expect, it } from "vitest";
import { parse } from "yaml";
import { isInstalled } from "../support/programs.js";
import { chart, findStatefulSet, hasHelm, render } from "./chart.js";

const alerts = readFileSync(`${chart}/../../monitoring/alerts.yml`, "utf8");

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
    const objects = render({ ...pod, env, storage, tokenSecret: "mine", tls: { extraNames: ["example.org"] } });
    const models = { Service, ConfigMap, PodDisruptionBudget, StatefulSet };
    expect(new Set(objects.map(({ kind }) => kind))).toEqual(new Set(Object.keys(models)));
    for (const object of objects) new models[object.kind as keyof typeof models](object as never).validate();
    const { template, volumeClaimTemplates } = findStatefulSet(objects);
    expect(template.spec).toMatchObject({ ...pod, volumes: [{ secret: { secretName: "mine", optional: true } }] });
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
  ])("refuses the values %j", (values, message) => {
    expect(() => render(values)).toThrow(message);
  });

  it("passes backup credentials from a Secret", () => {
    const envFrom = [{ secretRef: { name: "litecd-backup" } }];
    expect(findStatefulSet(render({ envFrom })).template.spec?.containers[0]?.envFrom).toEqual(envFrom);
  });

  it("refuses a release name that is not a DNS label", () => {
    expect(() => render({}, "my.store")).toThrow("the release name is used in DNS names");
  });

  it("keeps the pod template when the number of replicas changes", () => {
    expect(findStatefulSet(render({ replicas: 5 })).template).toEqual(findStatefulSet(render()).template);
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
    expect(JSON.parse(input.replaceAll("namespace, service, ", ""))).toEqual(parse(alerts));
    // promtool reopens /dev/stdin, which fails for Node's sockets.
    execFileSync("sh", ["-c", "cat | promtool check rules /dev/stdin"], { input });
  });
});
