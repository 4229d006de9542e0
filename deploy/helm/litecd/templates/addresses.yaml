{{- if include "litecd.enabled" . -}}
# The arguments of "litecd join", and the agent's settings. They are outside the pod template, so that a change restarts no pod.
apiVersion: v1
kind: ConfigMap
{{ include "litecd.metadata" (list . (printf "%s-members" .Release.Name)) }}
data:
  addresses: {{ include "litecd.addresses" . | quote }}
  {{- if include "litecd.hasAgent" . }}
  agent: {{ include "litecd.agentSettings" . | toJson }}
  {{- end }}
{{- end }}
