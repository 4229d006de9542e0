/**
 * Generates the changes of a small Kubernetes cluster that installs its Deployments and rolls each of them once. The mix of kinds, the
 * sizes and the compression ratios approximate a recording of Kubernetes 1.34.
 */
import { randomNumbers } from "../keyspace.js";
import { type ApiObject, encodeObject, type Message } from "./objects.js";
import type { Change } from "./trace.js";

const [nodeCount, deploymentCount, replicas] = [20, 24, 3];
const words = "auth billing cache catalog database export gateway index ledger mail metrics orders report upload".split(
  " ",
);
/** The characters of Kubernetes' generated names. */
const nameCharacters = "bcdfghjklmnpqrstvwxz2456789";

/** Returns the same changes for the same seed. */
export function generateChanges(seed: number): Change[] {
  const generator = new Generator(seed);
  const deployments = Array.from({ length: deploymentCount }, () => generator.deployment());
  for (const rollOut of [...deployments, ...deployments]) rollOut();
  return generator.changes;
}

/** Appends the changes of one object. */
interface Writer {
  readonly name: string;
  readonly uid: string;
  readonly put: (managers: ApiObject["managers"]) => void;
  readonly remove: () => void;
}

class Generator {
  readonly changes: Change[] = [];
  private readonly random: (below: number) => number;
  private seconds = 1_760_000_000;
  private heartbeats = 0;
  private readonly nodes: readonly { readonly name: string; readonly renew: () => void; readonly report: () => void }[];

  constructor(seed: number) {
    this.random = randomNumbers(seed);
    this.nodes = Array.from({ length: nodeCount }, () => this.node());
  }

  /** Returns a function that rolls out the next version of a new Deployment. */
  deployment(): () => void {
    const app = `${this.word()}-${this.text(3)}`;
    const labels = new Map([
      ["app.kubernetes.io/name", app],
      ["app.kubernetes.io/instance", `${app}-prod`],
      ["app.kubernetes.io/managed-by", "Helm"],
      ["app.kubernetes.io/part-of", this.word()],
    ]);
    const metadata = { "namespace=3": this.word(), "labels=11": labels };
    const secret = Buffer.from(this.list(7_000, () => this.random(256)));
    this.object("secrets", "v1 Secret", app, metadata).put({
      helm: { "data=2": new Map([["release", secret]]), "type=3": "Opaque" },
    });
    const annotations = new Map([
      ["deployment.kubernetes.io/revision", "1"],
      ["meta.helm.sh/release-name", app],
    ]);
    const deployment = this.object("deployments", "apps/v1 Deployment", app, {
      ...metadata,
      "annotations=12": annotations,
    });
    const endpoints = this.object("services/endpoints", "v1 Endpoints", app, metadata);
    const slice = this.object(
      "endpointslices",
      "discovery.k8s.io/v1 EndpointSlice",
      `${app}-${this.text(5)}`,
      metadata,
    );
    const podSpec = this.podSpec(app);
    const pods: { readonly writer: Writer; readonly address: Message }[] = [];
    return () => {
      const hash = this.text(10);
      const replicaSet = this.object("replicasets", "apps/v1 ReplicaSet", `${app}-${hash}`, {
        ...metadata,
        ...owner("Deployment", deployment),
      });
      const checksums = {
        "annotations=12": new Map(["config", "secret"].map((name) => [`checksum/${name}`, this.hex(64)])),
      };
      const template = { "metadata=1": { "labels=11": labels, ...checksums }, "spec=2": podSpec };
      const spec = { "replicas=1": replicas, "selector=2": { "matchLabels=1": labels }, "template=3": template };
      const scale = (writer: Writer): void => {
        const conditions = this.conditions(["Available", "Progressing"], "MinimumReplicasAvailable");
        const status = {
          "observedGeneration=1": 2,
          "replicas=2": pods.length,
          "conditions=6": conditions,
          "readyReplicas=7": this.random(4),
        };
        writer.put({ helm: { "spec=2": spec }, "kube-controller-manager": { "status=3": status } });
      };
      for (let replica = 0; replica < replicas; replica++) {
        const pod = this.object("pods", "v1 Pod", `${replicaSet.name}-${this.text(5)}`, {
          ...metadata,
          ...checksums,
          ...owner("ReplicaSet", replicaSet),
        });
        const node = this.nodes[this.random(nodeCount)]?.name ?? "";
        const ip = this.address();
        pod.put({ "kube-controller-manager": { "spec=2": podSpec } });
        for (let step = 0; step < 5; step++) {
          pod.put({
            "kube-controller-manager": { "spec=2": { ...podSpec, "nodeName=10": node } },
            ...(step > 0 && { kubelet: { "status=3": this.podStatus(app, ip, step) } }),
          });
          this.event(pod, metadata["namespace=3"], step);
          this.heartbeat();
          if (step < 4) scale(replicaSet);
          if (step < 3) scale(deployment);
        }
        this.event(replicaSet, metadata["namespace=3"], 5);
        pods.push({ writer: pod, address: { "ip=1": ip, "targetRef=2": reference("Pod", pod), "nodeName=4": node } });
        for (let step = 0; step < 5; step++) {
          const addresses = pods.slice(step % 2).map(({ address }) => address);
          const ports = [{ "name=1": "http", "port=2": 8080, "protocol=3": "TCP" }];
          const fields =
            step % 2 === 0
              ? { "endpoints=2": addresses, "ports=3": ports, "addressType=4": "IPv4" }
              : { "subsets=2": [{ "addresses=1": addresses, "ports=3": ports }] };
          (step % 2 === 0 ? slice : endpoints).put({ "kube-controller-manager": fields });
        }
        if (pods.length > 2 * replicas - 2) pods.shift()?.writer.remove();
        this.heartbeat();
        this.heartbeat();
      }
    };
  }

