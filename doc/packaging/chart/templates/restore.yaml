{{- /*
This pod fetches and verifies the backup, and offers it to the members. They stop only once it does.
doc/decisions/restore.md has the design.
*/}}
{{- if (.Values.restore).number }}
{{- $name := include "etcd.fullname" . }}
{{- $restore := .Values.restore }}
{{- $fetches := ($restore.fetch).image }}
{{- if ne (list $fetches $restore.file $restore.empty | compact | len) 1 }}
{{- fail "set restore.file to the name of a backup, or restore.fetch, or restore.empty, but only one; \"\" in restore.file or restore.fetch.image, or false in restore.empty, removes that of an earlier restore" }}
{{- end }}
{{- if not $restore.empty }}
{{- $file := empty $fetches | ternary (printf "/restore/etcd/%s" $restore.file) "/restore/backup.db" }}
apiVersion: v1
kind: Service
metadata: {{- include "etcd.metadata" (list . "-restore") | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "etcd.releaseLabels" . | nindent 4 }}
    app.kubernetes.io/component: restore
  ports:
    - {name: restore, port: 2382}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "etcd.metadata" (list . "-restore") | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "etcd.releaseLabels" . | nindent 6 }}
      app.kubernetes.io/component: restore
  template:
    metadata: {{- include "etcd.podMetadata" (list . "restore") | nindent 6 }}
    spec:
      {{- include "etcd.pod" . | nindent 6 }}
      initContainers:
        {{- if $fetches }}
        - {{ include "etcd.usersContainer" (list . $restore.fetch "fetch" (dict "name" "source" "mountPath" "/restore")) }}
        {{- end }}
        - name: verify
          {{- include "etcd.jobContainer" . | nindent 10 }}
          command: [etcd-utl, snapshot, restore, {{ quote $file }}, --dry-run, --data-dir=/tmp/unused]
          volumeMounts:
            - {name: source, mountPath: /restore, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      containers:
        - name: source
          {{- include "etcd.jobContainer" . | nindent 10 }}
          command:
            - etcd
            - pod
            - source
            - --number={{ int64 $restore.number }}
            - {{ printf "--file=%s" $file | quote }}
            - --listen-url=https://0.0.0.0:2382
            - --cert-file=/etc/etcd/etcd.crt
            - --key-file=/etc/etcd/etcd.key
            - --trusted-ca-file=/etc/etcd/ca.crt
            - --common-name={{ .Values.tls.commonName }}
          volumeMounts:
            - {name: tls, mountPath: /etc/etcd, readOnly: true}
            - {name: source, mountPath: /restore, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if $fetches }}
        - {name: source, emptyDir: {}}
        {{- else }}
        - name: source
          persistentVolumeClaim: {claimName: {{ $name }}-backups}
        {{- end }}
        {{- include "etcd.tlsVolume" . | nindent 8 }}
        {{- range $restore.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
{{- end }}
