{{- $metadata := include "etcd.podMetadata" (list . "test") | fromYaml }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "etcd.fullname" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ merge $metadata.labels (include "etcd.labels" . | fromYaml) | toJson }}
  annotations: {{ merge $hook ($metadata.annotations | default dict) | toJson }}
spec:
  restartPolicy: Never
  {{- include "etcd.pod" . | nindent 2 }}
  containers:
    - name: health
      {{- include "etcd.jobContainer" . | nindent 6 }}
      command:
        - etcd-ctl
        - endpoint
        - health
        - --command-timeout=2m
        {{- include "etcd.clientFlags" . | nindent 8 }}
      volumeMounts: {{- include "etcd.clientMounts" . | nindent 8 }}
  volumes: {{- include "etcd.clientVolumes" . | nindent 4 }}
