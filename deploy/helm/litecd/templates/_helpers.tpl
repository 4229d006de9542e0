{{/* The name is not "litecd", because the Services of litecd 1.0's kubernetes.yml select every pod with that name in their namespace. */}}
{{- define "litecd.selector" -}}
app.kubernetes.io/name: litecd-member
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "litecd.labels" -}}
{{ include "litecd.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* A pod's DNS name is its own name followed by this domain. */}}
{{- define "litecd.domain" -}}
{{ .Release.Name }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "litecd.tokenSecret" -}}
{{ .Values.tokenSecret | default (printf "%s-join-token" .Release.Name) }}
{{- end }}
