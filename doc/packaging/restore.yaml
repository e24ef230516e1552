# Replaces the data of the cluster of statefulset.yaml by a backup; see "Restoring a backup" in
# doc/kubernetes.md. For a backup from elsewhere, make the volume `source` an emptyDir, and add a
# first init container that writes the file into /restore/etcd.
apiVersion: v1
kind: List
items:
  - apiVersion: v1
    kind: ConfigMap
    metadata:
      name: etcd-restore
    data:
      # Above the number of any earlier restore. 0 restores nothing.
      restore: &number "0"
      # The name of a backup on the backups' volume.
      file: &file ""
  - apiVersion: v1
    kind: Service
    metadata:
      name: etcd-restore
    spec:
      clusterIP: None
      selector: {app: etcd-restore}
      ports:
        - {name: restore, port: 2382}
  - apiVersion: apps/v1
    kind: Deployment
    metadata:
      name: etcd-restore
    spec:
      replicas: 1
      strategy: {type: Recreate}
      selector:
        matchLabels: {app: etcd-restore}
      template:
        metadata:
          labels: {app: etcd-restore}
        spec:
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65534
            runAsGroup: 65534
            fsGroup: 65534
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          initContainers:
            - name: verify
              env: &backup
                - {name: NUMBER, value: *number}
                - {name: FILE, value: *file}
              command: [etcd-utl, snapshot, restore, /restore/etcd/$(FILE), --dry-run, --data-dir=/tmp/unused]
              image: registry.example.org/etcd-c/etcd:3.7.5-c.0.9.0
              resources:
                requests: {cpu: 10m, memory: 64Mi}
                limits: {memory: 2Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: source, mountPath: /restore, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          containers:
            - name: source
              env: *backup
              command:
                - etcd
                - pod
                - source
                - --number=$(NUMBER)
                - --file=/restore/etcd/$(FILE)
                - --listen-url=https://0.0.0.0:2382
                - --cert-file=/etc/etcd/etcd.crt
                - --key-file=/etc/etcd/etcd.key
                - --trusted-ca-file=/etc/etcd/ca.crt
                - --common-name=etcd
              image: registry.example.org/etcd-c/etcd:3.7.5-c.0.9.0
              resources:
                requests: {cpu: 10m, memory: 64Mi}
                limits: {memory: 2Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: tls, mountPath: /etc/etcd, readOnly: true}
                - {name: source, mountPath: /restore, readOnly: true}
          volumes:
            - {name: tmp, emptyDir: {}}
            - name: source
              persistentVolumeClaim: {claimName: etcd-backups}
            - name: tls
              secret: {secretName: etcd-tls}
