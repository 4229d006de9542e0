{{/*
Returns "true" if the chart is enabled. "helm upgrade --reuse-values" replaces values.yaml with the defaults of the installed chart. If a
missing "enabled" counted as false, the chart would render nothing, and Helm would delete the StatefulSet.
*/}}
{{- define "litecd.enabled" -}}
{{- range list "enabled" "commonLabels" "podLabels" "users" "backup" "restore" "service" "networkPolicy" "auth" "agent" "podDisruptionBudget" }}
{{- if kindIs "invalid" (index $.Values .) }}
{{- fail (printf "the value %q is missing: do not set it to null, and use --reset-then-reuse-values instead of --reuse-values" .) }}
{{- end }}
{{- end }}
{{- $_ := set .Values "global" (.Values.global | default dict) }}
{{- if .Values.enabled }}true{{ end }}
{{- end }}

{{- define "litecd.hasAgent" -}}
{{ if dig "enabled" true .Values.agent }}true{{ end }}
{{- end }}

{{/* The name is not "litecd", because the Services of litecd 1.0's kubernetes.yml select every pod with that name in their namespace. */}}
{{- define "litecd.selector" -}}
app.kubernetes.io/name: litecd-member
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "litecd.labels" -}}
{{- $own := dict "app.kubernetes.io/managed-by" .Release.Service "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_") }}
{{- merge (include "litecd.selector" . | fromYaml) $own .Values.commonLabels | toYaml }}
{{- end }}

{{/* The metadata of an object. The argument is a list of the root context and the object's name. */}}
{{- define "litecd.metadata" -}}
{{- $root := first . -}}
metadata:
  name: {{ last . }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    {{- include "litecd.labels" $root | nindent 4 }}
{{- end }}

{{/*
The name of the client Service, and the prefix of the clients' Secrets. The objects that identify the data are always named after the
release: under another name, the pods would find neither their volumes nor the bootstrap record.
*/}}
{{- define "litecd.clientName" -}}
{{- $isSubchart := contains "/charts/" .Template.BasePath }}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride }}
{{- else if or .Values.nameOverride $isSubchart }}
{{- printf "%s-%s" .Release.Name (.Values.nameOverride | default (.Chart.Name | lower | replace "_" "-")) }}
{{- else }}
{{- .Release.Name }}
{{- end }}
{{- end }}

{{- define "litecd.service" -}}
{{ .Values.service.useReleaseName | default false | ternary .Release.Name (include "litecd.clientName" .) }}
{{- end }}

{{/* A pod's DNS name is its own name followed by this domain. */}}
{{- define "litecd.domain" -}}
{{ .Release.Name }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The members' host names, separated by commas. */}}
{{- define "litecd.addresses" -}}
{{- range until (int (max 1 .Values.replicas)) }}
{{- if . }},{{ end }}{{ printf "%s-%d.%s" $.Release.Name . (include "litecd.domain" $) }}
{{- end }}
{{- end }}

{{- define "litecd.tokenSecret" -}}
{{ .Values.tokenSecret | default (printf "%s-join-token" .Release.Name) }}
{{- end }}

{{/* The agent's settings, in JSON: see src/kubernetes/release.ts. */}}
{{- define "litecd.agentSettings" -}}
{{- $prefix := include "litecd.clientName" . }}
{{- $users := dict }}
{{- range $name, $user := .Values.users }}
{{- /* With --reuse-values, Helm cannot remove a key, so "enabled: false" and "none" stand in for that. */}}
{{- if dig "enabled" true $user }}
{{- $prefixes := dict }}
{{- range $key, $access := $user.prefixes }}{{ if ne ($access | default "none") "none" }}{{ $_ := set $prefixes $key $access }}{{ end }}{{ end }}
{{- $secretName := $user.secretName | default (printf "%s-user-%s" $prefix $name) }}
{{- $_ := set $users $name (dict "secretName" $secretName "prefixes" $prefixes "root" ($user.root | default false)) }}
{{- end }}
{{- end }}
{{- $idleClaims := list }}
{{- range untilStep (int .Values.replicas) 9 1 }}
{{- $idleClaims = append $idleClaims (printf "member-%s-%d" $.Release.Name .) }}
{{- end }}
{{- $revision := .Values.restore.revision }}
{{- $restore := dict "revision" (ternary "" ($revision | int64 | toString) (empty $revision)) "reviveCredentials" (.Values.restore.reviveCredentials | default false) }}
{{- range list "url" "at" "timeline" "snapshot" "secretName" }}
{{- $_ := set $restore . (get $.Values.restore . | default "") }}
{{- end }}
{{- /* Argo CD would prune an object with the instance label. */}}
{{- $labels := merge (dict "app.kubernetes.io/managed-by" "litecd") (omit .Values.commonLabels "app.kubernetes.io/instance") }}
{{- dict
  "hosts" (include "litecd.addresses" . | splitList ",")
  "statefulSet" .Release.Name
  "serviceAccount" (printf "%s-members-agent" .Release.Name)
  "record" (printf "%s-members-bootstrap" .Release.Name)
  "tokenSecret" (include "litecd.tokenSecret" .)
  "rootSecret" (printf "%s-root" $prefix)
  "idleClaims" $idleClaims
  "labels" $labels
  "users" $users
  "hasPasswords" (.Values.auth.passwords | default false)
  "certificateSeconds" (mul (.Values.auth.certificateDays | default 365) 86400)
  "restore" $restore
  | toJson }}
{{- end }}
