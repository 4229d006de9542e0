# A three-member cluster on Kubernetes, with one volume per member. Clients use http://litecd:2379.
#
#   kubectl apply --filename deploy/kubernetes.yml
#   kubectl exec litecd-0 -- litectl endpoint status --cluster --write-out table
#
# Build the image from deploy/Dockerfile and push it to a registry that the nodes can reach. To scale up, first add each
# new member with "litectl member add": increasing the replica count does not change the cluster's membership.
apiVersion: v1
kind: Service
metadata:
  name: litecd
  labels: &labels
    app.kubernetes.io/name: litecd
spec:
  selector: *labels
  ports:
    - name: client
      port: 2379
---
# Gives each member a DNS name even before it is ready, because members must reach each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: litecd-members
  labels: &labels
    app.kubernetes.io/name: litecd
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - name: client
      port: 2379
    - name: peer
      port: 2380
    - name: metrics
      port: 2381
---
# Allows only one member to be evicted at a time, which preserves the quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: litecd
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: litecd
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: litecd
  labels: &labels
    app.kubernetes.io/name: litecd
spec:
  serviceName: litecd-members
  replicas: 3
  # No member becomes ready until a quorum is running.
  podManagementPolicy: Parallel
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      # Give in-flight requests time to finish.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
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
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: *labels
      containers:
        - name: litecd
          image: litecd:1.0.0
          args:
            - --name=$(POD_NAME)
            # Use a subdirectory, because fsGroup makes the volume's root group-accessible.
            - --data-dir=/var/lib/litecd/data
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(POD_NAME).litecd-members:2380
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD_NAME).litecd-members:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster=litecd-0=http://litecd-0.litecd-members:2380,litecd-1=http://litecd-1.litecd-members:2380,litecd-2=http://litecd-2.litecd-members:2380
            - --initial-cluster-token=litecd
            - --auto-compaction-retention=24
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          startupProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 5
            # Allow ten minutes for the other members to start.
            failureThreshold: 120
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
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: data
              mountPath: /var/lib/litecd
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 20Gi
