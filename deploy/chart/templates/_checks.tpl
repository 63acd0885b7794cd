{{/* A quantity such as 500m or 1Gi, in thousandths. */}}
{{- define "polylog.thousandths" -}}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) }}
{{- $factors := dict "m" 1 "" 1e3 "k" 1e6 "M" 1e9 "G" 1e12 "T" 1e15 "P" 1e18
  "Ki" 1024e3 "Mi" 1048576e3 "Gi" 1073741824e3 "Ti" 1099511627776e3 "Pi" 1125899906842624e3 }}
{{- mulf (trimSuffix $unit (toString .)) (get $factors $unit) }}
{{- end }}

{{/* Refuses the values that the schema cannot judge. */}}
{{- define "polylog.checkValues" -}}
{{- $name := include "polylog.name" . }}
{{- $config := .Values.config | default dict }}
{{- $listeners := include "polylog.listeners" . | fromJson }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,49}$" $name) }}
  {{- fail (printf "the release's name gives %q, which must begin with a letter, and have at most 50 letters, digits and hyphens" $name) }}
{{- end }}

{{- $secret := "it belongs in the Secret; see existingSecret" }}
{{- $owned := dict "data" "the chart sets it" "node" "the chart sets it" "users" $secret "cluster.secret" $secret
  "cluster.listen" "the chart sets it" "cluster.advertise" "the chart sets it" "cluster.seeds" "the chart sets it"
  "cluster.serve_alone" "the chart sets it" "cluster.nats" "the chart uses the embedded NATS server"
  "kafka.advertise" "use kafka.external.address" "kafka.advertise_tls" "use kafka.external.address"
  "tls.cert" "use tls.secretName" "tls.key" "use tls.secretName"
  "tier.secret_key" "set POLYLOG_TIER_SECRET_KEY from a Secret in extraEnv"
  "http.secret" "set POLYLOG_HTTP_SECRET from a Secret in extraEnv" }}
{{- if .Values.definitions }}
  {{- $_ := set $owned "definitions" "the value definitions is set too" }}
{{- end }}
{{- range $section, $settings := $config }}
  {{- if contains "." $section }}
    {{- fail (printf "config has the key %q: write it as nested maps" $section) }}
  {{- end }}
  {{- $keys := list $section }}
  {{- if kindIs "map" $settings }}
    {{- range keys $settings }}{{ $keys = append $keys (print $section "." .) }}{{ end }}
  {{- end }}
  {{- range $key := $keys }}
    {{- with get $owned $key }}{{ fail (printf "config.%s is refused: %s" $key .) }}{{ end }}
  {{- end }}
{{- end }}

{{- range list "kafka" "mqtt" "stomp" }}
  {{- if eq (get (get $config . | default dict) "anonymous" | toString) "local" }}
    {{- fail (printf "config.%s.anonymous is local, but every client behind a sidecar or a port-forward looks local: use none or all" .) }}
  {{- end }}
{{- end }}
{{- if not $listeners.http }}
  {{- fail "config.http.listen must not be empty: the probes need it" }}
{{- end }}
{{- $ports := dict }}
{{- range $port, $l := $listeners }}
  {{- $key := trimPrefix "POLYLOG_" $l.variable | lower | replace "_listen" ".listen" }}
  {{- with get $ports (toString $l.port) }}{{ fail (printf "config.%s and config.%s have the same port" . $key) }}{{ end }}
  {{- $_ := set $ports (toString $l.port) $key }}
  {{- if and (hasSuffix "_tls" $key) (not $.Values.tls.secretName) }}{{ fail (printf "config.%s needs tls.secretName" $key) }}{{ end }}
{{- end }}
{{- if hasKey (.Values.podLabels | default dict) "app" }}
  {{- fail "podLabels.app is refused: the chart selects its pods by it" }}
{{- end }}
{{- $resources := .Values.resources | default dict }}
{{- range $resource, $limit := $resources.limits }}
  {{- if $limit }}
    {{- $most := include "polylog.thousandths" $limit | float64 }}
    {{- $request := get ($resources.requests | default dict) $resource | default 0 }}
    {{- if and (eq $resource "memory") (lt $most (include "polylog.thousandths" "128Mi" | float64)) }}
      {{- fail (printf "resources.limits.memory is %v: give at least 128Mi" $limit) }}
    {{- else if gt (include "polylog.thousandths" $request | float64) $most }}
      {{- fail (printf "resources.requests.%s is %v, which is above resources.limits.%s, %v" $resource $request $resource $limit) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $epoch := toDate "2006" "2000" }}
{{- $shutdown := kindIs "map" $config.shutdown | ternary $config.shutdown dict | dig "timeout" "" | default "30s" | toString }}
{{- $grace := sub (dateModify $shutdown $epoch | unixEpoch) (unixEpoch $epoch) | add 5 }}
{{- if lt (int64 .Values.terminationGracePeriodSeconds) $grace }}
  {{- fail (printf "terminationGracePeriodSeconds must be at least %d, because config.shutdown.timeout is %s" $grace $shutdown) }}
{{- end }}
{{- with .Values.definitions }}
  {{- with (trimPrefix "\ufeff" . | fromJson).Error }}{{ fail (printf "definitions must be the text of a JSON file, as --set-file gives it: %s" .) }}{{ end }}
{{- end }}

