{{- if .Values.checkConfig }}
{{- /*
A hook runs before the objects of a parent chart or of Argo CD exist. So it insists on Secrets only where
this chart is upgraded by itself, and leaves out a parent's install, whose pull secret may be missing too.
*/}}
{{- $insists := and .Chart.IsRoot .Release.IsUpgrade }}
# Only the image knows which settings there are. Helm prints its complaints and changes nothing.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "polylog.name" . }}-check-config
  labels:
    {{- include "polylog.labels" . | nindent 4 }}
    sidecar.istio.io/inject: "false" # A sidecar would keep the pod from ending.
  annotations:
    helm.sh/hook: {{ .Chart.IsRoot | ternary "pre-install,pre-upgrade" "pre-upgrade" }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    linkerd.io/inject: disabled
    {{- include "polylog.configAnnotation" . | nindent 4 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "polylog.pod" . | nindent 2 }}
  containers:
    - name: check
      {{- include "polylog.container" . | nindent 6 }}
      {{- include "polylog.smallResources" . | nindent 6 }}
      args: [config, --config, /etc/polylog/config/polylog.yaml]
      env:
        - {name: POD_INDEX, value: "0"}
        {{- include "polylog.env" . | nindent 8 }}
        {{- if and .Values.existingSecret $insists }}
        - name: POLYLOG_CLUSTER_SECRET
          valueFrom: {secretKeyRef: {name: {{ quote .Values.existingSecret }}, key: cluster-secret}}
        {{- else }}
        - {name: POLYLOG_CLUSTER_SECRET, value: not-read-yet}
        {{- end }}
        {{- with .Values.existingSecret }}
        - name: POLYLOG_USERS
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: users, optional: {{ not $insists }}}}
        {{- end }}
        {{- range $variable := .Values.extraEnv | default list | deepCopy }}
          {{- range $source := $insists | ternary dict (pick ($variable.valueFrom | default dict) "secretKeyRef" "configMapKeyRef") }}
            {{- $_ := set $source "optional" true }}
            {{- /* config.tier is refused without these two. */}}
            {{- if has $variable.name (list "POLYLOG_TIER_ACCESS_KEY" "POLYLOG_TIER_SECRET_KEY") }}
              {{- $variable = dict "name" $variable.name "value" "not-read-yet" }}
            {{- end }}
          {{- end }}
        - {{ toJson $variable }}
        {{- end }}
      volumeMounts:
        - {name: config, mountPath: /etc/polylog/config}
  volumes: {{- include "polylog.configVolume" . | nindent 4 }}
{{- end }}
