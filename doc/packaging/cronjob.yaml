# Backups of the cluster of statefulset.yaml: every six hours, kept for a week.
# The image has no shell, which --filter and --then need.
# With auth enabled, the certificate's CommonName must be a user with the role root.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: etcd-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # The backups, and one snapshot without compression.
    requests: {storage: 32Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-backup
spec:
  schedule: "0 */6 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 18000
      backoffLimit: 2
      # The backup is saved, but the cluster has shrunk. Another try would only save it again.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: {containerName: backup, operator: In, values: [9]}
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65534
            runAsGroup: 65534
            fsGroup: 65534
            # Otherwise each mount would make the backups accessible to the group.
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: registry.example.org/etcd-c/etcd:3.7.5-c.0.9.0
              env:
                - name: NAMESPACE
                  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
                - name: DOMAIN
                  value: etcd.$(NAMESPACE).svc.cluster.local
              command:
                - etcd-ctl
                - backup
                - /backups/etcd
                - --keep=4
                - --keep-for=168h
                - --endpoints=https://etcd-0.$(DOMAIN):2379,https://etcd-1.$(DOMAIN):2379,https://etcd-2.$(DOMAIN):2379
                - --cacert=/etc/etcd/ca.crt
                - --cert=/etc/etcd/etcd.crt
                - --key=/etc/etcd/etcd.key
              # A ResourceQuota refuses a pod without these.
              resources:
                requests: {cpu: 10m, memory: 64Mi}
                limits: {memory: 2Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: tls, mountPath: /etc/etcd, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: etcd-backups}
            - name: tls
              secret: {secretName: etcd-tls}