{{- with include "polylog.external" . }}
  {{- $external := $.Values.kafka.external }}
  {{- $port := splitList ":" $external.address | last }}
  {{- if not (hasKey $listeners .) }}
    {{- fail (printf "kafka.external.address needs the listener %s, which config turns off" .) }}
  {{- else if and (gt (int $.Values.replicas) 1) (not (contains "{index}" (eq $external.type "NodePort" | ternary $port $external.address))) }}
    {{- fail "kafka.external.address must differ for each pod: use {index} in it, and with the type NodePort in its port" }}
  {{- else if gt (replace "{index}" "4" $port | atoi) 65535 }}
    {{- fail "kafka.external.address has a port above 65535" }}
  {{- else if and (eq $external.type "NodePort") (or (lt (replace "{index}" "0" $port | atoi) 30000) (gt (replace "{index}" "4" $port | atoi) 32767)) }}
    {{- fail "kafka.external.address needs ports from 30000 to 32767 with the type NodePort" }}
  {{- end }}
{{- end }}

{{- if and .Values.repair (gt (int .Values.replicas) 1) }}
  {{- fail "repair is for a single node, and drops what is damaged: a node of a cluster gets that back from the others" }}
{{- end }}
{{- if and (eq (int .Values.replicas) 4) (ne .Values.leaving (print $name "-4")) }}
  {{- fail (printf "replicas must be 1, 3 or 5; 4 is only a step from 5 to 3, and needs leaving=%s-4" $name) }}
{{- end }}
{{- end }}

{{/* Refuses an upgrade that would harm the running cluster, or that Kubernetes would refuse halfway. */}}
{{- define "polylog.checkChange" -}}
{{- $name := include "polylog.name" . }}
{{- $new := int .Values.replicas }}
{{- /* Three empty nodes found a new cluster, so there must never be that many beside a node with data. */}}
{{- $first := lookup "v1" "Pod" .Release.Namespace (print $name "-0") }}
{{- $isAlone := and $first (not (contains "POLYLOG_CLUSTER_SEEDS" (toJson $first.spec))) }}
{{- $running := include "polylog.running" . | fromJson }}
{{- $old := dig "spec" "replicas" 0 $running | int }}
{{- /* With a fourth or fifth claim the cluster does not grow, but returns to its size, as after `kubectl scale`. */}}
{{- $wasLarger := false }}
{{- range list 3 4 }}
  {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) }}{{ $wasLarger = true }}{{ end }}
{{- end }}
{{- if $old }}
  {{- $ready := dig "status" "readyReplicas" 0 $running | int }}
  {{- $last := printf "%s-%d" $name (sub $old 1) }}
  {{- if and (gt $old 1) (eq $new 1) }}
    {{- fail "replicas: a cluster cannot shrink to one node" }}
  {{- else if and (gt $new 3) (or (eq $old 1) $isAlone) }}
    {{- fail (printf "replicas: %s-0 runs alone: grow to 3 first, and wait until all three are ready" $name) }}
  {{- else if and (gt $new 3) (le $old 3) (lt $ready 3) (not $wasLarger) }}
    {{- fail (printf "replicas: %d pods are ready, and empty nodes could found a new cluster: wait until three are ready" $ready) }}
  {{- else if and (lt $new $old) (or (ne (sub $old $new) 1) (ne $.Values.leaving $last)) }}
    {{- fail (printf "replicas: the cluster has %d nodes, and shrinks by one at a time: set replicas=%d and leaving=%s, and follow the notes that Helm then prints" $old (sub $old 1) $last) }}
  {{- else if and (eq $old 4) (eq $new 3) (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-4" $name)) }}
    {{- fail (printf "replicas: %s-4 has not left yet: run 'polylog cluster remove %s-4' in a pod, and delete the claim data-%s-4" $name $name $name) }}
  {{- end }}
{{- else }}
  {{- /* After an uninstall or a scaling to 0, only the claims tell how many members the cluster has. */}}
  {{- $kept := 0 }}
  {{- range $index := list 4 3 2 1 0 }}
    {{- $claim := printf "data-%s-%d" $name $index }}
    {{- $exists := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim }}
    {{- if $exists }}{{ $kept = add1 $kept }}{{ end }}
    {{- if and $exists (ge $index $new) }}
      {{- fail (printf "replicas is %d, but the claim %s is left from a larger cluster: continue with that cluster's replicas, or delete all its claims to start again" $new $claim) }}
    {{- end }}
  {{- end }}
  {{- /* A claim may be empty, so three of them do not show that three nodes have the data. */}}
  {{- if and $kept (gt $new 3) (or (not $wasLarger) (ge (sub $new $kept) 3)) }}
    {{- fail (printf "replicas is %d, but only %d of the claims exist, and empty nodes could found a new cluster: start with 3, and grow later" $new $kept) }}
  {{- end }}
{{- end }}
{{- $was := dig "metadata" "annotations" "polylog/persistence" "" $running }}
{{- if and $was (ne $was (include "polylog.persistence" $)) }}
  {{- fail (printf "persistence was %q, and a StatefulSet cannot change it: enlarge the claims, run 'kubectl delete statefulset %s --cascade=orphan', and upgrade again" $was $name) }}
{{- end }}
{{- end }}
