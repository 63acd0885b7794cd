{{- include "polylog.checkValues" . }}
{{- include "polylog.checkChange" . }}
{{- $name := include "polylog.name" . }}
{{- $listeners := include "polylog.listeners" . | fromJson -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "polylog.labels" . | nindent 4 }}
  annotations:
    polylog/persistence: {{ include "polylog.persistence" . }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # No node is ready alone.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: 0} # This ends a halt by `polylog cluster halt-rollout`.
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "polylog.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "polylog.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        {{- include "polylog.configAnnotation" . | nindent 8 }}
        {{- with .Values.definitions }}
        polylog/definitions: {{ sha256sum . | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      {{- include "polylog.pod" . | nindent 6 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "polylog.selector" . | nindent 14 }}
        {{- end }}
      {{- if .Values.repair }}
      initContainers:
        - name: repair
          {{- include "polylog.container" . | nindent 10 }}
          args: [check, -repair, /data/polylog]
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts: [{name: data, mountPath: /data}]
      {{- end }}
      containers:
        - name: polylog
          {{- include "polylog.container" . | nindent 10 }}
          args: [serve, --config, /etc/polylog/config/polylog.yaml]
          env:
            {{- if .Values.kafka.external.address }}
            - name: POD_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            {{- end }}
            {{- include "polylog.env" . | nindent 12 }}
            # A rollback to one node must not split the broker.
            - {name: POLYLOG_CLUSTER_SERVE_ALONE, value: "false"}
            - name: POLYLOG_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: {{ include "polylog.secret" . | quote }}, key: cluster-secret}}
            - name: POLYLOG_USERS
              valueFrom: {secretKeyRef: {name: {{ include "polylog.secret" . | quote }}, key: users}}
            # The commands log in with these under `kubectl exec`.
            - name: POLYLOG_CLIENT_USER
              valueFrom: {secretKeyRef: {name: {{ include "polylog.secret" . | quote }}, key: username, optional: true}}
            - name: POLYLOG_CLIENT_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "polylog.secret" . | quote }}, key: password, optional: true}}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            {{- range $port, $l := $listeners }}
            - {name: {{ $port }}, containerPort: {{ $l.port }}}
            {{- end }}
          # /healthz also answers 200 while a node catches up or waits for a majority.
          startupProbe:
            httpGet: {path: "/healthz?damage=ignore", port: {{ $listeners.http.port }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: "/healthz?damage=ignore", port: {{ $listeners.http.port }}}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: {{ $listeners.http.port }}}
            periodSeconds: 2
            timeoutSeconds: 2
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          lifecycle:
            preStop: {sleep: {seconds: 3}} # The Service stops sending new clients meanwhile.
          {{- end }}
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/polylog/config}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/polylog/tls} # With subPath, a renewal would not arrive.
            {{- end }}
            {{- if .Values.definitions }}
            - {name: definitions, mountPath: /etc/polylog/definitions}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- include "polylog.configVolume" . | nindent 8 }}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- if .Values.definitions }}
        - name: definitions
          secret: {secretName: {{ $name }}-definitions}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    {{- /* Kubernetes refuses every change below, also a new label. */}}
    - apiVersion: v1 # Kubernetes adds these two, which Argo CD would take for a difference.
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
