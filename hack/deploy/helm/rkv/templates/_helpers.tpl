{{/* Merges a list of maps into JSON whose values are strings. Later maps win, and null removes a key. */}}
{{- define "rkv.strings" -}}
{{- $all := dict }}
{{- range . }}
  {{- range $key, $value := . }}
    {{- $_ := set $all $key (kindIs "string" $value | ternary $value (toJson $value)) }}
    {{- if kindIs "invalid" $value }}{{ $_ := unset $all $key }}{{ end }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Selects the pods of the nodes and of the jobs. */}}
{{- define "rkv.allPods" -}}
app.kubernetes.io/name: {{ (include "rkv.release" . | fromJson).app | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the nodes. The pods of jobs have another component, or the services would send requests to them. */}}
{{- define "rkv.selector" -}}
{{ include "rkv.allPods" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* All labels as JSON, from a list of the context, the component and further labels. No value overrides a selector. */}}
{{- define "rkv.labels" -}}
{{- $root := index . 0 }}
{{- $standard := dict "app.kubernetes.io/managed-by" $root.Release.Service "app.kubernetes.io/version" $root.Chart.AppVersion }}
{{- $_ := set $standard "helm.sh/chart" (printf "rkv-%s" $root.Chart.Version | replace "+" "_") }}
{{- $selected := set (include "rkv.allPods" $root | fromYaml) "app.kubernetes.io/component" (index . 1) }}
{{- include "rkv.strings" (list $standard $root.Values.commonLabels (index . 2) $selected) }}
{{- end }}

{{/* The metadata of an object, from a list of the context, the name, the component and optional annotations. */}}
{{- define "rkv.metadata" -}}
{{- $root := index . 0 -}}
name: {{ index . 1 | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{ include "rkv.labels" (list $root (index . 2) dict) }}
{{- with include "rkv.strings" (prepend (slice . 3) $root.Values.commonAnnotations) | fromJson }}
annotations: {{ toJson . }}
{{- end }}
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
