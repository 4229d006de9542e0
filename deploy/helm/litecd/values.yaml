# docs/guides/deployment.md describes how to bootstrap the cluster, and docs/guides/kubernetes.md how to scale and restore it.

image:
  # Required. Build the image from deploy/Dockerfile, and push it to a registry that the nodes can reach.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of members. Before you lower it, remove the members with "litectl member remove". 0 stops the cluster and keeps its data.
replicas: 3

# The Secret that holds the join token under the key "join-token". You create it after "litecd init". Default: RELEASE-join-token.
tokenSecret: ""

# Part of each member's address, so it cannot be changed later.
clusterDomain: cluster.local

tls:
  # More host names and IP addresses for the members' certificates. The names of the client Service are always included.
  extraNames: []

# More environment variables, such as ETCD_ELECTION_TIMEOUT: 2000. "litecd --help" lists the settings.
env: {}
# Secrets or ConfigMaps with more variables, such as the AWS_* credentials for ETCD_BACKUP_URL: [{secretRef: {name: litecd-backup}}].
envFrom: []
# An existing ServiceAccount for the pods, such as one with an IAM role for the backup.
serviceAccountName: ""

# Kubernetes does not allow changes to these after the installation.
storage:
  size: 20Gi
  # Default: the cluster's default storage class.
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    memory: 2Gi

# Members are spread evenly over the values of this node label.
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podAnnotations: {}

# These objects need the Prometheus Operator.
monitoring:
  serviceMonitor: false
  # The alerts cover every litecd cluster that Prometheus scrapes, so enable them in one release only.
  prometheusRule: false
  # Labels by which your Prometheus selects both objects.
  labels: {}
