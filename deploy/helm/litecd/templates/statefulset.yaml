{{- if include "litecd.enabled" . }}
{{- include "litecd.validate" . }}
{{- $template := include "litecd.podTemplate" . }}
{{- $checksum := $template | fromYaml | toJson | sha256sum }}
{{- include "litecd.validateUpgrade" (list . $checksum) -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "litecd.metadata" (list . .Release.Name) }}
  annotations:
    # Shows the next upgrade whether it restarts the pods.
    checksum/pod-template: {{ $checksum | quote }}
spec:
  serviceName: {{ .Release.Name }}-members
  replicas: {{ .Values.replicas }}
  # After a full restart, no member becomes ready until a quorum is running.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "litecd.selector" . | nindent 6 }}
  template:
    {{- $template | nindent 4 }}
  # Kubernetes allows no change to this list, so it has no labels, and a global storage class applies only on request.
  volumeClaimTemplates:
    # Not "data", so that the pods never mount the volumes of litecd 1.0's kubernetes.yml.
    - metadata:
        name: member
      spec:
        accessModes:
          - ReadWriteOnce
        {{- $globalClass := and .Values.storage.useGlobalClass (.Values.global.storageClass | default .Values.global.defaultStorageClass) }}
        {{- with .Values.storage.className | default $globalClass }}
        storageClassName: {{ eq . "-" | ternary "" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
{{- end }}

{{- define "litecd.podTemplate" }}
{{- $hasAgent := include "litecd.hasAgent" . }}
{{- $pullSecrets := .Values.imagePullSecrets | default list }}
{{- range kindIs "slice" .Values.global.imagePullSecrets | ternary .Values.global.imagePullSecrets list }}
{{- $pullSecrets = append $pullSecrets (kindIs "string" . | ternary (dict "name" .) .) }}
{{- end -}}
metadata:
  labels:
    {{- merge (include "litecd.selector" . | fromYaml) .Values.podLabels .Values.commonLabels | toYaml | nindent 4 }}
  annotations:
    {{- merge (dict "kubectl.kubernetes.io/default-container" "litecd") (.Values.podAnnotations | default dict) | toYaml | nindent 4 }}
spec:
  # Give in-flight requests time to finish.
  terminationGracePeriodSeconds: 30
  automountServiceAccountToken: false
  # A Service named etcd would otherwise add ETCD_* variables.
  enableServiceLinks: false
  securityContext:
    {{- include "litecd.podSecurityContext" . | nindent 4 }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: {{ .Values.topologyKey | quote }}
      {{- if eq (.Values.spread | default "required") "required" }}
      whenUnsatisfiable: DoNotSchedule
      # With fewer domains, each takes one member. The number does not follow the replicas, so that scaling restarts no pod.
      minDomains: 3
      {{- else }}
      whenUnsatisfiable: ScheduleAnyway
      {{- end }}
      labelSelector:
        matchLabels:
          {{- include "litecd.selector" . | nindent 10 }}
  {{- with $pullSecrets }}
  imagePullSecrets:
    {{- uniq . | toYaml | nindent 4 }}
  {{- end }}
  {{- range $field := list "nodeSelector" "tolerations" "affinity" "priorityClassName" "serviceAccountName" }}
  {{- with get $.Values $field }}
  {{- dict $field . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  containers:
    - name: litecd
      args:
        - join
        - $(MEMBERS)
        - --token-file=/var/lib/litecd-token/join-token
        - --wait-for-token
      {{- include "litecd.container" . | nindent 6 }}
      ports:
        - name: client
          containerPort: 2379
        - name: peer
          containerPort: 2380
        - name: metrics
          containerPort: 2381
      startupProbe:
        httpGet:
          path: /livez
          port: metrics
        periodSeconds: 5
        timeoutSeconds: 4
        # Allow a day. The member does not respond while it waits for the bootstrap, the token or a quorum.
        failureThreshold: 17280
      readinessProbe:
        httpGet:
          path: /readyz
          port: metrics
        periodSeconds: 5
        timeoutSeconds: 8
      livenessProbe:
        httpGet:
          path: /livez
          port: metrics
        periodSeconds: 10
        timeoutSeconds: 10
        failureThreshold: 6
      {{- with .Values.resources }}
      resources:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - name: member
          mountPath: /var/lib/litecd
        - name: token
          mountPath: /var/lib/litecd-token
          readOnly: true
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- if $hasAgent }}
    - name: agent
      # A release may pin an image that has no agent. Its pods must still become ready.
      command:
        - sh
        - -c
        - |
          litecd --help | grep -q kubernetes-agent && exec litecd kubernetes-agent "$@"
          echo "This image is older than litecd 1.2, so the agent is idle: it creates no cluster, users or Secrets."
          touch "$3/started"
          trap exit TERM
          sleep infinity & wait
        - agent
      args:
        - {{ .Release.Name }}-members
        - /var/lib/litecd-api
        - /var/lib/litecd-agent
      {{- include "litecd.container" . | nindent 6 }}
      startupProbe:
        exec:
          command: [test, -e, /var/lib/litecd-agent/started]
        periodSeconds: 5
        timeoutSeconds: 4
        failureThreshold: 17280
      resources:
        {{- include "litecd.agentResources" . | nindent 8 }}
      volumeMounts:
        - name: member
          mountPath: /var/lib/litecd
        - name: agent-token
          mountPath: /var/lib/litecd-api
          readOnly: true
        - name: agent
          mountPath: /var/lib/litecd-agent
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- end }}
  volumes:
    - name: token
      secret:
        secretName: {{ include "litecd.tokenSecret" . | quote }}
        # The Secret does not exist before the bootstrap.
        optional: true
    {{- if $hasAgent }}
    - name: agent-token
      secret:
        secretName: {{ .Release.Name }}-members-agent
        # The member must start without it.
        optional: true
    - name: agent
      emptyDir:
        medium: Memory
        sizeLimit: 4Mi
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
