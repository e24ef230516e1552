{{- $name := include "etcd.fullname" . }}
{{- $domain := include "etcd.domain" . }}
{{- $cluster := include "etcd.initialCluster" . }}
{{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- /*
Each claim records the first members. Pods at other addresses would not find the cluster in these
volumes. A rollback renders nothing, but the API server refuses to change a claim template. So the
list must stay as it is when the number of members changes.
*/}}
{{- $first := include "etcd.memberList" (list . (.Values.firstMembers | default .Values.members)) }}
{{- $neverMarked := include "etcd.seesCluster" . }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if eq (dig "annotations" "etcd-c/owner" "" .metadata) (printf "%s/%s" $.Release.Name $.Chart.Name) }}
{{- $first = dig "annotations" "etcd-c/initial-cluster" "" .metadata }}
{{- if dig "annotations" "helm.sh/resource-policy" "" .metadata }}{{ $neverMarked = "" }}{{ end }}
{{- if not (hasPrefix (include "etcd.memberList" (list $ 1)) $first) }}
{{- fail (printf "the claim %s belongs to the members %s; keep the values nameOverride, fullnameOverride and clusterDomain" .metadata.name $first) }}
{{- end }}
{{- end }}
{{- end }}
{{- range (dig "spec" "volumeClaimTemplates" list $existing) }}
{{- $kept := dig "annotations" "etcd-c/initial-cluster" "" .metadata }}
{{- if hasPrefix (include "etcd.memberList" (list $ 1)) $kept }}{{ $first = $kept }}{{ end }}
{{- end }}
{{- $settings := deepCopy (.Values.settings | default dict) }}
{{- $retention := "ETCD_AUTO_COMPACTION_RETENTION" }}
{{- if eq (get $settings $retention | toString) "default" }}
{{- $_ := set $settings $retention "1h" }}
{{- with $existing }}
{{- $running := "" }}
{{- range (first .spec.template.spec.containers).env }}
{{- if eq .name $retention }}{{ $running = .value }}{{ end }}
{{- end }}
{{- if not (regexMatch "^(1h?|([1-5]?[1-9]|[1-6]0)m|[1-9][0-9]{0,2}s)$" $running) }}
{{- fail (printf "the members run with %s=%q, and the chart's default of 1h would discard history; set settings.%s to the retention that you want, or to \"\" to keep all history" $retention $running $retention) }}
{{- end }}
{{- end }}
{{- end }}
{{- $clients := include "etcd.clientTLS" . }}
{{- $scheme := include "etcd.scheme" . }}
{{- $auth := .Values.auth | default dict }}
{{- $jwt := $auth.jwt | default dict }}
{{- if and $jwt.existingSecret (get $settings "ETCD_AUTH_TOKEN") }}
{{- fail "set only one of auth.jwt.existingSecret and settings.ETCD_AUTH_TOKEN" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "etcd.metadata" (list . "-pod") | nindent 2 }}
# The running pods follow these files, so a restore needs no roll.
data:
  {{- $number := (.Values.restore).number | int64 }}
  restore: {{ not (.Values.restore).empty | ternary $number 0 | quote }}
  new-cluster: {{ not (.Values.restore).empty | ternary 0 $number | quote }}
  members: {{ quote .Values.members }}
  {{- /* No restore leaves these out, until a setup job annotates the claims and writes a mark. */}}
  {{- if $neverMarked }}
  first-members: {{ splitList "," $first | len | quote }}
  {{- end }}
  source: https://{{ $name }}-restore.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:2382
  etcdctl.env: |
    {{- range include "etcd.clientFlags" . | fromYamlArray }}
    {{- $flag := trimPrefix "--" . | splitn "=" 2 }}
    ETCDCTL_{{ $flag._0 | upper | replace "-" "_" }}={{ $flag._1 }}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "etcd.metadata" (list . "") | nindent 2 }}
