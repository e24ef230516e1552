{{- define "etcd.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* A CronJob's name, here NAME-backup, has at most 52 characters. */}}
{{- define "etcd.fullname" -}}
{{- $name := include "etcd.name" . }}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- .Values.fullnameOverride | default $full | trunc 45 | trimSuffix "-" }}
{{- end }}

{{- define "etcd.domain" -}}
{{ include "etcd.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "etcd.initialCluster" -}}
{{- range $n := until (int .Values.members) }}
{{- $pod := printf "%s-%d" (include "etcd.fullname" $) $n }}
{{- if $n }},{{ end }}{{ $pod }}=https://{{ $pod }}.{{ include "etcd.domain" $ }}:2380
{{- end }}
{{- end }}

{{- define "etcd.endpoints" -}}
{{ regexReplaceAll "[^,=]+=" (include "etcd.initialCluster" .) "" | replace ":2380" ":2379" }}
{{- end }}

{{- define "etcd.releaseLabels" -}}
app.kubernetes.io/name: {{ include "etcd.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "etcd.memberLabels" -}}
{{ include "etcd.releaseLabels" . }}
app.kubernetes.io/component: member
{{- end }}

{{- define "etcd.labels" -}}
{{ include "etcd.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "etcd.secretName" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "etcd.fullname" .)) }}
{{- end }}

{{/* The recipes find the files under the same names with either layout. */}}
{{- define "etcd.tlsVolume" -}}
{{- $stem := and .Values.tls.existingSecret (eq .Values.tls.layout "cert-manager") | empty | ternary "etcd" "tls" -}}
- name: tls
  secret:
    secretName: {{ include "etcd.secretName" . }}
    items:
      - {key: ca.crt, path: ca.crt}
      - {key: {{ $stem }}.crt, path: etcd.crt}
      - {key: {{ $stem }}.key, path: etcd.key}
{{- end }}

{{/* The settings that every pod of the chart has. */}}
{{- define "etcd.pod" -}}
automountServiceAccountToken: false
# Kubernetes would otherwise set ETCD_ variables for a Service whose name begins with etcd.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65534
  runAsGroup: 65534
  fsGroup: 65534
  # Otherwise each mount would make the files accessible to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "etcd.container" -}}
image: "{{ required "set image.repository to the image that you have pushed" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "etcd.clientFlags" -}}
- --endpoints={{ include "etcd.endpoints" . }}
- --cacert=/etc/etcd/ca.crt
- --cert=/etc/etcd/etcd.crt
- --key=/etc/etcd/etcd.key
{{- end }}
