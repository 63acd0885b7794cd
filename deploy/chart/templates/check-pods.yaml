{{- if and .Values.checkPods (gt (int .Values.replicas) 1) }}
{{- $name := include "polylog.name" . }}
{{- $running := include "polylog.running" . | fromJson }}
{{- $status := $running.status | default dict }}
{{- /* A rollback renders nothing anew, so it always needs the hook. An upgrade of a sound cluster does not. */}}
{{- $isSound := and (not (empty $running)) (eq (int $status.readyReplicas) (int $running.spec.replicas)) (eq (toString $status.currentRevision) (toString $status.updateRevision)) }}
{{- $hook := dict "helm.sh/hook" ($isSound | ternary "pre-rollback" "pre-upgrade,pre-rollback")
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- range $kind := list "ServiceAccount" "Role" "RoleBinding" }}
apiVersion: {{ eq $kind "ServiceAccount" | ternary "v1" "rbac.authorization.k8s.io/v1" }}
kind: {{ $kind }}
metadata:
  name: {{ $name }}-check-pods
  labels: {{- include "polylog.labels" $ | nindent 4 }}
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: {{ eq $kind "RoleBinding" | ternary "2" "1" | quote }}
{{- if eq $kind "Role" }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [controllerrevisions], verbs: [get]}
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [{{ range until 5 }}{{ if . }}, {{ end }}{{ $name }}-{{ . }}{{ end }}]
    verbs: [get, delete]
{{- else if eq $kind "RoleBinding" }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-check-pods}
subjects: [{kind: ServiceAccount, name: {{ $name }}-check-pods, namespace: {{ quote $.Release.Namespace }}}]
{{- end }}
---
{{- end }}
# Kubernetes would stop the last pod while another one is down. This pod brings that one back first.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check-pods
  labels:
    {{- include "polylog.labels" . | nindent 4 }}
    sidecar.istio.io/inject: "false"
  annotations:
    {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: "3"
    helm.sh/hook-output-log-policy: hook-failed
    linkerd.io/inject: disabled
spec:
  restartPolicy: Never
  serviceAccountName: {{ $name }}-check-pods
  {{- include "polylog.pod" . | nindent 2 }}
  containers:
    - name: check
      {{- include "polylog.container" . | nindent 6 }}
      {{- include "polylog.smallResources" . | nindent 6 }}
      args: [cluster, halt-rollout, {{ $name }}]
{{- end }}
