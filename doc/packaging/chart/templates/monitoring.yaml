{{- $name := include "etcd.fullname" . }}
{{- $labels := merge (include "etcd.labels" . | fromYaml) .Values.monitoring.labels }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "etcd.memberLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # A pod's address changes at each restart, and the rules would take it for another member.
      relabelings:
        - {action: replace, sourceLabels: [pod], targetLabel: instance}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson $labels }}
spec:
  {{- .Files.Get "files/alerts.yml" | replace "cronjob=\"etcd-backup\"" (printf "cronjob=\"%s-backup\"" $name) | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "etcd.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  etcd-c.json: {{ .Files.Get "files/dashboard.json" | replace ".*etcd.*-backup" (contains "etcd" $name | ternary ".*etcd.*-backup" (printf ".*etcd.*-backup|%s-backup" $name)) | toJson }}
{{- end }}
