apiVersion: v1
kind: Service
metadata:
  name: {{ include "rkv.name" . }}
  labels: {{- include "rkv.labels" . | nindent 4 }}
spec:
  selector: {{- include "rkv.selector" . | nindent 4 }}
  ports:
    - { name: client, port: 10002, targetPort: client }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rkv.name" . }}-nodes
  labels: {{- include "rkv.labels" . | nindent 4 }}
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
