{{- if and (include "rkv.enabled" .) .Values.backup.enabled }}
{{- $name := printf "%s-backup" (include "rkv.name" .) }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "rkv.metadata" (list . $name "backup") | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{ include "rkv.labels" (list . "backup" dict) }}
      annotations: {{ include "rkv.strings" (list .Values.commonAnnotations) }}
    spec:
      backoffLimit: 3
      # A job that never ends would block all later ones.
      activeDeadlineSeconds: 10800
      template:
        {{- include "rkv.jobPod" (list . "backup") | nindent 8 }}
          containers:
            - name: backup
              {{- include "rkv.container" . | nindent 14 }}
              command: [/usr/bin/rkv]
              args: [backup, /backups, --keep={{ int .Values.backup.keep }}]
              env: {{- include "rkv.jobEnv" . | nindent 16 }}
              resources: {{ include "rkv.jobResources" . }}
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: tls, mountPath: /etc/rkv/tls, readOnly: true }
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ .Values.backup.existingClaim | default $name }}
            {{- include "rkv.caVolume" . | nindent 12 }}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{- include "rkv.metadata" (list . $name "backup" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec: {{- include "rkv.claim" .Values.backup | nindent 2 }}
{{- if ne (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $name | dig "status" "phase" "") "Bound" }}
{{- $template := include "rkv.firstConsumer" . }}
---
# `helm --wait` waits until the claim is bound, and many storage classes bind a claim only when a pod uses it.
# A hook would run too early or too late. The name has a hash, because the pod of a job cannot be changed.
apiVersion: batch/v1
kind: Job
metadata: {{- include "rkv.metadata" (list . (printf "%s-%s" $name (sha256sum $template | trunc 8)) "backup") | nindent 2 }}
spec:
  backoffLimit: 2
  template: {{- $template | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "rkv.firstConsumer" -}}
{{ include "rkv.jobPod" (list . "backup") }}
  containers:
    - name: bind
      {{- include "rkv.container" . | nindent 6 }}
      command: [/usr/bin/rkv]
      args: [--version]
      resources: {{ include "rkv.jobResources" . }}
      volumeMounts:
        - { name: backups, mountPath: /backups }
  volumes:
    - name: backups
      persistentVolumeClaim:
        claimName: {{ include "rkv.name" . }}-backup
{{- end }}
