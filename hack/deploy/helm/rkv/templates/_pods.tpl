{{/*
`helm upgrade --reuse-values` ignores this chart's values.yaml. So every value that chart 0.2.0 lacks may be absent, and has its
default in the templates.
*/}}

{{/* The metadata of a pod, from a list of the context, the component, further labels and further annotations. */}}
{{- define "rkv.podMetadata" -}}
{{- $root := index . 0 -}}
labels: {{ include "rkv.labels" (list $root (index . 1) (index . 2)) }}
annotations: {{ include "rkv.strings" (list $root.Values.commonAnnotations (index . 3)) }}
{{- end }}

{{- define "rkv.podSecurityContext" -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- /* The files of an old release already have an owner. */}}
{{- $isOpenShift := and (.Capabilities.APIVersions.Has "security.openshift.io/v1") (not (include "rkv.release" . | fromJson).old) }}
{{- if not (or .Values.assignedIds $isOpenShift) }}
  {{- range list "runAsUser" "runAsGroup" "fsGroup" }}{{ $_ := set $context . 10001 }}{{ end }}
{{- end }}
{{- range $field, $value := .Values.podSecurityContext }}{{ $_ := set $context $field $value }}{{ end }}
{{- toJson $context }}
{{- end }}

{{/* The fields that all pods have. */}}
{{- define "rkv.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ include "rkv.podSecurityContext" . }}
{{- $secrets := list }}
{{- range concat (.Values.image.pullSecrets | default list) ((.Values.global).imagePullSecrets | default list) }}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end }}
{{- with $secrets }}
imagePullSecrets: {{ uniq . | toJson }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The metadata and the common fields of a job's pod, from a list of the context and the component. */}}
{{- define "rkv.jobPod" -}}
{{- $root := index . 0 }}
{{- $jobs := $root.Values.jobs | default dict }}
{{- /* A job with an ordinary sidecar never ends. Without a sidecar, the job may not reach nodes that are in a mesh. */}}
{{- $native := dict "sidecar.istio.io/nativeSidecar" "true" "config.alpha.linkerd.io/proxy-enable-native-sidecar" "true" }}
{{- $annotations := include "rkv.strings" (list $native $jobs.podAnnotations) | fromJson -}}
metadata: {{- include "rkv.podMetadata" (list $root (index . 1) $jobs.podLabels $annotations) | nindent 2 }}
spec:
  {{- include "rkv.pod" $root | nindent 2 }}
  {{- with ($root.Values.affinity).nodeAffinity }}
  affinity: {{ dict "nodeAffinity" . | toJson }}
  {{- end }}
  restartPolicy: Never
{{- end }}

{{- define "rkv.image" -}}
{{- $image := .Values.image.repository }}
{{- with (.Values.global).imageRegistry }}
  {{- if not (regexMatch "^([^/]*[.:][^/]*|localhost)/" $image) }}{{ $image = printf "%s/%s" (trimSuffix "/" .) $image }}{{ end }}
{{- end }}
{{- $image }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{/* The fields that all containers have. */}}
{{- define "rkv.container" -}}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- range $field, $value := .Values.securityContext }}{{ $_ := set $context $field $value }}{{ end -}}
image: {{ include "rkv.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson $context }}
{{- end }}

{{/* The limits are not in values.yaml: they would also apply to old releases, and to requests that exceed them. */}}
{{- define "rkv.nodeResources" -}}
{{- $default := dict "requests" (dict "cpu" "250m" "memory" "512Mi") }}
{{- if and (eq (toJson .Values.resources) (toJson $default)) (not (include "rkv.release" . | fromJson).old) }}
  {{- set $default "limits" (dict "cpu" "1" "memory" "1Gi") | toJson }}
{{- else }}
  {{- toJson .Values.resources }}
{{- end }}
{{- end }}

{{- define "rkv.jobResources" -}}
{{- $default := dict "requests" (dict "cpu" "250m" "memory" "256Mi") "limits" (dict "cpu" "500m" "memory" "256Mi") }}
{{- (.Values.jobs).resources | default $default | toJson }}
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
