# doc/kubernetes.md has the recipes for this chart.

image:
  # Required, as in registry.example.org/etcd-c/etcd.
  repository: ""
  # The default is the tag of the chart's release.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Apply a parent chart's global.imageRegistry and global.storageClass. A claim's class cannot change.
useGlobal:
  imageRegistry: false
  storageClass: false

# 1, 3 or 5. Read "Changing the number of members" in kubernetes.md before you lower it.
members: 3
# Under `helm template` and Argo CD, once you change `members`: its value at the installation.
firstMembers: 0

# These three give the members their addresses, and cannot change while the volumes exist.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

tls:
  # "mutual": TLS with client certificates. "server": TLS without them. "none": plain HTTP.
  # Peers always use mutual TLS.
  clients: mutual
  # Your own Secret. Without one, the chart makes a CA and the certificates once, and keeps them.
  existingSecret: ""
  # Its keys are ca.crt, and with "etcd" etcd.crt and etcd.key, or with "cert-manager" tls.crt and tls.key.
  layout: etcd
  # The CommonName of its certificate. The peer port refuses any other, so give it to no client.
  commonName: etcd

auth:
  # A Secret with root's password. With it, no client is served before authentication is enabled.
  existingSecret: ""
  passwordKey: password
  jwt:
    # A Secret with a private key in PEM. With it, tokens are JWTs, which survive restarts.
    existingSecret: ""
    key: jwt.key
    signMethod: RS256
    ttl: 10m

# Kubernetes does not let an upgrade change these; see "Growing the volumes" in kubernetes.md.
persistence:
  size: 8Gi
  storageClass: ""

# These suit the default quota of 2 GiB. The memory also caches the store. A CPU limit would delay heartbeats.
resources:
  requests: {cpu: 250m, memory: 2Gi}
  limits: {memory: 2Gi}

# The server's settings as variables. Quote numbers; "" removes a setting.
settings:
  # "default" is 1h, but Helm then refuses an upgrade that would shorten the running retention.
  ETCD_AUTO_COMPACTION_RETENTION: default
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
# For all pods of the chart.
podLabels: {}
# For the members' container.
extraVolumes: []
extraVolumeMounts: []

securityContext:
  user: 65534
  group: 65534
  # Leave both to the cluster, as OpenShift requires.
  omitIDs: false

# For the members, the backups and a restore. None of them gets the account's token.
serviceAccount:
  create: false
  # The default is the release's name if the chart creates the account.
  name: ""
  annotations: {}

# NAME-client, a ClusterIP Service of the members that are ready.
service:
  enabled: false
  annotations: {}

networkPolicy:
  enabled: false
  # The `from` lists for the client port and the metrics port. An empty list admits everybody.
  clients: []
  metrics: []

# For all pods but the members.
jobs:
  podAnnotations: {}
  # The default is a small request, and the members' limits.
  resources: {}
  # Leave out the setup job, its Role and the mark; see "The setup job" in kubernetes.md.
  omitSetup: false

backup:
  enabled: false
  schedule: "0 */6 * * *"
  keep: 4
  keepFor: 168h
  # The backups, and one snapshot without compression.
  size: 32Gi
  storageClass: ""
  # A container that runs after each verified backup, and finds all backups in /backups/etcd.
  upload: {}
  # Further volumes for that container.
  extraVolumes: []

restore:
  # Raising this number replaces the cluster's data; see "Restoring a backup" in kubernetes.md.
  number: 0
  # The name of a backup on the backups' volume.
  file: ""
  # Or a container that writes /restore/backup.db. An image of "" turns it off.
  fetch: {}
  # Further volumes for that container.
  extraVolumes: []
  # Or no backup: consent to a new cluster, once, after all volumes are lost. It replaces no data.
  empty: false

monitoring:
  # These two need the Prometheus operator, which may select them by their labels.
  podMonitor: false
  rules: false
  labels: {}
  # A ConfigMap for Grafana's sidecar. One release's dashboard shows all clusters.
  dashboard: false
