# Three nodes that are one broker. docs/containers.md says how to apply this file.
apiVersion: v1
kind: Service
metadata:
  name: polylog-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true # Nodes must find each other before they are ready.
  selector: {app: polylog}
  ports:
    - {name: cluster, port: 7000}
    - {name: kafka, port: 9092}
---
apiVersion: v1
kind: Service
metadata:
  name: polylog
spec:
  selector: {app: polylog}
  ports:
    - {name: amqp, port: 5672}
    - {name: kafka, port: 9092}
    - {name: mqtt, port: 1883}
    - {name: http, port: 15672}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: polylog
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: polylog}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: polylog
spec:
  serviceName: polylog-nodes
  replicas: 3
  podManagementPolicy: Parallel # No node is ready alone.
  minReadySeconds: 60
  selector:
    matchLabels: {app: polylog}
  template:
    metadata:
      labels: {app: polylog}
    spec:
      terminationGracePeriodSeconds: 45
      enableServiceLinks: false # They would be variables that begin with POLYLOG_.
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: polylog}
      containers:
        - name: polylog
          image: registry.example.org/polylog:VERSION # where you pushed the result of `make image`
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
            - name: POLYLOG_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: polylog, key: cluster-secret}}
            - name: POLYLOG_USERS
              valueFrom: {secretKeyRef: {name: polylog, key: users}}
            - name: POLYLOG_MQTT_ANONYMOUS
              value: none # A sidecar proxy would make every client look local.
          startupProbe:
            httpGet: {path: /healthz, port: 15672}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: 15672}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: 15672}
            periodSeconds: 2
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
