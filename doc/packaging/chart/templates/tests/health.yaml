apiVersion: v1
kind: Pod
metadata:
  name: {{ include "etcd.fullname" . }}-test
  labels: {{- include "etcd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  {{- include "etcd.pod" . | nindent 2 }}
  containers:
    - name: health
      {{- include "etcd.container" . | nindent 6 }}
      command:
        - etcd-ctl
        - endpoint
        - health
        - --command-timeout=2m
        {{- include "etcd.clientFlags" . | nindent 8 }}
      volumeMounts:
        - {name: tls, mountPath: /etc/etcd, readOnly: true}
  volumes:
    {{- include "etcd.tlsVolume" . | nindent 4 }}
