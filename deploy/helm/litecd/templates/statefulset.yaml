{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" .Release.Name) }}
{{- fail "the release name is used in DNS names: start it with a letter, and use at most 52 letters, digits and hyphens" }}
{{- end }}
{{- $repository := required "image.repository is not set: build the image from deploy/Dockerfile, push it, and set its name" .Values.image.repository }}
{{- $service := printf "%s.%s" .Release.Name .Release.Namespace }}
{{- $names := list .Release.Name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) }}
{{- $settings := dict
  "ETCD_NAME" "$(POD_NAME)"
  "ETCD_ADVERTISE" (printf "$(POD_NAME).%s" (include "litecd.domain" .))
  "ETCD_TLS_SAN" (concat $names .Values.tls.extraNames | join ",")
  "ETCD_DATA_DIR" "/var/lib/litecd/data"
  "ETCD_LISTEN_METRICS_URLS" "http://0.0.0.0:2381"
}}
{{- $reserved := concat (keys $settings) (list "POD_NAME" "MEMBERS" "ETCD_TOKEN_FILE" "ETCD_WAIT_FOR_TOKEN" "ETCD_CLIENT_PORT" "ETCD_PEER_PORT") }}
{{- range $name, $value := .Values.env }}
{{- if has $name $reserved }}
{{- fail (printf "env.%s conflicts with the chart's own settings: remove it" $name) }}
{{- end }}
{{- /* Helm reads numbers as floats, and would print a large one with an exponent. */}}
{{- $_ := set $settings $name (kindIs "float64" $value | ternary (int64 $value) $value) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "litecd.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-members
  replicas: {{ .Values.replicas }}
  # After a full restart, no member becomes ready until a quorum is running.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "litecd.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "litecd.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # Give in-flight requests time to finish.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # A Service named etcd would otherwise add ETCD_* variables.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.topologyKey | quote }}
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              {{- include "litecd.selector" . | nindent 14 }}
      {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName" "serviceAccountName" }}
      {{- with get $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      containers:
        - name: litecd
          image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - join
            - $(MEMBERS)
            - --token-file=/var/lib/litecd-token/join-token
            - --wait-for-token
          # The settings are variables, so that "kubectl exec POD -- litecd init" inherits them. The data directory is a subdirectory of
          # the volume, because fsGroup makes the volume's root group-accessible.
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
          {{- with .Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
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
            # Allow a day. The member does not respond while it waits for "litecd init", the token or a quorum.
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
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: member
              mountPath: /var/lib/litecd
            - name: token
              mountPath: /var/lib/litecd-token
              readOnly: true
      volumes:
        - name: token
          secret:
            secretName: {{ include "litecd.tokenSecret" . | quote }}
            # The Secret does not exist before "litecd init".
            optional: true
            # 0440
            defaultMode: 288
  volumeClaimTemplates:
    # Not "data", so that the pods never mount the volumes of litecd 1.0's kubernetes.yml.
    - metadata:
        name: member
      spec:
        accessModes:
          - ReadWriteOnce
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
