{{- $name := include "polylog.name" . }}
{{- $listeners := include "polylog.listeners" . | fromJson -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "polylog.labels" . | nindent 4 }}
    {{- include "polylog.selector" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true # Nodes must find each other before they are ready.
  selector: {{- include "polylog.selector" . | nindent 4 }}
  ports:
    - {name: cluster, port: 7000}
    {{- range $port, $l := pick $listeners "kafka" "kafka-tls" "http" }}
    - {name: {{ $port }}, port: {{ $l.port }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "polylog.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if ne .Values.service.type "ClusterIP" }}
  type: {{ .Values.service.type }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "polylog.selector" . | nindent 4 }}
  ports:
    {{- range $port, $l := $listeners }}
    - {name: {{ $port }}, port: {{ $l.port }}}
    {{- end }}
{{- $external := .Values.kafka.external }}
{{- if $external.address }}
{{- range $index := until (int .Values.replicas) }}
{{- $port := splitList ":" $external.address | last | replace "{index}" (toString $index) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-kafka-{{ $index }}
  labels: {{- include "polylog.labels" $ | nindent 4 }}
  {{- with $external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ replace "{index}" (toString $index) $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true # A restarted node leads partitions before it is ready.
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $index }}
  ports:
    - name: kafka
      port: {{ $port }}
      targetPort: 9094
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
{{- end }}
