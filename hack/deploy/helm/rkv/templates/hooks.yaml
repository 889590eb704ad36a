{{- if include "rkv.enabled" . }}
{{- $name := include "rkv.name" . }}
{{- $replaced := dict "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- if .Values.removeMembers }}
{{- /* An upgrade of a parent chart may add this chart. No cluster exists then. */}}
{{- $events := and .Release.IsUpgrade (include "rkv.release" . | fromJson).absent | ternary "pre-rollback" "pre-upgrade,pre-rollback" }}
# Runs while the surplus pods still run, so that the cluster has a majority for removing them.
apiVersion: batch/v1
kind: Job
metadata: {{- include "rkv.metadata" (list . (printf "%s-members" $name) "members" $replaced (dict "helm.sh/hook" $events)) | nindent 2 }}
spec:
  backoffLimit: 2
  # A job that outlasts the upgrade could remove members later.
  activeDeadlineSeconds: 240
  template:
    {{- include "rkv.jobPod" (list . "members") | nindent 4 }}
      containers:
        - name: members
          {{- include "rkv.container" . | nindent 10 }}
          command: [/usr/bin/rkv]
          args: {{ concat (list "node" "keep" "--yes") (splitList " " (include "rkv.nodes" .)) | toJson }}
          env: {{- include "rkv.jobEnv" . | nindent 12 }}
          resources: {{ include "rkv.jobResources" . }}
          volumeMounts:
            - { name: tls, mountPath: /etc/rkv/tls, readOnly: true }
      volumes: {{- include "rkv.caVolume" . | nindent 8 }}
{{- end }}
{{- if and .Release.IsInstall (or .Values.restore.claim .Values.restore.file) }}
{{- /* This also stops tools that only render the chart. They run these hooks at every sync, and delete them on failure. */}}
{{- if not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (required "restore.file needs restore.claim" .Values.restore.claim)) }}
{{- fail "restore.claim was not found. A restore needs `helm install` with access to the cluster" }}
{{- end }}
{{- /* Also the claims above `replicas`, whose nodes would revive the old cluster after scaling up. */}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $claim := .metadata.name }}
{{- if regexMatch (printf "^data-%s-[1-9][0-9]*$" (regexQuoteMeta $name)) $claim }}
{{- fail (printf "the claim %s may have data of the old cluster: delete all claims data-%s-* before a restore" $claim $name) }}
{{- end }}
{{- end }}
{{- if not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)) }}
---
# The claim of the first node, which the StatefulSet adopts by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "rkv.labels" (list . "node" .Values.storage.labels) }}
  annotations:
    {{- range $key, $value := include "rkv.strings" (list .Values.commonAnnotations .Values.storage.annotations) | fromJson }}
    {{ quote $key }}: {{ quote $value }}
    {{- end }}
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    # Without a policy, helm would delete an existing claim of this name, with its data.
    helm.sh/hook-delete-policy: hook-failed
spec: {{- include "rkv.claim" .Values.storage | nindent 2 }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "rkv.metadata" (list . (printf "%s-restore" $name) "restore" $replaced (dict "helm.sh/hook" "pre-install")) | nindent 2 }}
spec:
  backoffLimit: 1
  template:
    {{- include "rkv.jobPod" (list . "restore") | nindent 4 }}
      containers:
        - name: restore
          {{- include "rkv.container" . | nindent 10 }}
          command: [/usr/bin/rkvd]
          args:
            - restore
            - {{ printf "/backups/%s" (required "restore.claim needs restore.file" .Values.restore.file) | quote }}
            - --data-dir=/data/rkv
          resources: {{ include "rkv.nodeResources" . }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: backups, mountPath: /backups, readOnly: true }
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-{{ $name }}-0
        - name: backups
          persistentVolumeClaim:
            claimName: {{ .Values.restore.claim }}
{{- end }}
{{- end }}
