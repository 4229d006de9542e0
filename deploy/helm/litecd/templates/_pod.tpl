{{- define "litecd.image" -}}
{{- $name := required "image.repository is not set: build the image from deploy/Dockerfile, push it, and set its name" .Values.image.repository }}
{{- /* Version 1.1 ignored the global registry, so a name that can be pulled as it is changes only on request. */}}
{{- if and .Values.global.imageRegistry (or .Values.image.useGlobalRegistry (not (contains "/" $name))) }}
{{- $name = printf "%s/%s" (trimSuffix "/" .Values.global.imageRegistry) (regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $name "") }}
{{- end }}
{{- if .Values.image.digest }}
{{- printf "%s@%s" $name .Values.image.digest }}
{{- else }}
{{- printf "%s:%s" $name (.Values.image.tag | default .Chart.AppVersion) }}
{{- end }}
{{- end }}

{{/* The fields that the member's container and the agent's container share. */}}
{{- define "litecd.container" -}}
{{- $names := list }}
{{- /* The release's name stays valid, for clients of a Service that had that name. */}}
{{- range uniq (list .Release.Name (include "litecd.service" .)) }}
{{- $service := printf "%s.%s" . $.Release.Namespace }}
{{- $names = concat $names (list . $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service $.Values.clusterDomain)) }}
{{- end }}
{{- $settings := dict
  "ETCD_NAME" "$(POD_NAME)"
  "ETCD_ADVERTISE" (printf "$(POD_NAME).%s" (include "litecd.domain" .))
  "ETCD_TLS_SAN" (concat $names .Values.tls.extraNames | join ",")
  "ETCD_DATA_DIR" "/var/lib/litecd/data"
  "ETCD_LISTEN_METRICS_URLS" "http://0.0.0.0:2381"
}}
{{- range $name, $value := dict
  "ETCD_PASSWORD_AUTH" .Values.auth.passwords
  "ETCD_INSECURE_PLAINTEXT" .Values.insecurePlaintext
  "ETCD_BACKUP_URL" .Values.backup.url
  "ETCD_BACKUP_RECIPIENT" (.Values.backup.recipients | default list | join ",")
  "ETCD_BACKUP_RETENTION" .Values.backup.retention
}}
{{- if $value }}{{ $_ := set $settings $name $value }}{{ end }}
{{- end }}
{{- $reserved := concat (keys $settings) (list "POD_NAME" "MEMBERS" "ETCD_TOKEN_FILE" "ETCD_WAIT_FOR_TOKEN" "ETCD_CLIENT_PORT" "ETCD_PEER_PORT" "ETCD_PASSWORD_AUTH" "ETCD_INSECURE_PLAINTEXT") }}
{{- range $name, $value := .Values.env }}
{{- if has $name $reserved }}
{{- fail (printf "env.%s conflicts with the chart's own settings: remove it" $name) }}
{{- end }}
{{- /* Helm reads numbers as floats, and would print a large one with an exponent. */}}
{{- $_ := set $settings $name (kindIs "float64" $value | ternary (int64 $value) $value) }}
{{- end -}}
image: {{ include "litecd.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- /*
The settings are variables, so that "litecd init" inherits them. The data directory is a subdirectory of the volume, because fsGroup makes the
volume's root group-accessible.
*/}}
env:
  - name: POD_NAME
    valueFrom:
      fieldRef:
        fieldPath: metadata.name
  - name: MEMBERS
    valueFrom:
      configMapKeyRef:
        name: {{ .Release.Name }}-members
        key: addresses
  {{- range $name, $value := $settings }}
  - name: {{ $name | quote }}
    value: {{ $value | quote }}
  {{- end }}
{{- $envFrom := .Values.envFrom | default list }}
{{- with .Values.backup.credentialsSecret }}
{{- $envFrom = append $envFrom (dict "secretRef" (dict "name" .)) }}
{{- end }}
{{- with $envFrom }}
envFrom:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
securityContext:
  {{- include "litecd.override" (list $security .Values.containerSecurityContext) | nindent 2 }}
{{- end }}

