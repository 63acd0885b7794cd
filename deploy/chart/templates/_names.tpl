{{/* The release "polylog" has the names and the selector of deploy/kubernetes.yaml, and can take over its objects. */}}
{{- define "polylog.name" -}}
{{ contains "polylog" .Release.Name | ternary .Release.Name (print .Release.Name "-polylog") }}
{{- end }}

{{- define "polylog.secret" -}}
{{ .Values.existingSecret | default (include "polylog.name" .) }}
{{- end }}

{{- define "polylog.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "polylog.selector" -}}
app: {{ include "polylog.name" . }}
{{- end }}

{{- define "polylog.labels" -}}
app.kubernetes.io/name: polylog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ print .Chart.Name "-" .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-._" }}
{{- end }}

{{/* The StatefulSet as it runs now, in JSON. It is empty wherever Helm cannot ask the cluster. */}}
{{- define "polylog.running" -}}
{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "polylog.name" .) | toJson }}
{{- end }}

{{- define "polylog.persistence" -}}
{{ print .Values.persistence.size " " .Values.persistence.storageClass | trim }}
{{- end }}
