{{- $name := include "polylog.name" . }}
{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (dict) .Values.serviceMonitor.labels (include "polylog.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- /* Argo CD may overwrite the label app.kubernetes.io/instance. */}}
      {{- include "polylog.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  # The alerts and the dashboard expect these names of jobs. The pod's name outlasts its address.
  endpoints:
    - port: http
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: polylog}
        - {action: replace, targetLabel: instance, sourceLabels: [pod, namespace], separator: "."}
    {{- if .Values.serviceMonitor.perObject }}
    - port: http
      path: /metrics/per-object
      interval: {{ .Values.serviceMonitor.interval }}
      basicAuth:
        username: {name: {{ include "polylog.secret" . | quote }}, key: monitoring-username}
        password: {name: {{ include "polylog.secret" . | quote }}, key: monitoring-password}
      relabelings:
        - {action: replace, targetLabel: job, replacement: polylog-objects}
        - {action: replace, targetLabel: instance, sourceLabels: [pod, namespace], separator: "."}
    {{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- merge (dict) .Values.prometheusRule.labels (include "polylog.labels" . | fromYaml) | toYaml | nindent 4 }}
{{- $installed := "file:///usr/share/doc/polylog/docs" }}
{{- $manual := .Values.prometheusRule.manualURL | default $installed | trimSuffix "/" }}
spec: {{- .Files.Get "prometheus-alerts.yaml" | replace $installed $manual | fromYaml | toYaml | nindent 2 }}
{{- end }}