  private podSpec(app: string): Message {
    const volumes = this.list(2 + this.random(3), () => `${this.word()}-${this.text(4)}`);
    const quantities = () =>
      new Map([
        ["cpu", `${50 * (1 + this.random(20))}m`],
        ["memory", `${64 << this.random(5)}Mi`],
      ]);
    const container = (name: string, variables: number): Message => ({
      "name=1": name,
      "image=2": this.image(name),
      "args=4": this.list(variables, () => `--${this.word()}-${this.word()}=${this.hex(4 + this.random(40))}`),
      "ports=6": [{ "name=1": "http", "containerPort=3": 8080, "protocol=4": "TCP" }],
      "env=7": this.list(variables, () => ({
        "name=1": `${this.word()}_${this.word()}_URL`.toUpperCase(),
        "value=2": `http://${this.word()}-${this.text(3)}.default.svc.cluster.local:${8000 + this.random(99)}`,
      })),
      "resources=8": { "limits=1": quantities(), "requests=2": quantities() },
      "volumeMounts=9": volumes.map((volume) => ({
        "name=1": volume,
        "readOnly=2": 1,
        "mountPath=3": `/etc/${volume}`,
      })),
      "livenessProbe=10": probe("/healthz"),
      "readinessProbe=11": probe("/readyz"),
      "terminationMessagePath=13": "/dev/termination-log",
      "imagePullPolicy=14": "IfNotPresent",
      "securityContext=15": {
        "capabilities=1": { "drop=2": ["ALL"] },
        "runAsNonRoot=5": 1,
        "readOnlyRootFilesystem=6": 1,
      },
      "terminationMessagePolicy=20": "File",
    });
    return {
      "volumes=1": volumes.map((name) => ({ "name=1": name, "configMap=2": { "name=1": name, "defaultMode=3": 420 } })),
      "containers=2": [container(app, 4 + this.random(12)), container("proxy", 2)],
      "restartPolicy=3": "Always",
      "terminationGracePeriodSeconds=4": 30,
      "dnsPolicy=6": "ClusterFirst",
      "serviceAccountName=8": "default",
      "schedulerName=19": "default-scheduler",
      "tolerations=22": ["not-ready", "unreachable"].map((taint) => ({
        "key=1": `node.kubernetes.io/${taint}`,
        "operator=2": "Exists",
        "effect=4": "NoExecute",
        "tolerationSeconds=5": 300,
      })),
      "enableServiceLinks=30": 1,
      "preemptionPolicy=31": "PreemptLowerPriority",
    };
  }

  private podStatus(app: string, ip: string, step: number): Message {
    return {
      "phase=1": step < 3 ? "Pending" : "Running",
      "conditions=2": this.conditions(
        ["PodScheduled", "Initialized", "PodReadyToStartContainers", "ContainersReady", "Ready"].slice(0, step + 1),
        "",
      ),
      "podIP=6": ip,
      "startTime=7": this.time(),
      "containerStatuses=8": [app, "proxy"].slice(0, step - 1).map((name) => ({
        // Not called "name", because managed fields do not list the items of this list.
        "container=1": name,
        "image=6": this.image(name),
        "imageID=7": `registry.example.com/${name}@sha256:${this.hex(64)}`,
        "containerID=8": `containerd://${this.hex(64)}`,
      })),
      "qosClass=9": "Burstable",
    };
  }

