{{- if and (include "rkv.enabled" .) (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "rkv.metadata" (list . (include "rkv.name" .) "node") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "rkv.allPods" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "rkv.selector" . | nindent 14 }}
      ports: [{ port: 10001 }]
    - from:
        - podSelector:
            matchLabels: {{- include "rkv.allPods" . | nindent 14 }}
        {{- range .Values.networkPolicy.clients | default (list (dict "podSelector" dict)) }}
        - {{ toJson . }}
        {{- end }}
      ports:
        - port: 10002
        {{- if .Values.metrics }}
        - port: 10003
        {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels: {{- include "rkv.selector" . | nindent 14 }}
      ports: [{ port: 10001 }, { port: 10002 }]
    # DNS may run in any namespace or on the host. OpenShift's listens on 5353.
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
        - { port: 5353, protocol: UDP }
        - { port: 5353, protocol: TCP }
    {{- range .Values.networkPolicy.extraEgress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
