{{- if include "litecd.enabled" . -}}
apiVersion: v1
kind: Service
{{ include "litecd.metadata" (list . (include "litecd.service" .)) }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type | default "ClusterIP" }}
  selector:
    {{- include "litecd.selector" . | nindent 4 }}
  ports:
    - name: client
      port: 2379
---
# Gives each member a DNS name even before it is ready, because members must reach each other to become ready.
apiVersion: v1
kind: Service
{{ include "litecd.metadata" (list . (printf "%s-members" .Release.Name)) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "litecd.selector" . | nindent 4 }}
  ports:
    - name: client
      port: 2379
    - name: peer
      port: 2380
    - name: metrics
      port: 2381
{{- end }}
