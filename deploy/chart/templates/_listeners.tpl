{{/* The listeners that are on, in JSON: each port's name, with its number and the variable that sets it. */}}
{{- define "polylog.listeners" -}}
{{- $tls := .Values.tls.secretName }}
{{- $listeners := dict }}
{{- range list
  (list "amqp" "amqp" "listen" ":5672") (list "amqps" "amqp" "listen_tls" (and $tls ":5671"))
  (list "kafka" "kafka" "listen" ":9092") (list "kafka-tls" "kafka" "listen_tls" (and $tls ":9093"))
  (list "mqtt" "mqtt" "listen" ":1883") (list "mqtts" "mqtt" "listen_tls" (and $tls ":8883"))
  (list "http" "http" "listen" ":15672") (list "https" "http" "listen_tls" (and $tls ":15671"))
  (list "websocket" "websocket" "listen" "") (list "websocket-tls" "websocket" "listen_tls" "")
  (list "stomp" "stomp" "listen" "") (list "stomps" "stomp" "listen_tls" "")
  (list "web-stomp" "stomp" "websocket" "") (list "web-stomp-tls" "stomp" "websocket_tls" "")
  (list "schemas" "schemas" "listen" "") (list "schemas-tls" "schemas" "listen_tls" "") }}
  {{- $section := index . 1 }}
  {{- $key := index . 2 }}
  {{- $given := get ($.Values.config | default dict) $section | default dict }}
  {{- if not (kindIs "map" $given) }}
    {{- fail (printf "config.%s must be a map of settings" $section) }}
  {{- end }}
  {{- $address := hasKey $given $key | ternary (get $given $key) (last .) | default "" | toString }}
  {{- if $address }}
    {{- $port := trimPrefix ":" $address | atoi }}
    {{- if or (not (hasPrefix ":" $address)) (lt $port 1024) (gt $port 65535) (has $port (list 7000 9094)) }}
      {{- fail (printf "config.%s.%s is %q: give \"\" or :PORT, with a port from 1024 on other than 7000 and 9094" $section $key $address) }}
    {{- end }}
    {{- $_ := set $listeners (first .) (dict "port" $port "variable" (printf "POLYLOG_%s_%s" $section $key | upper)) }}
  {{- end }}
{{- end }}
{{- toJson $listeners }}
{{- end }}

{{/* The name of the Kafka port that gets a second listener for clients outside the cluster, if any. */}}
{{- define "polylog.external" -}}
{{- if .Values.kafka.external.address }}{{ empty .Values.tls.secretName | ternary "kafka" "kafka-tls" }}{{ end }}
{{- end }}
