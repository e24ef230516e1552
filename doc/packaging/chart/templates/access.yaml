{{- if (.Values.serviceAccount).create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "etcd.serviceAccountName" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "etcd.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- end }}
{{- if (.Values.service).enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "etcd.metadata" (list . "-client") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  selector: {{- include "etcd.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
{{- end }}
{{- if (.Values.networkPolicy).enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "etcd.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "etcd.releaseLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2379}, {port: 2380}, {port: 2382}]
      from:
        - podSelector:
            matchLabels: {{- include "etcd.releaseLabels" . | nindent 14 }}
    {{- range $key, $port := dict "clients" 2379 "metrics" 2381 }}
    - ports: [{port: {{ $port }}}]
      {{- with get $.Values.networkPolicy $key }}
      from: {{ toJson . }}
      {{- end }}
    {{- end }}
{{- end }}
