/**
 * Dictionary 1 of the value compression: text that values are likely to contain, with the most likely last. It consists of common JSON, and
 * of field names, field numbers and defaults from the Kubernetes API (k8s.io/api; Copyright The Kubernetes Authors, Apache-2.0).
 *
 * Stored values can be read only with these exact bytes, so nothing in this file may ever change. A better dictionary needs a new number.
 */

/** A protobuf field with Latin-1 content. */
function text(field: number, ...content: readonly string[]): string {
  const joined = content.join("");
  return varint(field * 8 + 2) + varint(joined.length) + joined;
}

/** Protobuf fields that have the same integer. */
function integers(value: number, ...fields: readonly number[]): string {
  return fields.map((field) => varint(field * 8) + varint(value)).join("");
}

function varint(value: number): string {
  return value < 128 ? String.fromCharCode(value) : String.fromCharCode(128 + (value % 128)) + varint(value >> 7);
}

/** Expands an outline to the JSON of managed fields. `a(b c)` has the fields b and c in a, and `name=x` selects an item of a list. */
function managed(outline: string): string {
  return outline
    .replaceAll(/([^\s()]+)(\(?)/g, (_, name: string, opens: string) => {
      const [key = "", value] = name.split("=");
      const path = value === undefined ? `f:${name}` : `k:${JSON.stringify({ [key]: value })}`;
      return `${JSON.stringify(name === "." ? name : path)}:{${opens === "" ? "}" : ""}`;
    })
    .replaceAll(")", "}")
    .replaceAll(/\s+/g, ",");
}

/** The start of an entry of `managedFields`, and of its JSON. */
function manager(name: string, version: string): string {
  return `${text(1, name)}${text(2, "Update")}${text(3, version)}"\b\b${text(6, "FieldsV1")}:`;
}

/** Conditions, each given as "type|status|reason|message". */
function conditions(...list: readonly string[]): string {
  return list
    .map((condition) => {
      const [type = "", state = "", reason = "", message = ""] = condition.split("|");
      return `${text(1, type)}${text(2, state)}${text(3)}"\b\b${text(5, reason)}${text(6, message)}`;
    })
    .join("");
}

const json = `-----BEGIN CERTIFICATE-----\nMII\n-----END CERTIFICATE-----\n-----BEGIN PUBLIC KEY-----\nMIIB\n
{"id":"","url":"https://","version":"1.","host":"127.0.0.1","address":"","timeout":0,"enabled":true,"state":"running","role":"",
"title":"","email":"","user":"","tags":[],"data":null,"config":{},"created_at":"20","updated_at":"20","createdAt":"T00:00:00.000Z"}
"openAPIV3Schema":{"description":"The ","properties":{"items":{"type":"array"},"format":"int32","type":"integer"},"type":"boolean"},
"additionalProperties":{"type":"string"}},"required":["name"],"type":"object"},
"status":{"conditions":[{"lastTransitionTime":"20","message":"","observedGeneration":1,"reason":"","status":"True","type":"Ready"}]}}
"managedFields":[{"apiVersion":"","fieldsType":"FieldsV1","fieldsV1":{},"manager":"","operation":"Update","subresource":"status","time":"20
"ownerReferences":[{"blockOwnerDeletion":true,"controller":true,"uid":""}],"creationTimestamp":"20","finalizers":[],"generation":1,
kubectl.kubernetes.io/last-applied-configuration{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"annotations":{},"labels":{
"app.kubernetes.io/name":""},"name":"","namespace":"default"},"spec":{"replicas":1,"selector":{"matchLabels":{}},"template":{"metadata":{
"spec":{"containers":[{"args":["--"],"env":[{"name":"","value":""},{"valueFrom":{"secretKeyRef":{"key":""}}}],"image":"",
"imagePullPolicy":"IfNotPresent","livenessProbe":{"httpGet":{"path":"/healthz","port":8080},"initialDelaySeconds":10,"periodSeconds":10},
"ports":[{"containerPort":80,"name":"http","protocol":"TCP"}],"readinessProbe":{},"resources":{"limits":{"cpu":"1","memory":"Mi"},
"requests":{"cpu":"100m"}},"securityContext":{"allowPrivilegeEscalation":false},"volumeMounts":[{"mountPath":"/etc/"}]}],
"serviceAccountName":"","volumes":[{"configMap":{"name":""}}]}}}}`.replaceAll(/\n(?=["{k])/g, "");

const nodes = [
  text(1, text(1, "v1"), text(2, "Node")),
  ...["beta.kubernetes.io/arch", "kubernetes.io/arch"].map((label) => text(1, label) + text(2, "amd64")),
  ...["beta.kubernetes.io/os", "kubernetes.io/os"].map((label) => text(1, label) + text(2, "linux")),
  "node.kubernetes.io/instance-type node.alpha.kubernetes.io/ttl volumes.kubernetes.io/controller-managed-attach-detach",
  managed(`status(allocatable(cpu ephemeral-storage memory pods) conditions(type=DiskPressure(lastHeartbeatTime)
    type=MemoryPressure(lastHeartbeatTime) type=PIDPressure(lastHeartbeatTime lastTransitionTime message reason status))
    daemonEndpoints(kubeletEndpoint(Port)) images nodeInfo(architecture bootID containerRuntimeVersion kernelVersion kubeletVersion
    operatingSystem osImage))`),
  conditions(
    "MemoryPressure|False|KubeletHasSufficientMemory|kubelet has sufficient memory available",
    "DiskPressure|False|KubeletHasNoDiskPressure|kubelet has no disk pressure",
    "PIDPressure|False|KubeletHasSufficientPID|kubelet has sufficient PID available",
    "Ready|True|KubeletReady|kubelet is posting ready status",
  ),
  `${text(1, "InternalIP")}${text(1, "Hostname")}hugepages-2Mi registry.k8s.io/ ghcr.io/ quay.io/ docker.io/library/`,
];

const services = [
  text(1, text(1, "v1"), text(2, "Service")),
  managed("spec(internalTrafficPolicy ports(. name port protocol targetPort) selector sessionAffinity type)"),
  `${text(4, "ClusterIP")}${text(7, "None")}${text(17, "SingleStack")}${text(19, "IPv4")}${text(22, "Cluster")}`,
  text(1, text(1, "discovery.k8s.io/v1"), text(2, "EndpointSlice")),
  text(1, "endpointslice.kubernetes.io/managed-by") + text(2, "endpointslice-controller.k8s.io"),
  managed(`addressType endpoints metadata(annotations(. endpoints.kubernetes.io/last-change-trigger-time) generateName labels(.
    endpointslice.kubernetes.io/managed-by kubernetes.io/service-name)) ports`),
  text(1, text(1, "coordination.k8s.io/v1"), text(2, "Lease")),
  managed("spec(acquireTime holderIdentity leaseDurationSeconds leaseTransitions renewTime)"),
  `k8s\0${text(1, text(1, "v1"), text(2, "Event"))}${manager("kube-scheduler", "events.k8s.io/v1")}`,
  managed("action eventTime note reason regarding reportingController reportingInstance type"),
  "Successfully assigned SuccessfulCreate Created pod: SuccessfulDelete Deleted pod: ScalingReplicaSet Scaled up replica set ",
  `replicaset-controller deployment-controller Started container Successfully pulled image "Warning${text(9, "Normal")}`,
  managed(
    "count firstTimestamp involvedObject lastTimestamp message reason reportingComponent source(component host) type",
  ),
];

const workloads = [
  "StatefulSet DaemonSet ConfigMap controller-revision-hash statefulset.kubernetes.io/pod-name batch.kubernetes.io/job-name",
  "meta.helm.sh/release-name meta.helm.sh/release-namespace helm.sh/chart checksum/config prometheus.io/scrape prometheus.io/port",
  ...["Deployment", "ReplicaSet"].map((kind) => `k8s\0${text(1, text(1, "apps/v1"), text(2, kind))}`),
  ...["desired-replicas", "max-replicas", "revision"].map((name) => text(1, `deployment.kubernetes.io/${name}`)),
  manager("kubectl-client-side-apply", "apps/v1"),
  managed(`spec(progressDeadlineSeconds replicas revisionHistoryLimit selector strategy(rollingUpdate(. maxSurge maxUnavailable) type)
    template(metadata(annotations(. deployment.kubernetes.io/revision)))) status(availableReplicas conditions(. type=Available(.
    lastTransitionTime lastUpdateTime message reason status type) type=Progressing(.)) fullyLabeledReplicas observedGeneration readyReplicas
    replicas unavailableReplicas updatedReplicas)`),
  text(1, "RollingUpdate") +
    text(2, ...[1, 2].map((field) => text(field, integers(1, 1), integers(0, 2), text(3, "25%")))),
  `${text(1, "Available")}${text(2, "True")}${text(4, "MinimumReplicasAvailable")}${text(5, "Deployment has minimum availability.")}`,
  `${text(1, "Progressing")}${text(4, "NewReplicaSetAvailable")}ReplicaSetUpdated" is progressing." has successfully progressed.`,
];

const probe =
  "failureThreshold httpGet(. path port scheme) initialDelaySeconds periodSeconds successThreshold timeoutSeconds";
const labels = ["component", "instance", "managed-by", "name", "part-of", "version"].map(
  (name) => `app.kubernetes.io/${name}`,
);
const podConditions = ["ContainersReady", "Initialized", "PodReadyToStartContainers", "PodScheduled", "Ready"];
const fieldRef = (path: string): string => text(1, "v1") + text(2, path);
const quantity = (field: number, name: string, amount: string): string =>
  text(field, text(1, name), text(2, text(1, amount)));
const toleration = (taint: string): string =>
  text(22, text(1, `node.kubernetes.io/${taint}`), text(2, "Exists"), text(3), text(4, "NoExecute"), integers(300, 5));

const pods = [
  `k8s\0${text(1, text(1, "v1"), text(2, "Pod"))}`,
  ...[...labels, "pod-template-hash"].map((label) => `${text(1, label)}\x12`),
  `${text(1, "ReplicaSet")}${text(5, "apps/v1")}${integers(1, 6, 7)}`,
  manager("kube-controller-manager", "v1"),
  managed(`metadata(annotations(. prometheus.io/port prometheus.io/scrape) generateName labels(. app ${labels.join(" ")} pod-template-hash)
    ownerReferences(. uid=)) spec(affinity(. nodeAffinity podAntiAffinity(. preferredDuringSchedulingIgnoredDuringExecution))
    containers(name=(. args command env(. name=POD_NAME(. name valueFrom(. fieldRef)) name=(. name value) name=(. name valueFrom(.
    secretKeyRef))) envFrom image imagePullPolicy livenessProbe(. ${probe}) name ports(.`),
  `,"k:{\\"containerPort\\":8080,\\"protocol\\":\\"TCP\\"}":{`,
  managed(`. containerPort name protocol)) readinessProbe(. ${probe}) resources(. limits(. cpu memory) requests(. cpu memory))
    securityContext(. allowPrivilegeEscalation capabilities(. drop) readOnlyRootFilesystem runAsGroup runAsNonRoot runAsUser)
    terminationMessagePath terminationMessagePolicy volumeMounts(. mountPath=/etc/(. mountPath name readOnly) mountPath=/tmp(. mountPath
    name)))) dnsPolicy enableServiceLinks imagePullSecrets nodeSelector priorityClassName restartPolicy schedulerName securityContext(.
    fsGroup seccompProfile(. type)) serviceAccount serviceAccountName terminationGracePeriodSeconds tolerations topologySpreadConstraints
    volumes(. name=config(. configMap(. defaultMode name) name) name=tmp(. emptyDir name) name=(. name secret(. defaultMode secretName))))`),
  manager("kubelet", "v1"),
  managed(`status(conditions(${podConditions.map((type) => `type=${type}(. lastProbeTime lastTransitionTime status type)`).join(" ")})
    containerStatuses hostIP hostIPs initContainerStatuses observedGeneration phase podIP podIPs(. ip=10.(. ip)) startTime)`),
  text(8, "status"),
  `kube-api-access-${text(4, text(1), integers(3607, 2), text(3, "token"))}`,
  text(3, text(1, text(1, "kube-root-ca.crt")), text(2, text(1, "ca.crt"), text(2, "ca.crt"))),
  text(2, text(1, text(1, "namespace"), text(2, fieldRef("metadata.namespace")))) + integers(420, 2),
  ...["metadata.name", "status.podIP", "spec.nodeName"].map((path) => text(2) + text(3, text(1, fieldRef(path)))),
  `${text(1, "http")}${integers(0, 2)}${integers(8080, 3)}${text(4, "TCP")}${text(5)}${text(1, "metrics")}`,
  quantity(1, "cpu", "500m") +
    quantity(1, "memory", "512Mi") +
    quantity(2, "cpu", "100m") +
    quantity(2, "memory", "128Mi"),
  `${integers(1, 2)}${text(3, "/var/run/secrets/kubernetes.io/serviceaccount")}${text(4)}${text(6)}`,
  `${text(1, "/healthz")}/readyz${text(3)}${text(4, "HTTP")}${integers(0, 2)}${integers(1, 3)}${integers(10, 4)}${integers(1, 5)}${integers(3, 6)}`,
  `${text(13, "/dev/termination-log")}${text(14, "IfNotPresent")}${text(1, text(2, "ALL"))}${text(1, "RuntimeDefault")}`,
  `${integers(0, 16, 17, 18)}${text(20, "File")}${text(3, "Always")}${integers(30, 4)}${text(6, "ClusterFirst")}`,
  `${text(8, "default")}${text(9, "default")}${text(10)}${integers(0, 11, 12, 13)}${text(14)}${text(16)}${text(17)}`,
  `kubernetes.io/hostname topology.kubernetes.io/zone ScheduleAnyway NoSchedule${text(19, "default-scheduler")}`,
  toleration("not-ready") + toleration("unreachable"),
  `${text(24)}${integers(0, 25)}${integers(1, 30)}${text(31, "PreemptLowerPriority")}${text(1, "Pending")}${text(1, "Running")}`,
  conditions(
    ...podConditions.map((type) => `${type}|True`),
    "Ready|False|ContainersNotReady|containers with unready status: [",
  ),
  `ContainerCreating PodInitializing Completed containerd://@sha256:${text(9, "Burstable")}${text(11)}BestEffort Guaranteed`,
  `${text(2, "kube-system")}${text(3, "default")}"\0*$2\x008\x01B\b\b`,
];

export const dictionary: Buffer = Buffer.from([json, ...nodes, ...services, ...workloads, ...pods].join(""), "latin1");
