{{- /*
This job does in the cluster what a rendering cannot. It makes the certificates once. It replaces
outdated pods while none is ready, since a roll would then wait for its first pod forever. And it
writes the mark, which keeps empty pods from bootstrapping a cluster in the place of a lost one.
*/}}
{{- $name := include "etcd.fullname" . }}
{{- $blind := not (include "etcd.seesCluster" .) }}
{{- $issues := and $blind (not .Values.tls.existingSecret) }}
{{- $allowed := not (.Values.jobs).omitSetup }}
{{- if and $issues (not $allowed) }}
{{- fail "set tls.existingSecret: under helm template and Argo CD only the setup job can make the certificates, and jobs.omitSetup leaves it out" }}
{{- end }}
{{- if $allowed }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "etcd.metadata" (list . "-setup") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "etcd.metadata" (list . "-setup") | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      {{- range until (int .Values.members) }}
      - {{ $name }}-{{ . }}
      {{- end }}
    verbs: [get, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames:
      {{- range until (int .Values.members) }}
      - data-{{ $name }}-{{ . }}
      {{- end }}
    verbs: [get, patch]
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-pod], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-mark], verbs: [get, update]}
  {{- if $issues }}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}-ca, {{ $name }}-client], verbs: [get]}
  {{- /* The image of release 0.8.0 updates where later ones patch. */}}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}-tls], verbs: [get, patch, update]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "etcd.metadata" (list . "-setup") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-setup}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-setup, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "etcd.metadata" (list . (printf "-setup-%s" (include "etcd.jobHash" .))) | nindent 2 }}
spec:
  backoffLimit: 10
  template:
    metadata: {{- include "etcd.podMetadata" (list . "setup") | nindent 6 }}
    spec:
      restartPolicy: OnFailure
      serviceAccountName: {{ $name }}-setup
      {{- include "etcd.placement" . | nindent 6 }}
      containers:
        - name: setup
          {{- include "etcd.jobContainer" . | nindent 10 }}
          command:
            - etcd
            - pod
            - setup
            - --name={{ $name }}
            - --members={{ .Values.members }}
            {{- if $issues }}
            - --common-name={{ .Values.tls.commonName }}
            - --hosts={{ include "etcd.hosts" . }}
            {{- end }}
          volumeMounts:
            - {name: pod-dir, mountPath: /etc/etcd-pod, readOnly: true}
      volumes:
        - name: pod-dir
          configMap: {name: {{ $name }}-pod}
{{- end }}
