{{- $name := include "polylog.name" . }}
{{- if not .Values.existingSecret }}
{{- $password := randAlphaNum 24 }}
{{- $monitoring := randAlphaNum 24 }}
{{- $users := list
  (dict "name" "admin" "password" $password "tags" (list "administrator"))
  (dict "name" "prometheus" "password" $monitoring "tags" (list "monitoring") "vhosts" list) }}
{{- $new := dict "cluster-secret" (randAlphaNum 32) "users" (toJson $users) "username" "admin" "password" $password
  "monitoring-username" "prometheus" "monitoring-password" $monitoring }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace $name).data }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "polylog.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep # It stays after an uninstall, as the volumes do.
data:
  {{- with $stored }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- range $key, $value := $new }}
  {{ $key }}: {{ b64enc $value | quote }}
  {{- end }}
  {{- end }}
{{- end }}
{{- with .Values.definitions }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-definitions
  labels: {{- include "polylog.labels" $ | nindent 4 }}
data:
  definitions.json: {{ b64enc . | quote }}
{{- end }}
