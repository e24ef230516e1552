# Three members with mutual TLS. doc/kubernetes.md makes the Secret etcd-tls.
# The ConfigMap etcd, if there is one, holds further settings as ETCD_ variables.
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-pod
data:
  source: https://etcd-restore:2382
---
apiVersion: v1
kind: Service
metadata:
  name: etcd
spec:
  clusterIP: None
  # No member is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {app: etcd}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: restore, port: 2382}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: etcd}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  serviceName: etcd
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: etcd}
  template:
    metadata:
      labels: {app: etcd}
    spec:
      # Kubernetes would otherwise set ETCD_ variables for a Service whose name begins with etcd.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: etcd}
      containers:
        - name: etcd
          image: registry.example.org/etcd-c/etcd:3.7.5-c.0.9.0
          envFrom:
            - configMapRef: {name: etcd, optional: true}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: etcd.$(NAMESPACE).svc.cluster.local
            - {name: ETCD_POD_DIR, value: /etc/etcd-pod}
            - {name: ETCD_FEATURE_GATES, value: "InitialCorruptCheck=true,CompactHashCheck=true"}
            - {name: ETCD_MEMORY_LIMIT, value: auto}
            - {name: ETCD_QUOTA_COMPACTION, value: "70"}
            - {name: ETCD_QUOTA_RESERVE, value: "10"}
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/var/lib/etcd/default
            - --initial-cluster=etcd-0=https://etcd-0.$(DOMAIN):2380,etcd-1=https://etcd-1.$(DOMAIN):2380,etcd-2=https://etcd-2.$(DOMAIN):2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(POD).$(DOMAIN):2379
            - --cert-file=/etc/etcd/etcd.crt
            - --key-file=/etc/etcd/etcd.key
            - --trusted-ca-file=/etc/etcd/ca.crt
            - --client-cert-auth
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://$(POD).$(DOMAIN):2380
            - --peer-cert-file=/etc/etcd/etcd.crt
            - --peer-key-file=/etc/etcd/etcd.key
            - --peer-trusted-ca-file=/etc/etcd/ca.crt
            # Clients have certificates of the same CA.
            - --peer-cert-allowed-cn=etcd
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --auto-rejoin
            - --auto-disarm
            - --auto-compaction-retention=1h
          # The memory also caches the store. A CPU limit would delay heartbeats.
          resources:
            requests: {cpu: 250m, memory: 2Gi}
            limits: {memory: 2Gi}
          # A member that waits for the others or restores a backup answers no probe.
          startupProbe:
            httpGet: {path: /livez, port: 2381}
            periodSeconds: 5
            failureThreshold: 720
          # A hung disk fails only the readiness probe, since a restart would not cure it.
          livenessProbe:
            httpGet: {path: /livez, port: 2381}
            timeoutSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: 2381}
            # Spaces the restarts of a roll by the 30 s for which CoreDNS caches a pod's old address.
            # Before Kubernetes 1.34, minReadySeconds has no effect on parallel pods.
            initialDelaySeconds: 30
            timeoutSeconds: 10
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: tls, mountPath: /etc/etcd, readOnly: true}
            - {name: pod-dir, mountPath: /etc/etcd-pod, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: pod-dir
          projected:
            sources:
              - configMap: {name: etcd-pod}
              # From restore.yaml, and from the Deployment below.
              - configMap: {name: etcd-restore, optional: true}
              - configMap: {name: etcd-mark, optional: true}
        - name: tls
          secret: {secretName: etcd-tls}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-setup
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-setup
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [etcd], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-pod], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-mark], verbs: [get, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-setup
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: etcd-setup}
subjects:
  - {kind: ServiceAccount, name: etcd-setup}
---
# Once the cluster serves, this pod writes the ConfigMap etcd-mark. Pods that have all lost their
# volumes then wait, instead of bootstrapping an empty cluster. A Job could not change its image.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: etcd-setup
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: etcd-setup}
  template:
    metadata:
      labels: {app: etcd-setup}
    spec:
      serviceAccountName: etcd-setup
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: setup
          command: [etcd, pod, setup, --name=etcd, --stay]
          image: registry.example.org/etcd-c/etcd:3.7.5-c.0.9.0
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: pod-dir, mountPath: /etc/etcd-pod, readOnly: true}
      volumes:
        - name: pod-dir
          configMap: {name: etcd-restore, optional: true}
