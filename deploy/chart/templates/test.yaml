{{- $name := include "polylog.name" . }}
{{- $listeners := include "polylog.listeners" . | fromJson }}
{{- $host := printf "%s.%s.svc" $name .Release.Namespace }}
{{- if or $listeners.amqp $listeners.amqps }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels:
    {{- include "polylog.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "polylog.pod" . | nindent 2 }}
  containers:
    - name: probe
      {{- include "polylog.container" . | nindent 6 }}
      {{- include "polylog.smallResources" . | nindent 6 }}
      args:
        - probe
        {{- /* A plain listener comes first, because a public certificate cannot name the Service. */}}
        {{- range $plain, $secure := dict "amqp" "amqps" "kafka" "kafka-tls" "mqtt" "mqtts" }}
        {{- if hasKey $listeners $plain }}
        - --{{ $plain }}={{ $host }}:{{ (get $listeners $plain).port }}
        {{- else if hasKey $listeners $secure }}
        - --{{ $plain }}=tls://{{ $host }}:{{ (get $listeners $secure).port }}
        {{- else }}
        - --{{ $plain }}=
        {{- end }}
        {{- end }}
        {{- if $listeners.stomp }}
        - --stomp={{ $host }}:{{ $listeners.stomp.port }}
        {{- else if $listeners.stomps }}
        - --stomp=tls://{{ $host }}:{{ $listeners.stomps.port }}
        {{- end }}
        {{- $vhosts := get (.Values.config | default dict) "vhosts" }}
        {{- if and $vhosts (kindIs "slice" $vhosts) (not (has "/" $vhosts)) }}
        - {{ printf "--vhost=%v" (first $vhosts) | quote }}
        {{- end }}
        {{- if .Values.tls.secretName }}
        - --ca=/etc/polylog/tls/tls.crt
        {{- end }}
      env:
        - name: POLYLOG_CLIENT_USER
          valueFrom: {secretKeyRef: {name: {{ include "polylog.secret" . | quote }}, key: username, optional: true}}
        - name: POLYLOG_CLIENT_PASSWORD
          valueFrom: {secretKeyRef: {name: {{ include "polylog.secret" . | quote }}, key: password, optional: true}}
  {{- with .Values.tls.secretName }}
      volumeMounts:
        - {name: tls, mountPath: /etc/polylog/tls}
  volumes:
    - name: tls
      secret:
        secretName: {{ quote . }}
        items: [{key: tls.crt, path: tls.crt}]
  {{- end }}
{{- end }}
