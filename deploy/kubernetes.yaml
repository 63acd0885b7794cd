# Three nodes that are one broker. docs/operate/kubernetes.md says how to apply this file.
# `scripts/chart.sh render` makes it from the Helm chart.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: polylog
  labels:
    app.kubernetes.io/name: polylog
    app.kubernetes.io/instance: "polylog"
spec:
  maxUnavailable: 1 # The replicated log has three copies, also with five nodes.
  selector:
    matchLabels:
      app: polylog
---
apiVersion: v1
kind: Service
metadata:
  name: polylog-nodes
  labels:
    app.kubernetes.io/name: polylog
    app.kubernetes.io/instance: "polylog"
    app: polylog
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true # Nodes must find each other before they are ready.
  selector:
    app: polylog
  ports:
    - {name: cluster, port: 7000}
    - {name: http, port: 15672}
    - {name: kafka, port: 9092}
---
apiVersion: v1
kind: Service
metadata:
  name: polylog
  labels:
    app.kubernetes.io/name: polylog
    app.kubernetes.io/instance: "polylog"
spec:
  selector:
    app: polylog
  ports:
    - {name: amqp, port: 5672}
    - {name: http, port: 15672}
    - {name: kafka, port: 9092}
    - {name: mqtt, port: 1883}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: polylog
  labels:
    app.kubernetes.io/name: polylog
    app.kubernetes.io/instance: "polylog"
  annotations:
    polylog/persistence: 50Gi
spec:
  serviceName: polylog-nodes
  replicas: 3
  podManagementPolicy: Parallel # No node is ready alone.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: 0} # This ends a halt by `polylog cluster halt-rollout`.
  minReadySeconds: 60
  selector:
    matchLabels:
      app: polylog
  template:
    metadata:
      labels:
        app: polylog
      annotations:
        polylog/config: |
          kafka:
            anonymous: none
          mqtt:
            anonymous: none
    spec:
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      enableServiceLinks: false # They would be variables that begin with POLYLOG_.
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: polylog
      containers:
        - name: polylog
          image: "registry.example.org/polylog:VERSION"
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          args: [serve, --config, /etc/polylog/config/polylog.yaml]
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: NODES
              value: polylog-nodes.$(NAMESPACE).svc
            - name: POLYLOG_NODE
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POLYLOG_DATA
              value: /data/polylog # The root of a volume may hold lost+found.
            - name: POLYLOG_CLUSTER_LISTEN
              value: ":7000"
            - name: POLYLOG_CLUSTER_ADVERTISE
              value: $(POLYLOG_NODE).$(NODES):7000
            - name: POLYLOG_CLUSTER_SEEDS
              value: polylog-0.$(NODES):7000,polylog-1.$(NODES):7000,polylog-2.$(NODES):7000
            - name: POLYLOG_AMQP_LISTEN
              value: ":5672"
            - name: POLYLOG_HTTP_LISTEN
              value: ":15672"
            - name: POLYLOG_KAFKA_LISTEN
              value: ":9092"
            - name: POLYLOG_KAFKA_ADVERTISE
              value: $(POLYLOG_NODE).$(NODES):9092
            - name: POLYLOG_MQTT_LISTEN
              value: ":1883"
            # A rollback to one node must not split the broker.
            - {name: POLYLOG_CLUSTER_SERVE_ALONE, value: "false"}
            - name: POLYLOG_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: "polylog", key: cluster-secret}}
            - name: POLYLOG_USERS
              valueFrom: {secretKeyRef: {name: "polylog", key: users}}
            # The commands log in with these under `kubectl exec`.
            - name: POLYLOG_CLIENT_USER
              valueFrom: {secretKeyRef: {name: "polylog", key: username, optional: true}}
            - name: POLYLOG_CLIENT_PASSWORD
              valueFrom: {secretKeyRef: {name: "polylog", key: password, optional: true}}
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: http, containerPort: 15672}
            - {name: kafka, containerPort: 9092}
            - {name: mqtt, containerPort: 1883}
          # /healthz also answers 200 while a node catches up or waits for a majority.
          startupProbe:
            httpGet: {path: "/healthz?damage=ignore", port: 15672}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: "/healthz?damage=ignore", port: 15672}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: 15672}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/polylog/config}
      volumes:
        - name: config
          downwardAPI:
            items:
              - path: polylog.yaml
                fieldRef: {fieldPath: "metadata.annotations['polylog/config']"}
  volumeClaimTemplates:
    - apiVersion: v1 # Kubernetes adds these two, which Argo CD would take for a difference.
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
