{{- if .Values.checkConfig }}
# Only the image knows which settings there are. Helm prints its complaints and changes nothing.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "polylog.name" . }}-check-config
  labels:
    {{- include "polylog.labels" . | nindent 4 }}
    sidecar.istio.io/inject: "false" # A sidecar would keep the pod from ending.
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    linkerd.io/inject: disabled
    {{- include "polylog.configAnnotation" . | nindent 4 }}
spec:
  restartPolicy: Never
  {{- include "polylog.pod" . | nindent 2 }}
  containers:
    - name: check
      {{- include "polylog.container" . | nindent 6 }}
      {{- include "polylog.smallResources" . | nindent 6 }}
      args: [config, --config, /etc/polylog/config/polylog.yaml]
      env:
        - {name: POD_INDEX, value: "0"}
        {{- include "polylog.env" . | nindent 8 }}
        {{- with .Values.existingSecret }}
        - name: POLYLOG_CLUSTER_SECRET
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: cluster-secret}}
        - name: POLYLOG_USERS
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: users}}
        {{- else }}
        - {name: POLYLOG_CLUSTER_SECRET, value: not-generated-yet}
        {{- end }}
        {{- with .Values.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
      volumeMounts:
        - {name: config, mountPath: /etc/polylog/config}
  volumes: {{- include "polylog.configVolume" . | nindent 4 }}
{{- end }}
