# doc/kubernetes.md has the recipes for this chart.

image:
  # Required, as in registry.example.org/etcd-c/etcd.
  repository: ""
  # The default is the tag of the chart's release.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# These four give the members their addresses, and cannot change while the volumes exist.
members: 3  # 1, 3 or 5
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

tls:
  # Your own Secret. Without one, the chart makes a CA and the certificates once, and keeps them.
  existingSecret: ""
  # Its keys are ca.crt, and with "etcd" etcd.crt and etcd.key, or with "cert-manager" tls.crt and tls.key.
  layout: etcd
  # The CommonName of its certificate. The peer port refuses any other, so give it to no client.
  commonName: etcd

# Kubernetes does not let an upgrade change these. To grow a volume, edit its claim.
persistence:
  size: 8Gi
  storageClass: ""

# These suit the default quota of 2 GiB. The memory also caches the store. A CPU limit would delay heartbeats.
resources:
  requests: {cpu: 250m, memory: 2Gi}
  limits: {memory: 2Gi}

# The server's settings as variables. Quote numbers; null removes a setting.
settings:
  ETCD_AUTO_COMPACTION_RETENTION: 1h
  ETCD_FEATURE_GATES: InitialCorruptCheck=true,CompactHashCheck=true
  ETCD_MEMORY_LIMIT: auto
  ETCD_QUOTA_COMPACTION: "70"
  ETCD_QUOTA_RESERVE: "10"

# Each member needs a node of its own. Turn this off to try the chart on a single node.
oneMemberPerNode: true
nodeAffinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}

backup:
  # If volumes are bound at their first use, `helm --wait` waits for the first backup.
  enabled: false
  schedule: "0 */6 * * *"
  keep: 4
  keepFor: 168h
  # The backups, and one snapshot without compression.
  size: 32Gi
  storageClass: ""

monitoring:
  # These two need the Prometheus operator, which may select them by their labels.
  podMonitor: false
  rules: false
  labels: {}
  # A ConfigMap for Grafana's sidecar. One release's dashboard shows all clusters.
  dashboard: false
