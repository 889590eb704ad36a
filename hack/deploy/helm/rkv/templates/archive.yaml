{{- if and (include "rkv.enabled" .) (.Values.archive).place }}
{{- $archive := .Values.archive }}
{{- $jobs := .Values.jobs | default dict }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "rkv.metadata" (list . (printf "%s-archive" (include "rkv.name" .)) "archive") | nindent 2 }}
spec:
  # Two archivers do no harm, but only one pod can mount a claim.
  strategy: { type: {{ empty $archive.existingClaim | ternary "RollingUpdate" "Recreate" }} }
  selector:
    matchLabels:
      {{- include "rkv.allPods" . | nindent 6 }}
      app.kubernetes.io/component: archive
  template:
    metadata: {{- include "rkv.podMetadata" (list . "archive" $jobs.podLabels $jobs.podAnnotations) | nindent 6 }}
    spec:
      {{- include "rkv.pod" . | nindent 6 }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity: {{ dict "nodeAffinity" . | toJson }}
      {{- end }}
      containers:
        - name: archive
          {{- include "rkv.container" . | nindent 10 }}
          command: [/usr/bin/rkv]
          args: {{ list "archive" "run" (printf "--keep-for=%s" ($archive.keepFor | default "14d")) "--" $archive.place | toJson }}
          env: {{- include "rkv.jobEnv" . | nindent 12 }}
          {{- with $archive.existingSecret }}
          envFrom:
            - secretRef: { name: {{ . | quote }} }
          {{- end }}
          resources: {{ include "rkv.jobResources" . }}
          volumeMounts:
            - { name: tls, mountPath: /etc/rkv/tls, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- if $archive.existingClaim }}
            - { name: archive, mountPath: /archive }
            {{- end }}
      volumes:
        {{- include "rkv.caVolume" . | nindent 8 }}
        # Holds a base while it is uploaded.
        - { name: tmp, emptyDir: {} }
        {{- with $archive.existingClaim }}
        - name: archive
          persistentVolumeClaim: { claimName: {{ . | quote }} }
        {{- end }}
{{- end }}
