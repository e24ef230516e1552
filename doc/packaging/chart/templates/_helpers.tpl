{{/*
`helm upgrade --reuse-values` renders with the old chart's defaults. So a value that release 0.7.0
lacks may be missing, and must then mean its default.
*/}}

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

{{/* Takes the context and a number of members. */}}
{{- define "etcd.memberList" -}}
{{- $count := last . }}
{{- $ := first . }}
{{- range $n := until (int $count) }}
{{- $pod := printf "%s-%d" (include "etcd.fullname" $) $n }}
{{- if $n }},{{ end }}{{ $pod }}=https://{{ $pod }}.{{ include "etcd.domain" $ }}:2380
{{- end }}
{{- end }}

{{- define "etcd.initialCluster" -}}
{{ include "etcd.memberList" (list . .Values.members) }}
{{- end }}

{{- define "etcd.clientTLS" -}}
{{ .Values.tls.clients | default "mutual" }}
{{- end }}

{{- define "etcd.scheme" -}}
{{ eq (include "etcd.clientTLS" .) "none" | ternary "http" "https" }}
{{- end }}

{{- define "etcd.endpoints" -}}
{{- $scheme := printf "%s://" (include "etcd.scheme" .) -}}
{{ regexReplaceAll "[^,=]+=https://" (include "etcd.initialCluster" .) $scheme | replace ":2380" ":2379" }}
{{- end }}

{{/* The names in the members' certificate, separated by commas. */}}
{{- define "etcd.hosts" -}}
{{- $namespace := .Release.Namespace }}
{{- $services := list (include "etcd.fullname" .) }}
{{- if (.Values.service).enabled }}
{{- $services = append $services (printf "%s-client" (first $services)) }}
{{- end -}}
*.{{ include "etcd.domain" . }}
{{- range $services -}}
,{{ . }}.{{ $namespace }}.svc.{{ $.Values.clusterDomain }},{{ . }}.{{ $namespace }}.svc,{{ . }}.{{ $namespace }},{{ . }}
{{- end }}
{{- end }}

{{/* Not empty if lookup works. Without a cluster, it returns an empty map even for a list. */}}
{{- define "etcd.seesCluster" -}}
{{ if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}true{{ end }}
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

{{/* Takes the context and a suffix for the name. */}}
{{- define "etcd.metadata" -}}
{{- $ := first . -}}
name: {{ include "etcd.fullname" $ }}{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels: {{- include "etcd.labels" $ | nindent 2 }}
{{- end }}

{{/* Takes the context and the component. */}}
{{- define "etcd.podMetadata" -}}
{{- $ := first . }}
{{- $own := set (include "etcd.releaseLabels" $ | fromYaml) "app.kubernetes.io/component" (last .) -}}
labels: {{ merge $own ($.Values.podLabels | default dict) | toJson }}
{{- with eq (last .) "member" | ternary $.Values.podAnnotations ($.Values.jobs).podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Takes the context and a claim's own class. */}}
{{- define "etcd.storageClass" -}}
{{- $ := first . }}
{{- with last . | default (and ($.Values.useGlobal).storageClass ($.Values.global).storageClass) -}}
storageClassName: {{ quote . }}
{{- end }}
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

{{/* What etcd-ctl needs in a pod, and the member too. */}}
{{- define "etcd.clientVolumes" -}}
{{ include "etcd.tlsVolume" . }}
- name: pod-dir
  projected:
    sources:
      - configMap: {name: {{ include "etcd.fullname" . }}-pod}
      # The setup job writes it.
      - configMap: {name: {{ include "etcd.fullname" . }}-mark, optional: true}
{{- with (.Values.auth).existingSecret }}
- name: auth
  secret:
    secretName: {{ quote . }}
    items: [{key: {{ $.Values.auth.passwordKey | default "password" | quote }}, path: password}]
{{- end }}
{{- end }}

{{- define "etcd.clientMounts" -}}
- {name: tls, mountPath: /etc/etcd, readOnly: true}
- {name: pod-dir, mountPath: /etc/etcd-pod, readOnly: true}
{{- if (.Values.auth).existingSecret }}
- {name: auth, mountPath: /etc/etcd-auth, readOnly: true}
{{- end }}
{{- end }}

{{- define "etcd.clientFlags" -}}
- --endpoints={{ include "etcd.endpoints" . }}
{{- if ne (include "etcd.clientTLS" .) "none" }}
- --cacert=/etc/etcd/ca.crt
{{- end }}
{{- if eq (include "etcd.clientTLS" .) "mutual" }}
- --cert=/etc/etcd/etcd.crt
- --key=/etc/etcd/etcd.key
{{- end }}
{{- if (.Values.auth).existingSecret }}
- --user=root
- --password-file=/etc/etcd-auth/password
{{- end }}
{{- end }}

{{/* The settings that every pod of the chart has. */}}
{{- define "etcd.placement" -}}
# Kubernetes would otherwise set ETCD_ variables for a Service whose name begins with etcd.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- $ids := .Values.securityContext | default dict }}
  {{- if not $ids.omitIDs }}
  runAsUser: {{ dig "user" 65534 $ids | int64 }}
  runAsGroup: {{ dig "group" 65534 $ids | int64 }}
  fsGroup: {{ dig "group" 65534 $ids | int64 }}
  {{- end }}
  # Otherwise each mount would make the files accessible to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "etcd.serviceAccountName" -}}
{{ (.Values.serviceAccount).name | default (and (.Values.serviceAccount).create (include "etcd.fullname" .)) | default "" }}
{{- end }}

{{/* The same, for a pod that does not use Kubernetes' API. */}}
{{- define "etcd.pod" -}}
automountServiceAccountToken: false
{{- with include "etcd.serviceAccountName" . }}
serviceAccountName: {{ quote . }}
{{- end }}
{{ include "etcd.placement" . }}
{{- end }}

{{- define "etcd.repository" -}}
{{- $repository := required "set image.repository to the image that you have pushed" .Values.image.repository }}
{{- with and (.Values.useGlobal).imageRegistry (.Values.global).imageRegistry }}
{{- $repository = printf "%s/%s" . (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $repository "") }}
{{- end }}
{{- $repository }}
{{- end }}

{{- define "etcd.container" -}}
image: "{{ include "etcd.repository" . }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A ResourceQuota refuses a pod without requests and limits. */}}
{{- define "etcd.jobContainer" -}}
{{ include "etcd.container" . }}
{{- $default := dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" ((.Values.resources).limits | default dict) }}
resources: {{ (.Values.jobs).resources | default $default | toJson }}
{{- end }}

{{/* Takes the context, a container from the values, its name, and the mount that it must have. */}}
{{- define "etcd.usersContainer" -}}
{{- $container := index . 1 | deepCopy }}
{{- $_ := set $container "name" (index . 2) }}
{{- $_ := set $container "volumeMounts" (append ($container.volumeMounts | default list) (index . 3)) }}
{{- range $key, $value := pick (include "etcd.jobContainer" (first .) | fromYaml) "securityContext" "resources" }}
{{- if not (hasKey $container $key) }}{{ $_ := set $container $key $value }}{{ end }}
{{- end }}
{{- toJson $container }}
{{- end }}

{{/* Not empty if the pod of a restore has the backups' volume. */}}
{{- define "etcd.restoresFromClaim" -}}
{{ if and (.Values.restore).number .Values.restore.file }}true{{ end }}
{{- end }}

{{/* A Job cannot change and runs once, so other values give it another name. */}}
{{- define "etcd.jobHash" -}}
{{ list .Chart.Version .Chart.AppVersion .Values | toJson | sha256sum | trunc 8 }}
{{- end }}