  private event(subject: Writer, namespace: string, step: number): void {
    const reason = ["Scheduled", "Pulling", "Pulled", "Created", "Started", "SuccessfulCreate"][step] ?? "";
    const fields = {
      "involvedObject=2": reference("Pod", subject),
      "reason=3": reason,
      "message=4": `${reason} container image "${this.image(this.word())}"`,
      "source=5": { "component=1": "kubelet" },
      "firstTimestamp=6": this.time(),
      "lastTimestamp=7": this.time(),
      "count=8": 1,
      "type=9": "Normal",
    };
    this.object("events", "v1 Event", `${subject.name}.${this.hex(16)}`, { "namespace=3": namespace }).put({
      kubelet: fields,
    });
  }

  private node() {
    const name = `node-${this.text(8)}`;
    const labels = new Map([
      ["kubernetes.io/arch", "amd64"],
      ["kubernetes.io/hostname", name],
      ["kubernetes.io/os", "linux"],
    ]);
    const node = this.object("minions", "v1 Node", name, { "labels=11": labels });
    const lease = this.object("leases", "coordination.k8s.io/v1 Lease", name, { "namespace=3": "kube-node-lease" });
    const images = this.list(28, () => {
      const image = this.word();
      return {
        "names=1": [`registry.example.com/${image}@sha256:${this.hex(64)}`, this.image(image)],
        "sizeBytes=2": this.random(1e9),
      };
    });
    const renew = (): void => {
      const renewTime = { ...this.time(), "nanos=2": this.random(1e9) };
      lease.put({
        kubelet: { "spec=2": { "holderIdentity=1": name, "leaseDurationSeconds=2": 40, "renewTime=4": renewTime } },
      });
    };
    const report = (): void => {
      const conditions = this.conditions(["MemoryPressure", "DiskPressure", "PIDPressure", "Ready"], "KubeletReady");
      node.put({ kubelet: { "status=3": { "conditions=4": conditions, "images=8": images } } });
    };
    return { name, renew, report };
  }

  /** Renews the next node's Lease, and sometimes updates its status. */
  private heartbeat(): void {
    const node = this.nodes[this.heartbeats++ % nodeCount];
    this.seconds += this.random(2);
    node?.renew();
    if (this.heartbeats % 7 === 0) node?.report();
  }

  private object(resource: string, type: string, name: string, more: Message): Writer {
    const uid = [8, 4, 4, 4, 12].map((length) => this.hex(length)).join("-");
    const metadata = { "name=1": name, "uid=5": uid, "creationTimestamp=8": this.time(), ...more };
    const key = ["/registry", resource, more["namespace=3"], name].filter((part) => typeof part === "string").join("/");
    const write = (value: Buffer | undefined): void =>
      void this.changes.push({ key, value, leased: resource === "events" });
    const put: Writer["put"] = (managers) => write(encodeObject({ type, metadata, managers, time: this.time() }));
    return { name, uid, put, remove: () => write(undefined) };
  }

  private conditions(types: readonly string[], reason: string): Message[] {
    return types.map((type) => ({
      "type=1": type,
      "status=2": "True",
      "lastTransitionTime=4": this.time(),
      "reason=5": reason,
    }));
  }

  private time(): Message {
    return { "seconds=1": this.seconds, "nanos=2": 0 };
  }

  private image(name: string): string {
    return `registry.example.com/${name}:v1.${this.random(30)}.${this.random(10)}`;
  }

  private address(): string {
    return `10.244.${this.random(nodeCount)}.${this.random(256)}`;
  }

  private word(): string {
    return words[this.random(words.length)] ?? "";
  }

  private hex(length: number): string {
    return this.text(length, "0123456789abcdef");
  }

  private text(length: number, characters = nameCharacters): string {
    return this.list(length, () => characters[this.random(characters.length)]).join("");
  }

  private list<T>(length: number, item: () => T): T[] {
    return Array.from({ length }, item);
  }
}

function reference(kind: string, { name, uid }: Writer): Message {
  return { "kind=1": kind, "name=3": name, "uid=4": uid, "apiVersion=5": "v1" };
}

function owner(kind: string, writer: Writer): Message {
  return {
    "ownerReferences=13": [
      { ...reference(kind, writer), "apiVersion=5": "apps/v1", "controller=6": 1, "blockOwnerDeletion=7": 1 },
    ],
  };
}

function probe(path: string): Message {
  return {
    "httpGet=1": { "path=1": path, "port=2": 8080, "scheme=4": "HTTP" },
    "timeoutSeconds=3": 1,
    "periodSeconds=4": 10,
    "successThreshold=5": 1,
    "failureThreshold=6": 3,
  };
}
