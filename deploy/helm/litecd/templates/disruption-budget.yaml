{{- if and (include "litecd.enabled" .) .Values.podDisruptionBudget -}}
# Allows only one member to be evicted at a time, which preserves the quorum of three or more members.
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "litecd.metadata" (list . .Release.Name) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "litecd.selector" . | nindent 6 }}
{{- end }}