{{- define "litecd.podSecurityContext" -}}
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.openShift }}
{{- $security = merge $security (dict "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000) }}
{{- end }}
{{- include "litecd.override" (list $security .Values.podSecurityContext) }}
{{- end }}

{{/* Replaces fields of the first map with those of the second. Unlike "merge", this keeps false and 0. A null removes the field. */}}
{{- define "litecd.override" -}}
{{- $result := first . }}
{{- range $key, $value := last . }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $result $key }}{{ else }}{{ $_ := set $result $key $value }}{{ end }}
{{- end }}
{{- toYaml $result }}
{{- end }}

{{/* If the member has a CPU limit, the agent gets one too, so that the pod keeps its QoS class and satisfies a ResourceQuota. */}}
{{- define "litecd.agentResources" -}}
{{- if .Values.agent.resources }}
{{- toYaml .Values.agent.resources }}
{{- else if dig "limits" "cpu" "" (.Values.resources | default dict) -}}
limits: { cpu: 200m, memory: 512Mi }
{{- else -}}
requests: { cpu: 10m, memory: 96Mi }
limits: { memory: 1Gi }
{{- end }}
{{- end }}

{{/* Refuses the combinations of values that values.schema.json cannot describe with a clear message. */}}
{{- define "litecd.validate" -}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" .Release.Name) }}
{{- fail "the release name is used in DNS names: start it with a letter, and use at most 52 letters, digits and hyphens" }}
{{- end }}
{{- $service := include "litecd.service" . }}
{{- if or (gt (len $service) 63) (eq $service (printf "%s-members" .Release.Name)) }}
{{- fail (printf "the client Service cannot be named %s: set fullnameOverride to another name of at most 63 characters" $service) }}
{{- end }}
{{- $agent := include "litecd.agentSettings" . | fromJson }}
{{- if and .Values.insecurePlaintext (or $agent.users $agent.hasPasswords) }}
{{- fail "insecurePlaintext gives every client all keys, so users and passwords would protect nothing: remove users and auth.passwords, or insecurePlaintext" }}
{{- end }}
{{- $hasSource := or $agent.restore.url $agent.restore.snapshot }}
{{- if and (not (include "litecd.hasAgent" .)) (or $agent.users $hasSource) }}
{{- fail "users and restore need agent.enabled=true" }}
{{- end }}
{{- $needsAgent := or $agent.users $hasSource $agent.hasPasswords .Values.insecurePlaintext }}
{{- if and $needsAgent (not .Values.image.digest) (regexMatch "^v?1[.][01][.][0-9]+$" (.Values.image.tag | default "")) }}
{{- fail "users, restore, auth.passwords and insecurePlaintext need litecd 1.2 or later: change image.tag" }}
{{- end }}
{{- range list "podSecurityContext" "containerSecurityContext" }}
{{- if hasKey (index $.Values . | default dict) "enabled" }}
{{- fail (printf "%s.enabled is not a field of Kubernetes: remove it, and on OpenShift set openShift=true" .) }}
{{- end }}
{{- end }}
{{- if hasKey $agent.users "root" }}
{{- fail (printf "users.root cannot be declared: root's credentials are in the Secret %s" $agent.rootSecret) }}
{{- end }}
{{- $secrets := list $agent.tokenSecret $agent.rootSecret }}
{{- range $name, $user := $agent.users }}
{{- if has $user.secretName $secrets }}
{{- fail (printf "users.%s needs a Secret of its own, but %s is already used" $name $user.secretName) }}
{{- end }}
{{- $secrets = append $secrets $user.secretName }}
{{- end }}
{{- if and $agent.restore.url $agent.restore.snapshot }}
{{- fail "set only one of restore.url and restore.snapshot" }}
{{- end }}
{{- if or (and (or $agent.restore.at $agent.restore.revision $agent.restore.timeline) (not $agent.restore.url)) (and (or $agent.restore.secretName $agent.restore.reviveCredentials) (not $hasSource)) }}
{{- fail "restore.url is not set, so the other restore values would be ignored and the cluster would start empty" }}
{{- end }}
{{- if and (or .Values.backup.recipients .Values.backup.retention) (not .Values.backup.url) }}
{{- fail "backup.url is not set, so nothing would be backed up" }}
{{- end }}
{{- end }}
