apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "polylog.name" . }}
  labels: {{- include "polylog.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1 # The replicated log has three copies, also with five nodes.
  selector:
    matchLabels: {{- include "polylog.selector" . | nindent 6 }}
