{{- if include "rkv.enabled" . }}
{{- $name := include "rkv.name" . }}
apiVersion: v1
kind: Service
metadata: {{- include "rkv.metadata" (list . $name "node") | nindent 2 }}
spec:
  selector: {{- include "rkv.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 10002, targetPort: client }
---
apiVersion: v1
kind: Service
metadata: {{- include "rkv.metadata" (list . (printf "%s-nodes" $name) "node") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {{- include "rkv.selector" . | nindent 4 }}
  ports:
    - { name: raft, port: 10001, targetPort: raft }
    - { name: client, port: 10002, targetPort: client }
    {{- if .Values.metrics }}
    - { name: metrics, port: 10003, targetPort: metrics }
    {{- end }}
{{- end }}
