{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "polylog.name" . }}
  labels: {{- include "polylog.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "polylog.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "polylog.selector" . | nindent 14 }}
      ports: [{port: 7000}]
    - from:
        - podSelector: {}
        {{- with .Values.networkPolicy.from }}{{ toYaml . | nindent 8 }}{{ end }}
      ports:
        {{- range include "polylog.listeners" . | fromJson }}
        - port: {{ .port }}
        {{- end }}
    {{- if .Values.kafka.external.address }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}
