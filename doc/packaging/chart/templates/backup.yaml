{{- if .Values.backup.enabled }}
{{- $name := include "etcd.fullname" . }}
{{- $upload := .Values.backup.upload }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "etcd.metadata" (list . "-backups") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  accessModes: [ReadWriteOnce]
  {{- include "etcd.storageClass" (list . .Values.backup.storageClass) | nindent 2 }}
  resources:
    requests: {storage: {{ .Values.backup.size }}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "%s-backups" $name) }}
{{- if and (ne (dig "status" "phase" "" $claim) "Bound") (not (include "etcd.restoresFromClaim" .)) }}
---
# Most classes bind a claim only when a pod uses it, and Helm, Flux and Argo CD wait for that.
apiVersion: batch/v1
kind: Job
metadata: {{- include "etcd.metadata" (list . (printf "-bind-%s" (include "etcd.jobHash" .))) | nindent 2 }}
spec:
  template:
    metadata: {{- include "etcd.podMetadata" (list . "bind") | nindent 6 }}
    spec:
      restartPolicy: OnFailure
      {{- include "etcd.pod" . | nindent 6 }}
      containers:
        - name: bind
          {{- include "etcd.jobContainer" . | nindent 10 }}
          command: [etcd-utl, version]
          volumeMounts:
            - {name: backups, mountPath: /backups}
      volumes:
        - name: backups
          persistentVolumeClaim: {claimName: {{ $name }}-backups}
{{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "etcd.metadata" (list . "-backup") | nindent 2 }}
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
            onExitCodes: {containerName: backup, operator: In, values: [9]}
      template:
        metadata: {{- include "etcd.podMetadata" (list . "backup") | nindent 10 }}
        spec:
          restartPolicy: Never
          {{- include "etcd.pod" . | nindent 10 }}
          {{- if include "etcd.restoresFromClaim" . }}
          # The pod of the restore has the volume, which only one node can mount.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels:
                      {{- include "etcd.releaseLabels" . | nindent 22 }}
                      app.kubernetes.io/component: restore
          {{- end }}
          {{ if $upload }}initContainers{{ else }}containers{{ end }}:
            - name: backup
              {{- include "etcd.jobContainer" . | nindent 14 }}
              command:
                - etcd-ctl
                - backup
                - /backups/etcd
                - --keep={{ .Values.backup.keep }}
                - --keep-for={{ .Values.backup.keepFor }}
                {{- include "etcd.clientFlags" . | nindent 16 }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                {{- include "etcd.clientMounts" . | nindent 16 }}
          {{- if $upload }}
          containers:
            - {{ include "etcd.usersContainer" (list . $upload "upload" (dict "name" "backups" "mountPath" "/backups" "readOnly" true)) }}
          {{- end }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ $name }}-backups}
            {{- include "etcd.clientVolumes" . | nindent 12 }}
            {{- range .Values.backup.extraVolumes }}
            - {{ toJson . }}
            {{- end }}
{{- end }}
