apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "litecd.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "litecd.selector" . | nindent 4 }}
  ports:
    - name: client
      port: 2379
---
# Gives each member a DNS name even before it is ready, because members must reach each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "litecd.labels" . | nindent 4 }}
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
