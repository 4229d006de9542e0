{{- if and (include "litecd.enabled" .) (include "litecd.hasAgent" .) }}
{{- $agent := include "litecd.agentSettings" . | fromJson }}
{{- $metadata := include "litecd.metadata" (list . $agent.serviceAccount) }}
{{- $secrets := list $agent.tokenSecret $agent.rootSecret }}
{{- $pods := list }}
{{- $claims := list }}
{{- range until (int .Values.replicas) }}
{{- $pods = append $pods (printf "%s-%d" $.Release.Name .) }}
{{- $claims = append $claims (printf "member-%s-%d" $.Release.Name .) }}
{{- end }}
{{- range $agent.users }}{{ $secrets = append $secrets .secretName }}{{ end -}}
apiVersion: v1
kind: ServiceAccount
{{ $metadata }}
automountServiceAccountToken: false
---
# Only the agent's container mounts this token. A projected token would belong to the pod's own ServiceAccount, which other pods may share.
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
{{ $metadata }}
  annotations:
    kubernetes.io/service-account.name: {{ $agent.serviceAccount }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ $metadata }}
rules:
  {{- /* A rule without names would cover all objects. */}}
  {{- range list
    (list "" "secrets" $secrets "get,create,patch")
    (list "" "configmaps" (list $agent.record) "get,create,patch")
    (list "" "configmaps" (list (printf "%s-members" .Release.Name)) "get")
    (list "" "secrets" (compact (list $agent.restore.secretName)) "get")
    (list "" "serviceaccounts" (list $agent.serviceAccount) "get")
    (list "" "persistentvolumeclaims" $agent.idleClaims "get")
    (list "" "persistentvolumeclaims" $claims "get,patch")
    (list "" "pods" $pods "get,delete")
    (list "apps" "statefulsets" (list $agent.statefulSet) "get")
  }}
  {{- if index . 2 }}
  - apiGroups: [{{ index . 0 | quote }}]
    resources: [{{ index . 1 }}]
    resourceNames: {{ index . 2 | toJson }}
    verbs: {{ index . 3 | splitList "," | toJson }}
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ $metadata }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $agent.serviceAccount }}
subjects:
  - kind: ServiceAccount
    name: {{ $agent.serviceAccount }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
