{{- /*
These Secrets are hooks, and so no part of the release: no upgrade, rollback or uninstallation
touches them, and a rollback cannot undo a renewal. Without a cluster, as under `helm template`,
lookup returns an empty map even for a list.
*/}}
{{- if not .Values.tls.existingSecret }}
{{- $name := include "etcd.fullname" . }}
{{- $namespace := .Release.Namespace }}
{{- if not (lookup "v1" "PersistentVolumeClaim" $namespace "") }}
{{- fail "set tls.existingSecret: without access to the cluster, as under helm template and Argo CD, each rendering would make a new CA, and lock all members and clients out" }}
{{- else if not (lookup "v1" "Secret" $namespace (include "etcd.secretName" .)) }}
{{- if or (lookup "v1" "Secret" $namespace (printf "%s-ca" $name))
    (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) }}
{{- fail (printf "the Secret %s-tls is missing, but the cluster's volumes or CA exist, and a new CA would lock all clients out; create that Secret, or set tls.existingSecret" $name) }}
{{- end }}
{{- if lookup "v1" "Secret" $namespace (printf "%s-client" $name) }}
{{- fail (printf "the Secret %s-client exists, and the chart would replace it; delete that Secret, or choose another release name" $name) }}
{{- end }}
{{- $domain := include "etcd.domain" . }}
{{- $hosts := list (printf "*.%s" $domain) $domain (printf "%s.%s.svc" $name $namespace) (printf "%s.%s" $name $namespace) $name }}
{{- $ca := genCA (printf "%s-ca" $name) 3650 }}
{{- $member := genSignedCert .Values.tls.commonName nil $hosts 365 $ca }}
{{- $client := genSignedCert "client" nil nil 365 $ca }}
{{- range $suffix, $files := dict
    "ca" (dict "ca.key" $ca.Key)
    "tls" (dict "etcd.crt" $member.Cert "etcd.key" $member.Key)
    "client" (dict "client.crt" $client.Cert "client.key" $client.Key) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-{{ $suffix }}
  labels: {{- include "etcd.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
data:
  {{- range $file, $text := set $files "ca.crt" $ca.Cert }}
  {{ $file }}: {{ b64enc $text }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