spec:
  clusterIP: None
  # No member is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {{- include "etcd.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: restore, port: 2382}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "etcd.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "etcd.memberLabels" . | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "etcd.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.members }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "etcd.memberLabels" . | nindent 6 }}
  template:
    metadata: {{- include "etcd.podMetadata" (list . "member") | nindent 6 }}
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
            - {name: ETCD_POD_DIR, value: /etc/etcd-pod}
            - {name: ETCDCTL_DEFAULT_CONTEXT, value: /etc/etcd-pod/etcdctl.env}
            {{- range $variable, $value := $settings }}
            {{- if $value }}
            - {name: {{ $variable }}, value: {{ quote $value }}}
            {{- end }}
            {{- end }}
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/var/lib/etcd/default
            - --initial-cluster={{ $cluster }}
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --advertise-client-urls={{ $scheme }}://$(POD).{{ $domain }}:2379
            {{- if ne $clients "none" }}
            - --cert-file=/etc/etcd/etcd.crt
            - --key-file=/etc/etcd/etcd.key
            {{- end }}
            {{- if eq $clients "mutual" }}
            - --trusted-ca-file=/etc/etcd/ca.crt
            {{- /* It makes the CommonName the user, and so locks out a JSON client with a password. */}}
            {{- if not (or $auth.existingSecret (hasKey $settings "ETCD_CLIENT_CERT_AUTH")) }}
            - --client-cert-auth
            {{- end }}
            {{- end }}
            {{- if $auth.existingSecret }}
            - --root-password-file=/etc/etcd-auth/password
            {{- end }}
            {{- if $jwt.existingSecret }}
            - --auth-token=jwt,priv-key=/etc/etcd-jwt/jwt.key,sign-method={{ $jwt.signMethod | default "RS256" }},ttl={{ $jwt.ttl | default "10m" }}
            {{- end }}
            - --listen-peer-urls=https://0.0.0.0:2380
            - --initial-advertise-peer-urls=https://$(POD).{{ $domain }}:2380
            - --peer-cert-file=/etc/etcd/etcd.crt
            - --peer-key-file=/etc/etcd/etcd.key
            - --peer-trusted-ca-file=/etc/etcd/ca.crt
            # Clients have certificates of the same CA.
            - --peer-cert-allowed-cn={{ .Values.tls.commonName }}
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --auto-rejoin
            {{- if not (hasKey $settings "ETCD_AUTO_DISARM") }}
            - --auto-disarm
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
            - {name: restore, containerPort: 2382}
          resources: {{ toJson .Values.resources }}
          # A member that waits for the others or restores a backup answers no probe.
          startupProbe:
            httpGet: {path: /livez, port: 2381}
            periodSeconds: 5
            failureThreshold: 720
          # A hung disk fails only the readiness probe, since a restart would not cure it.
          livenessProbe:
            httpGet: {path: /livez, port: 2381}
            timeoutSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: 2381}
            # Spaces the restarts of a roll by the 30 s for which CoreDNS caches a pod's old address.
            # Before Kubernetes 1.34, minReadySeconds has no effect on parallel pods.
            initialDelaySeconds: 30
            timeoutSeconds: 10
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            - {name: tmp, mountPath: /tmp}
            {{- include "etcd.clientMounts" . | nindent 12 }}
            {{- if $jwt.existingSecret }}
            - {name: jwt, mountPath: /etc/etcd-jwt, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- include "etcd.clientVolumes" . | nindent 8 }}
        {{- with $jwt.existingSecret }}
        - name: jwt
          secret:
            secretName: {{ quote . }}
            items: [{key: {{ $jwt.key | default "jwt.key" | quote }}, path: jwt.key}]
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations:
          etcd-c/owner: {{ .Release.Name }}/{{ .Chart.Name }}
          etcd-c/initial-cluster: {{ $first }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- include "etcd.storageClass" (list . .Values.persistence.storageClass) | nindent 8 }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
