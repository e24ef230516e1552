{{- /*
These Secrets are hooks, and so no part of the release: no upgrade, rollback or uninstallation
touches them, and a rollback cannot undo a renewal. Without a cluster, as under `helm template`, each
rendering would make a new CA, so the job in setup.yaml makes them instead.
*/}}
{{- if and (not .Values.tls.existingSecret) (include "etcd.seesCluster" .) }}
{{- $name := include "etcd.fullname" . }}
{{- $namespace := .Release.Namespace }}
{{- $hosts := include "etcd.hosts" . | splitList "," }}
{{- $kept := lookup "v1" "Secret" $namespace (include "etcd.secretName" .) }}
{{- $keptCA := lookup "v1" "Secret" $namespace (printf "%s-ca" $name) }}
{{- $secrets := dict }}
{{- $ca := dict }}
{{- if not $kept }}
{{- if or $keptCA (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name)) }}
{{- fail (printf "the Secret %s-tls is missing, but the cluster's volumes or CA exist, and a new CA would lock all clients out; create that Secret, or set tls.existingSecret; for the volumes of another chart, see \"Coming from another chart\" in kubernetes.md" $name) }}
{{- end }}
{{- if lookup "v1" "Secret" $namespace (printf "%s-client" $name) }}
{{- fail (printf "the Secret %s-client exists, and the chart would replace it; delete that Secret, or choose another release name" $name) }}
{{- end }}
{{- $ca = genCA (printf "%s-ca" $name) 3650 }}
{{- $client := genSignedCert "client" nil nil 365 $ca }}
{{- $secrets = dict "ca" (dict "ca.key" $ca.Key) "client" (dict "client.crt" $client.Cert "client.key" $client.Key) }}
{{- else if $keptCA }}
{{- /* Helm cannot parse a certificate, but the names are plain text in its DER. */}}
{{- $der := regexReplaceAll "(?s)-----END.*|-----BEGIN[^-]*-----|\\s" (get $kept.data "etcd.crt" | b64dec) "" | b64dec }}
{{- range $hosts }}
{{- if not (regexMatch (printf "%s[^a-z.-]" (regexQuoteMeta .)) $der) }}
{{- $ca = buildCustomCert (get $keptCA.data "ca.crt") (get $keptCA.data "ca.key") }}
{{- end }}
{{- end }}
{{- end }}
{{- if $ca }}
{{- $member := genSignedCert .Values.tls.commonName nil (toJson $hosts | fromJsonArray) 365 $ca }}
{{- $_ := set $secrets "tls" (dict "etcd.crt" $member.Cert "etcd.key" $member.Key) }}
{{- end }}
{{- range $suffix, $files := $secrets }}
---
apiVersion: v1
kind: Secret
{{- /* Helm replaces a hook, which would drop what others have added to the members' Secret. */}}
{{- $metadata := include "etcd.metadata" (list $ (printf "-%s" $suffix)) | fromYaml }}
{{- $_ := set $metadata "annotations" (dict "helm.sh/hook" "pre-install,pre-upgrade") }}
metadata: {{ merge $metadata (pick ($kept.metadata | default dict) "labels" "annotations") | toJson }}
data:
  {{- range $file, $text := set $files "ca.crt" $ca.Cert }}
  {{ $file }}: {{ b64enc $text }}
  {{- end }}
{{- end }}
{{- end }}
