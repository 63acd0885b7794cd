#!/usr/bin/env bash
# MQTT, AMQP and Kafka over one log from the command line: Mosquitto's tools, amqp-tools and kcat.
. "$(dirname "$0")/checks.sh"

url=amqp://guest:guest@$AMQP_ADDRESS
broker=(-h "${MQTT_ADDRESS%:*}" -p "${MQTT_ADDRESS##*:}" -q 1)
k() { kcat -b "$KAFKA_ADDRESS" -m 30 "$@"; }

about from_mqtt 'mosquitto_pub, read with kcat, taken with amqp-get'
from_mqtt() {
	local queue
	queue=$(fresh queue)
	amqp-declare-queue --url "$url" -d -q "$queue"
	mosquitto_pub "${broker[@]}" -t "$queue/shop1" -m hello
	equal "$(k -C -t "$queue" -p 0 -o beginning -c 1 -q -f '%k %s')" "$queue/shop1 hello" 'the record'
	equal "$(until_true 'the message' amqp-get --url "$url" -q "$queue")" hello 'the message'
}

about to_mqtt 'amqp-publish to amq.topic and kcat reach mosquitto_sub'
to_mqtt() {
	local topic session
	topic=$(fresh commands | tr . -)
	session=("${broker[@]}" -W 30 -c -i "$topic" -t "$topic/+")
	mosquitto_sub "${session[@]}" -E
	amqp-publish --url "$url" -e amq.topic -r "$topic.lamp" -p -b on
	echo open | k -P -t "$topic" -p 0 -k door
	equal "$(mosquitto_sub "${session[@]}" -v -C 2 | sort)" "$topic/door open"$'\n'"$topic/lamp on" 'what came'
}

run_checks "$@"
