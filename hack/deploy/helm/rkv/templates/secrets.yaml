{{- if include "rkv.enabled" . }}
{{- /* Generated values are read back at each upgrade. They outlast the release, because its volumes do. */}}
{{- if not .Values.secrets.existing }}
{{- $name := include "rkv.secret" . }}
{{- $present := (lookup "v1" "Secret" .Release.Namespace $name).data }}
apiVersion: v1
kind: Secret
metadata: {{- include "rkv.metadata" (list . $name "node" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
data: {{ $present | default (dict "cluster-secret" (randAlphaNum 48 | b64enc) "root-password" (randAlphaNum 24 | b64enc)) | toJson }}
{{- end }}
{{- if not .Values.secrets.existingTls }}
{{- $name := include "rkv.tlsSecret" . }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if not $data }}
{{- $service := include "rkv.name" . }}
{{- $inNamespace := printf "%s.%s" $service .Release.Namespace }}
{{- $hosts := list $service $inNamespace (printf "%s.svc" $inNamespace) (printf "%s.svc.%s" $inNamespace .Values.clusterDomain) }}
{{- $hosts = concat $hosts (list (printf "*.%s" (include "rkv.domain" .)) "localhost") .Values.secrets.hosts }}
{{- $ca := genCA (printf "%s CA" $service) 3650 }}
{{- $pair := genSignedCert $service (list "127.0.0.1") $hosts 3650 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $pair.Cert) "tls.key" (b64enc $pair.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata: {{- include "rkv.metadata" (list . $name "node" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
data: {{ toJson $data }}
{{- end }}
{{- end }}
