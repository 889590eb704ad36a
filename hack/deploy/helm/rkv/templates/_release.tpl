{{/*
Prints these facts as JSON:
- name: the name of the StatefulSet, and the prefix of all other names.
- app: the label app.kubernetes.io/name, which is part of the StatefulSet's immutable selector.
- old: whether the release may stem from chart 0.2.0, whose names and defaults it keeps.
- absent: whether the nodes are known not to exist yet.

All charts of a release share the map .Release. So it caches the lookups, and shows the names of other aliases of this chart.
*/}}
{{- define "rkv.release" -}}
{{- if not .Release.rkv }}{{ $_ := set .Release "rkv" dict }}{{ end }}
{{- if not (hasKey .Release.rkv .Chart.Name) }}
  {{- $facts := include "rkv.findRelease" . | fromJson }}
  {{- range $alias, $other := .Release.rkv }}
    {{- if or (eq $other.name $facts.name) (eq $other.app $facts.app) }}
      {{- fail (printf "the dependencies %s and %s would share names or labels: give each its own nameOverride or fullnameOverride. A release of chart 0.2.0 must be upgraded before it gets a second alias" $alias $.Chart.Name) }}
    {{- end }}
  {{- end }}
  {{- $_ := set .Release.rkv .Chart.Name $facts }}
{{- end }}
{{- get .Release.rkv .Chart.Name | toJson }}
{{- end }}

{{- define "rkv.findRelease" -}}
{{- $release := .Release.Name }}
{{- /* The result is empty only without access to a cluster. */}}
{{- $maps := lookup "v1" "ConfigMap" .Release.Namespace "" }}
{{- $record := dict }}
{{- $isTaken := false }}
{{- range $maps.items }}
  {{- if and (dig "data" "initial-cluster" "" .) (eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $release) }}
    {{- $chart := dig "data" "chart" "" . }}
    {{- $isPlain := eq .metadata.name (printf "%s-nodes" $release) }}
    {{- if or (eq $chart $.Chart.Name) (and $isPlain (not $chart)) }}{{ $record = . }}{{ end }}
    {{- $isTaken = or $isTaken $isPlain }}
  {{- end }}
{{- end }}

{{- /* Tools that only render the chart need existing secrets, and cannot tell whether a release is new. */}}
{{- $old := and (not $maps) (not (empty .Values.secrets.existing)) }}
{{- if $record }}{{ $old = ne (dig "data" "defaults" "" $record) "0.3" }}{{ end }}

{{- $app := .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" | trunc 63 | trimSuffix "-" }}
{{- $name := printf "%s-%s" $release $app }}
{{- if gt (len $name) 45 }}{{ $name = printf "%s-%s" (trunc 36 $name | trimSuffix "-") (sha256sum $name | trunc 8) }}{{ end }}
{{- if .Values.fullnameOverride }}
  {{- $name = .Values.fullnameOverride }}
{{- else if .Values.nameOverride }}
  {{- if and .Chart.IsRoot (contains $app $release) }}{{ $name = $release }}{{ end }}
{{- else if $record }}
  {{- $name = trimSuffix "-nodes" $record.metadata.name }}
{{- else if or .Chart.IsRoot $old (and (not $isTaken) (include "rkv.hasLeftovers" .)) }}
  {{- $name = $release }}
{{- end }}
{{- if and (eq $name $release) (not .Values.nameOverride) }}{{ $app = "rkv" }}{{ end }}

{{- if $record }}
  {{- $present := trimSuffix "-nodes" $record.metadata.name }}
  {{- $presentApp := get $record.metadata.labels "app.kubernetes.io/name" }}
  {{- if not .Values.nameOverride }}{{ $app = $presentApp }}{{ end }}
  {{- if or (ne $name $present) (ne $app $presentApp) }}
    {{- fail (printf "the nodes of %s cannot be renamed, because new names mean empty volumes: set fullnameOverride=%s and nameOverride=%s. A release of chart 0.2.0 must be upgraded before it gets a second alias" .Chart.Name $present $presentApp) }}
  {{- end }}
{{- end }}
{{- /* A CronJob's name, which adds "-backup", may have 52 characters. */}}
{{- if gt (len $name) 45 }}{{ fail (printf "the name %s has more than 45 characters: set a shorter fullnameOverride" $name) }}{{ end }}
{{- dict "name" $name "app" $app "old" $old "absent" (and (not (empty $maps)) (not $record)) | toJson }}
{{- end }}

{{/* Prints text if `helm uninstall` has kept volumes or Secrets that are named after the release alone. */}}
{{- define "rkv.hasLeftovers" -}}
{{- range $pattern, $kind := dict "data-%s-0" "PersistentVolumeClaim" "%s-backup" "PersistentVolumeClaim" "%s-secrets" "Secret" }}
  {{- $labels := lookup "v1" $kind $.Release.Namespace (printf $pattern $.Release.Name) | dig "metadata" "labels" dict }}
  {{- if and (eq (get $labels "app.kubernetes.io/name") "rkv") (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The name of the StatefulSet and of the Service for clients. */}}
{{- define "rkv.name" -}}
{{ (include "rkv.release" . | fromJson).name }}
{{- end }}

{{/* Prints text unless `enabled` is false. A parent chart may have no `condition` for this chart. */}}
{{- define "rkv.enabled" -}}
{{ if ne (toString .Values.enabled) "false" }}true{{ end }}
{{- end }}
