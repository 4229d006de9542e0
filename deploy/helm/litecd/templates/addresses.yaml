{{- $addresses := list }}
{{- range until (int (max 1 .Values.replicas)) }}
{{- $addresses = append $addresses (printf "%s-%d.%s" $.Release.Name . (include "litecd.domain" $)) }}
{{- end -}}
# The arguments of "litecd join". They are outside the pod template, so that scaling does not restart the other pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-members
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "litecd.labels" . | nindent 4 }}
data:
  addresses: {{ join "," $addresses | quote }}
