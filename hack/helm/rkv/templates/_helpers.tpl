{{/* The name of the StatefulSet. A CronJob's name, which adds "-backup", may have 52 characters. */}}
{{- define "rkv.name" -}}
{{- if gt (len .Release.Name) 45 }}{{ fail "the name of the release may have at most 45 characters" }}{{ end -}}
{{- .Release.Name -}}
{{- end }}

{{/* Selects the nodes. The pods of jobs must not have these labels, or the services would send requests to them. */}}
{{- define "rkv.selector" -}}
app.kubernetes.io/name: rkv
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node
{{- end }}

{{- define "rkv.labels" -}}
app.kubernetes.io/name: rkv
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The domain in which each pod has its name. */}}
{{- define "rkv.domain" -}}
{{ include "rkv.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The names of the nodes, separated by spaces. */}}
{{- define "rkv.nodes" -}}
{{- range $number := until (int .Values.replicas) }}{{ if $number }} {{ end }}{{ include "rkv.name" $ }}-{{ $number }}{{ end -}}
{{- end }}

{{- define "rkv.secret" -}}
{{ .Values.secrets.existing | default (printf "%s-secrets" (include "rkv.name" .)) }}
{{- end }}

{{- define "rkv.tlsSecret" -}}
{{ .Values.secrets.existingTls | default (printf "%s-tls" (include "rkv.name" .)) }}
{{- end }}

{{/* The fields that all pods have. */}}
{{- define "rkv.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The fields that all containers have. */}}
{{- define "rkv.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | toString) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The variables with which `rkv` is root, apart from RKV_ENDPOINTS. Needs the volume `tls`. */}}
{{- define "rkv.asRoot" -}}
- name: RKV_CACERT
  value: /etc/rkv/tls/ca.crt
- name: RKV_USER
  value: root
- name: RKV_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ include "rkv.secret" . }}
      key: root-password
{{- end }}

{{/* The variables of a job that uses the cluster. */}}
{{- define "rkv.jobEnv" -}}
{{- $endpoints := list }}
{{- range splitList " " (include "rkv.nodes" .) }}
{{- $endpoints = append $endpoints (printf "https://%s.%s:10002" . (include "rkv.domain" $)) }}
{{- end -}}
- name: RKV_ENDPOINTS
  value: {{ join "," $endpoints | quote }}
{{ include "rkv.asRoot" . }}
{{- end }}

{{/* The volume with which a job verifies the nodes. */}}
{{- define "rkv.caVolume" -}}
- name: tls
  secret:
    secretName: {{ include "rkv.tlsSecret" . }}
    items:
      - { key: ca.crt, path: ca.crt }
{{- end }}

{{/* The specification of a claim, from values with `size` and `className`. */}}
{{- define "rkv.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .size | quote }}
{{- end }}
