/** Objects of many built-in kinds and two custom resources, for a real API server. */

const labels = { app: "web" };
const container = {
  name: "web",
  image: "web:1",
  ports: [{ name: "http", containerPort: 80 }],
  env: [
    { name: "EMPTY", value: "" },
    { name: "TOKEN", valueFrom: { secretKeyRef: { name: "db", key: "password", optional: false } } },
  ],
  resources: { requests: { cpu: "100m" }, limits: { memory: "1Gi" } },
  readinessProbe: { httpGet: { path: "/", port: "http" } },
  livenessProbe: { tcpSocket: { port: 80 } },
  securityContext: { runAsUser: 0, privileged: false },
};
const volumes = [
  { name: "scratch", emptyDir: {} },
  { name: "settings", configMap: { name: "settings" } },
];
const template = (app: string, more = {}) => ({
  metadata: { labels: { app } },
  spec: { containers: [container], volumes, ...more },
});
const workload = (app: string, more = {}) => ({
  spec: { selector: { matchLabels: { app } }, template: template(app), ...more },
});
const job = { spec: { template: template("job", { restartPolicy: "Never" }) } };
const rules = [{ apiGroups: [""], resources: ["pods"], verbs: ["get"] }];
const binding = (kind: string, name: string) => ({
  roleRef: { apiGroup: "rbac.authorization.k8s.io", kind, name },
  subjects: [{ kind: "User", name: "ada", apiGroup: "rbac.authorization.k8s.io" }],
});

type Entry = readonly [apiVersion: string, kind: string, name: string, body?: object];

function toList(entries: readonly Entry[], namespace?: string): string {
  const items = entries.map(([apiVersion, kind, name, body]) => ({
    apiVersion,
    kind,
    metadata: { name, namespace },
    ...body,
  }));
  return JSON.stringify({ apiVersion: "v1", kind: "List", items }).replace('"(large)"', "9007199254740993");
}

/** Strings that YAML 1.1 or 1.2 reads as something else unless they are quoted. */
const ambiguous = [
  "y",
  "on",
  "No",
  "~",
  "",
  "0755",
  "0o7",
  "1e3",
  "1_000",
  "12:30",
  "2027-01-08",
  "=",
  "<<",
  ".inf",
  "a: b",
  " x\n\ty \n\n",
  "é\u0085😀",
];

export function namespaceObjects(namespace: string, nodePort: number): string {
  return toList(
    [
      ["v1", "Namespace", namespace],
      ["v1", "ServiceAccount", "robot", { automountServiceAccountToken: false }],
      [
        "v1",
        "ConfigMap",
        "settings",
        { data: Object.fromEntries(ambiguous.map((text, at) => [`k${at}`, text])), binaryData: { raw: "AP8=" } },
      ],
      ["v1", "Secret", "db", { stringData: { password: "hunter2" } }],
      [
        "v1",
        "Secret",
        "robot",
        {
          type: "kubernetes.io/service-account-token",
          metadata: { name: "robot", namespace, annotations: { "kubernetes.io/service-account.name": "robot" } },
        },
      ],
      [
        "v1",
        "Service",
        "web",
        { spec: { type: "NodePort", selector: labels, ports: [{ port: 80, targetPort: "http", nodePort }] } },
      ],
      ["v1", "Service", "headless", { spec: { clusterIP: "None", selector: labels } }],
      [
        "v1",
        "PersistentVolumeClaim",
        "data",
        { spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } } },
      ],
      ["v1", "ResourceQuota", "quota", { spec: { hard: { "count/cronjobs.batch": "5" } } }],
      ["v1", "LimitRange", "limits", { spec: { limits: [{ type: "Container", default: { cpu: "1" } }] } }],
      ["v1", "PodTemplate", "template", { template: template("none") }],
      ["v1", "ReplicationController", "old", { spec: { replicas: 0, template: template("old") } }],
      ["apps/v1", "Deployment", "web", workload("web", { replicas: 5 })],
      ["apps/v1", "Deployment", "many", workload("many", { replicas: 140 })],
      ["apps/v1", "StatefulSet", "db", workload("db")],
      ["apps/v1", "DaemonSet", "agent", workload("agent")],
      ["batch/v1", "Job", "once", job],
      ["batch/v1", "CronJob", "nightly", { spec: { schedule: "0 3 * * *", suspend: true, jobTemplate: job } }],
      [
        "autoscaling/v2",
        "HorizontalPodAutoscaler",
        "none",
        { spec: { maxReplicas: 3, scaleTargetRef: { apiVersion: "apps/v1", kind: "Deployment", name: "none" } } },
      ],
      [
        "policy/v1",
        "PodDisruptionBudget",
        "web",
        { spec: { maxUnavailable: "50%", selector: { matchLabels: labels } } },
      ],
      [
        "networking.k8s.io/v1",
        "Ingress",
        "web",
        {
          spec: {
            rules: [
              {
                host: "shop.example",
                http: {
                  paths: [
                    { path: "/", pathType: "Prefix", backend: { service: { name: "web", port: { number: 80 } } } },
                  ],
                },
              },
            ],
          },
        },
      ],
      ["networking.k8s.io/v1", "NetworkPolicy", "closed", { spec: { podSelector: {}, ingress: [{}] } }],
      ["rbac.authorization.k8s.io/v1", "Role", "reader", { rules }],
      ["rbac.authorization.k8s.io/v1", "RoleBinding", "reader", binding("Role", "reader")],
      [
        "coordination.k8s.io/v1",
        "Lease",
        "leader",
        { spec: { renewTime: "2027-01-08T10:00:00.000120Z", leaseTransitions: 0 } },
      ],
      ["example.com/v1", "Widget", "gear", { spec: { teeth: 12, ratio: 0.25, serial: "(large)", tags: ["on", null] } }],
    ],
    namespace,
  );
}

const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
const definition = (plural: string, kind: string, scope: string): Entry => [
  "apiextensions.k8s.io/v1",
  "CustomResourceDefinition",
  `${plural}.example.com`,
  {
    spec: {
      group: "example.com",
      scope,
      names: { plural, kind },
      versions: [{ name: "v1", served: true, storage: true, schema }],
    },
  },
];

/** The keys of `shop.example.com` look like those of the namespace `shop`. */
export const clusterObjects = toList([
  definition("widgets", "Widget", "Namespaced"),
  definition("shop", "Shop", "Cluster"),
  ["v1", "Node", "node", { spec: { taints: [{ key: "closed", effect: "NoSchedule" }] } }],
  [
    "v1",
    "PersistentVolume",
    "disk",
    {
      spec: {
        storageClassName: "other",
        accessModes: ["ReadWriteOnce"],
        capacity: { storage: "1Gi" },
        hostPath: { path: "/data" },
      },
    },
  ],
  ["storage.k8s.io/v1", "StorageClass", "fast", { provisioner: "example.com/fast" }],
  ["storage.k8s.io/v1", "CSIDriver", "fast.example.com", { spec: {} }],
  ["node.k8s.io/v1", "RuntimeClass", "sandbox", { handler: "sandbox" }],
  ["networking.k8s.io/v1", "IngressClass", "web", { spec: { controller: "example.com/web" } }],
  ["rbac.authorization.k8s.io/v1", "ClusterRole", "nothing"],
  ["rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "nothing", binding("ClusterRole", "nothing")],
  ["admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "none"],
]);
