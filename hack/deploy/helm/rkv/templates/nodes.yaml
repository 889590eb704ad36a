{{- if include "rkv.enabled" . }}
{{- $name := include "rkv.name" . }}
{{- /* The API server would refuse this too, but without a way out. It may have stored the same size in another unit. */}}
{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "volumeClaimTemplates" list }}
{{- $present := .spec.resources.requests.storage }}
{{- $wanted := toString $.Values.storage.size }}
{{- if and (ne $present $wanted) (eq (regexFind "[A-Za-z]*$" $present) (regexFind "[A-Za-z]*$" $wanted)) }}
{{- fail (printf "storage.size is %s, but the StatefulSet has %s. To grow the volumes, raise the size of each claim data-%s-*, run `kubectl --namespace %s delete statefulset %s --cascade=orphan`, and upgrade again" $wanted $present $name $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- $entries := list }}
{{- range splitList " " (include "rkv.nodes" .) }}
{{- $entries = append $entries (printf "%s=%s.%s:10001" . . (include "rkv.domain" $)) }}
{{- end }}
# A node reads the list when it starts. It is not in the pod's template, so scaling restarts no node.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "rkv.metadata" (list . (printf "%s-nodes" $name) "node") | nindent 2 }}
data:
  initial-cluster: {{ join "," $entries | quote }}
  # The next upgrade reads these keys: see _release.tpl.
  chart: {{ .Chart.Name | quote }}
  defaults: {{ (include "rkv.release" . | fromJson).old | ternary "0.2" "0.3" | quote }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "rkv.metadata" (list . $name "node") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready before the others have started. Upgrades still replace one pod at a time.
  podManagementPolicy: Parallel
  # Claims are never deleted automatically: `kubectl scale --replicas=0` would delete all data.
  selector:
    matchLabels: {{- include "rkv.selector" . | nindent 6 }}
  template:
    {{- /* `kubectl exec` must not choose a sidecar, and /tmp must not keep an autoscaler from moving the pod. */}}
    {{- $hints := dict "kubectl.kubernetes.io/default-container" "rkvd" "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "tmp" }}
    {{- $annotations := include "rkv.strings" (list $hints .Values.podAnnotations) | fromJson }}
    metadata: {{- include "rkv.podMetadata" (list . "node" .Values.podLabels $annotations) | nindent 6 }}
    spec:
      {{- include "rkv.pod" . | nindent 6 }}
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "rkv.selector" . | nindent 20 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      containers:
        - name: rkvd
          {{- include "rkv.container" . | nindent 10 }}
          command: [/usr/bin/rkvd]
          args:
            - --name=$(POD_NAME)
            # A folder in the volume, whose top may belong to another user.
            - --data-dir=/data/rkv
            - {{ printf "--raft-addr=%s:10001" .Values.bindAddress | quote }}
            - {{ printf "--server-addr=%s:10002" .Values.bindAddress | quote }}
            {{- if .Values.metrics }}
            - {{ printf "--metrics-addr=%s:10003" .Values.bindAddress | quote }}
            {{- end }}
            - --cluster-secret-file=/etc/rkv/secrets/cluster-secret
            - --root-password-file=/etc/rkv/secrets/root-password
            - --tls-cert=/etc/rkv/tls/tls.crt
            - --tls-key=/etc/rkv/tls/tls.key
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: RKV_INITIAL_CLUSTER
              valueFrom:
                configMapKeyRef:
                  name: {{ $name }}-nodes
                  key: initial-cluster
            # For `kubectl exec POD -- rkv status`.
            - name: RKV_ENDPOINTS
              value: https://$(POD_NAME).{{ include "rkv.domain" . }}:10002
            {{- include "rkv.asRoot" . | nindent 12 }}
            {{- range $variable, $value := .Values.env }}
            - name: {{ $variable | quote }}
              {{- /* toJson writes a large number without an exponent. */}}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
            {{- end }}
          ports:
            - { name: raft, containerPort: 10001 }
            - { name: client, containerPort: 10002 }
            {{- if .Values.metrics }}
            - { name: metrics, containerPort: 10003 }
            {{- end }}
          # A node answers no probe while it replays its log.
          startupProbe:
            httpGet: { path: /livez, port: client }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: { path: /livez, port: client }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: client }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources: {{ include "rkv.nodeResources" . }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /etc/rkv/secrets, readOnly: true }
            - { name: tls, mountPath: /etc/rkv/tls, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tmp
          emptyDir:
            sizeLimit: {{ .Values.tmpSize | default "4Gi" | quote }}
        - name: secrets
          secret:
            secretName: {{ include "rkv.secret" . }}
            defaultMode: 288 # 0440
        - name: tls
          secret:
            secretName: {{ include "rkv.tlsSecret" . }}
            defaultMode: 288
  volumeClaimTemplates:
    # Immutable, so it has neither the version nor the common labels.
    - metadata:
        name: data
        {{- with .Values.storage.labels }}
        labels: {{ include "rkv.strings" (list .) }}
        {{- end }}
        {{- with .Values.storage.annotations }}
        annotations: {{ include "rkv.strings" (list .) }}
        {{- end }}
      spec: {{- include "rkv.claim" .Values.storage | nindent 8 }}
{{- if gt (int .Values.replicas) 2 }}
---
# With fewer nodes, a budget could only keep a host from being drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "rkv.metadata" (list . $name "node") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "rkv.selector" . | nindent 6 }}
{{- end }}
{{- end }}
