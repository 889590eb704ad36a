{{- if .Values.backup.enabled }}
{{- $name := printf "%s-backup" (include "rkv.name" .) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  labels: {{- include "rkv.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that never ends would block all later ones.
      activeDeadlineSeconds: 10800
      template:
        spec:
          {{- include "rkv.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "rkv.container" . | nindent 14 }}
              command: [/usr/bin/rkv]
              args: [backup, /backups, --keep={{ int .Values.backup.keep }}]
              env: {{- include "rkv.jobEnv" . | nindent 16 }}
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
metadata:
  name: {{ $name }}
  labels: {{- include "rkv.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- include "rkv.claim" .Values.backup | nindent 2 }}
{{- end }}
{{- end }}
