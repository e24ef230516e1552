{{- if .Values.backup.enabled }}
{{- $name := include "etcd.fullname" . }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  labels: {{- include "etcd.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storageClass }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.backup.size }}}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{- include "etcd.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 18000
      backoffLimit: 2
      # The backup is saved, but the cluster has shrunk. Another try would only save it again.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: {operator: In, values: [9]}
      template:
        metadata:
          labels:
            {{- include "etcd.releaseLabels" . | nindent 12 }}
            app.kubernetes.io/component: backup
        spec:
          restartPolicy: Never
          {{- include "etcd.pod" . | nindent 10 }}
          containers:
            - name: backup
              {{- include "etcd.container" . | nindent 14 }}
              command:
                - etcd-ctl
                - backup
                - /backups/etcd
                - --keep={{ .Values.backup.keep }}
                - --keep-for={{ .Values.backup.keepFor }}
                {{- include "etcd.clientFlags" . | nindent 16 }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: tls, mountPath: /etc/etcd, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ $name }}-backups}
            {{- include "etcd.tlsVolume" . | nindent 12 }}
{{- end }}
