{{- $name := include "etcd.fullname" . }}
{{- $domain := include "etcd.domain" . }}
{{- $cluster := include "etcd.initialCluster" . }}
{{- /*
Each claim records the members for which it was made. Other members would not find the cluster in
these volumes, or would bootstrap a second one beside it. A rollback renders nothing, but the API
server refuses to change a claim template.
*/}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $recorded := dig "annotations" "etcd-c/initial-cluster" "" .metadata }}
{{- $owner := dig "annotations" "etcd-c/owner" "" .metadata }}
{{- if and (not $owner) (regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name) }}
{{- fail (printf "the claim %s was not made by this chart, and the members could start empty beside its data; see \"Coming from another chart\" in kubernetes.md, or if the claim is empty, annotate it with etcd-c/owner=user and set tls.existingSecret" .metadata.name) }}
{{- end }}
{{- if and (eq $owner (printf "%s/%s" $.Release.Name $.Chart.Name)) (ne $recorded $cluster) }}
{{- fail (printf "the claim %s belongs to the members %s; keep the values members, nameOverride, fullnameOverride and clusterDomain, or see \"Changing the number of members\" in kubernetes.md" .metadata.name $recorded) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "etcd.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # No member is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {{- include "etcd.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "etcd.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "etcd.memberLabels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "etcd.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.members }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "etcd.memberLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "etcd.memberLabels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "etcd.pod" . | nindent 6 }}
      {{- range $key := list "priorityClassName" "topologySpreadConstraints" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- if or .Values.nodeAffinity .Values.oneMemberPerNode }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        {{- if .Values.oneMemberPerNode }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "etcd.memberLabels" . | nindent 18 }}
        {{- end }}
      {{- end }}
      containers:
        - name: etcd
          {{- include "etcd.container" . | nindent 10 }}
          # For the recipe that continues from one survivor.
          envFrom:
            - configMapRef: {name: {{ $name }}, optional: true}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- range $variable, $value := .Values.settings }}
            {{- if $value }}
            - {name: {{ $variable }}, value: {{ quote $value }}}
            {{- end }}
            {{- end }}
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/var/lib/etcd/default
            - --initial-cluster={{ $cluster }}
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(POD).{{ $domain }}:2379
            - --cert-file=/etc/etcd/etcd.crt
            - --key-file=/etc/etcd/etcd.key
            - --trusted-ca-file=/etc/etcd/ca.crt
            - --client-cert-auth
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://$(POD).{{ $domain }}:2380
            - --peer-cert-file=/etc/etcd/etcd.crt
            - --peer-key-file=/etc/etcd/etcd.key
            - --peer-trusted-ca-file=/etc/etcd/ca.crt
            # Clients have certificates of the same CA.
            - --peer-cert-allowed-cn={{ .Values.tls.commonName }}
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --auto-rejoin
            - --auto-disarm
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          resources: {{ toJson .Values.resources }}
          # A member that waits for the others answers no probe; restarting it does no harm.
          startupProbe:
            httpGet: {path: /livez, port: 2381}
            periodSeconds: 5
            failureThreshold: 120
          # A hung disk fails only the readiness probe, since a restart would not cure it.
          livenessProbe:
            httpGet: {path: /livez, port: 2381}
            timeoutSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: 2381}
            timeoutSeconds: 10
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: tls, mountPath: /etc/etcd, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        {{- include "etcd.tlsVolume" . | nindent 8 }}
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations:
          etcd-c/owner: {{ .Release.Name }}/{{ .Chart.Name }}
          etcd-c/initial-cluster: {{ $cluster }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
