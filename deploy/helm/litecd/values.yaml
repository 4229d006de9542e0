# docs/guides/deployment.md has the steps for an installation, and docs/reference/helm-chart.md the details.

# For "condition: litecd.enabled" in a parent chart.
enabled: true

image:
  # Required. Build the image from deploy/Dockerfile, and push it to a registry that the nodes can reach.
  # global.imageRegistry is put in front of a name without a slash.
  repository: ""
  # Also apply global.imageRegistry to other names, in place of their registry.
  useGlobalRegistry: false
  # Default: the chart's appVersion.
  tag: ""
  # Such as sha256:0123... Replaces the tag.
  digest: ""
  pullPolicy: IfNotPresent
# global.imagePullSecrets are added to these.
imagePullSecrets: []

# The number of members. Before you lower it, remove the members with "litectl member remove". 0 stops the cluster and keeps its data.
replicas: 3

# These rename the client Service and the clients' Secrets to RELEASE-NAME or to the full name. All other names follow the release.
nameOverride: ""
fullnameOverride: ""

service:
  type: ClusterIP
  annotations: {}
  # As a subchart, name the Service RELEASE, as version 1.1 did, instead of RELEASE-litecd.
  useReleaseName: false

# Each user gets a Secret with a certificate and the endpoints. A user that is removed here is deleted.
users: {}
#   shop:
#     # false deletes the user. Use it with --reuse-values, which cannot remove a value.
#     enabled: true
#     # read, write, readwrite or none. The prefix "" covers all keys.
#     prefixes: {/shop/: readwrite, /config/: read}
#     # Grants the role root.
#     root: false
#     # Default: RELEASE-user-shop.
#     secretName: ""

auth:
  # Also accept TLS clients without a certificate, and put a password into each user's Secret.
  passwords: false
  # Validity of the declared users' certificates, which are renewed after half of it.
  certificateDays: 365

# Also accept plaintext on the client port, without authentication. Anyone who reaches the port can read and write all keys.
insecurePlaintext: false

# A second container in each pod. It bootstraps the cluster once, and maintains the users and Secrets.
agent:
  # With false, the pods get no access to the Kubernetes API, and you run "litecd init" by hand.
  enabled: true
  # Default: 10m and 96Mi, with a limit of 1Gi. If the member has a CPU limit: 200m and 512Mi as both requests and limits.
  resources: {}

# The Secret that holds the join token under the key "join-token". Default: RELEASE-join-token.
tokenSecret: ""

# Continuous backup.
backup:
  # s3://BUCKET/PREFIX, or file:///PATH on one of the extraVolumes that all members share.
  url: ""
  # age public keys. Without any, the backup is not encrypted.
  recipients: []
  # Default: 7d.
  retention: ""
  # A Secret with the AWS_* variables. A restore uses it too.
  credentialsSecret: ""

# The data of a new cluster. These values have no effect on a cluster that has been bootstrapped.
restore:
  # The URL of a continuous backup, and optionally a time or a revision, and a timeline from "litectl backup list".
  url: ""
  at: ""
  revision: ""
  timeline: ""
  # Instead of a URL: the path of a litecd or etcd snapshot on one of the extraVolumes.
  snapshot: ""
  # A Secret with the keys "identity" (decrypts the backup) and "ca.json" (keeps the CAs). Either may be missing.
  secretName: ""
  # Also undo the later revocations of certificates and deletions of users. A snapshot with "ca.json" needs this.
  reviveCredentials: false

# Part of each member's address, so it cannot be changed later.
clusterDomain: cluster.local

tls:
  # More host names and IP addresses for the members' certificates. The names of the client Service are always included.
  extraNames: []

# More environment variables, such as ETCD_ELECTION_TIMEOUT: 2000. "litecd --help" lists the settings.
env: {}
# Secrets or ConfigMaps with more variables: [{secretRef: {name: litecd-settings}}].
envFrom: []
# An existing ServiceAccount for the pods, such as one with an IAM role for the backup.
serviceAccountName: ""

# Kubernetes does not allow changes to these after the installation.
storage:
  # The default quota is a quarter of this size.
  size: 20Gi
  # Default: the cluster's default storage class. "-" requests no class, for volumes that were created by hand.
  className: ""
  # Without a className, use global.storageClass or global.defaultStorageClass.
  useGlobalClass: false

extraVolumes: []
# Mounted in both containers of every pod, so a claim must allow access from several nodes.
extraVolumeMounts: []

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 2Gi

# Fields that replace the defaults, which meet the "restricted" Pod Security Standard with user and group 1000.
podSecurityContext: {}
containerSecurityContext: {}
# Omit runAsUser, runAsGroup and fsGroup, so that OpenShift can assign them.
openShift: false

# Members are spread evenly over the values of this node label.
topologyKey: kubernetes.io/hostname
# With "required" and fewer than three values, each gets one member, and the other pods stay Pending. "preferred" schedules them anyway.
spread: required
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podDisruptionBudget: true

commonLabels: {}
podLabels: {}
podAnnotations: {}

# Only members reach the peer port. The lists are "from" entries of a NetworkPolicy.
networkPolicy:
  enabled: false
  # Default: all pods in the namespace.
  clients: []
  # Default: all pods in all namespaces.
  metrics: []

# These objects need the Prometheus Operator.
monitoring:
  serviceMonitor: false
  # The alerts cover every litecd cluster that Prometheus scrapes, so enable them in one release only.
  prometheusRule: false
  # Labels by which your Prometheus selects both objects.
  labels: {}
