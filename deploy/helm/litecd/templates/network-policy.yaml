{{- if and (include "litecd.enabled" .) .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "litecd.metadata" (list . (printf "%s-members" .Release.Name)) }}
spec:
  podSelector:
    matchLabels:
      {{- include "litecd.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 2379 }, { port: 2380 }]
      from:
        - podSelector:
            matchLabels:
              {{- include "litecd.selector" . | nindent 14 }}
    - ports: [{ port: 2379 }]
      from: {{ .Values.networkPolicy.clients | default (list (dict "podSelector" dict)) | toJson }}
    - ports: [{ port: 2381 }]
      from: {{ .Values.networkPolicy.metrics | default (list (dict "namespaceSelector" dict)) | toJson }}
{{- end }}
