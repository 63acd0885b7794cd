#!/usr/bin/env bash
# Checks with Mosquitto's command line clients. A check subscribes in a persistent session and
# leaves, then publishes, then returns to the session, so that no process must wait for another.
. "$(dirname "$0")/checks.sh"

broker=(-h "${MQTT_ADDRESS%:*}" -p "${MQTT_ADDRESS##*:}")
pub() { mosquitto_pub "${broker[@]}" "$@"; }
sub() { mosquitto_sub "${broker[@]}" -W 30 "$@"; }

about sessions 'a session gets what it missed, in each version'
sessions() {
	local version qos session topic n
	for version in 31 311 5; do
		for qos in 1 2; do
			topic=$(fresh missed)/a session=(-V "$version" -q "$qos" -c -i "s$$.$version.$qos.$RANDOM")
			sub "${session[@]}" -t "$topic" -E
			for n in 1 2 3; do pub -V "$version" -q "$qos" -t "$topic" -m "$n"; done
			equal "$(sub "${session[@]}" -t "$topic" -C 3)" "$(seq 3)" "what came in version $version at QoS $qos"
		done
	done
}

about defaults 'a message of QoS 0 from a client that leaves at once is not lost'
defaults() {
	local root
	root=$(fresh defaults)
	pub -t "$root/room1/temp" -m 21.5 -r
	equal "$(sub -t "$root/#" -v -C 1)" "$root/room1/temp 21.5" 'the message'
}

about binary_file 'a binary file comes back unchanged'
binary_file() {
	local topic
	topic=$(fresh file)
	head -c 200000 /dev/urandom >sent
	pub -t "$topic" -q 1 -r -f sent
	sub -t "$topic" -q 1 -C 1 -N >got
	cmp sent got
}

about properties 'a retained message keeps its QoS and properties'
properties() {
	local topic
	topic=$(fresh properties)
	pub -V 5 -t "$topic" -q 1 -r -m hello -D publish content-type text/plain -D publish user-property unit C
	equal "$(sub -V 5 -t "$topic" -q 2 -C 1 -F '%q %r %C %P %p')" '1 1 text/plain unit:C hello' 'the message'
}

about request 'mosquitto_rr gets its answer'
request() {
	local topic session
	topic=$(fresh service)
	session=(-V 5 -q 1 -c -i "$topic" -t "$topic")
	sub "${session[@]}" -E
	mosquitto_rr "${broker[@]}" -W 30 -q 1 -t "$topic" -e "$topic/answers" -m ping >answer &
	pub -q 1 -t "$(sub "${session[@]}" -C 1 -F %R)" -m pong
	wait $!
	equal "$(cat answer)" pong 'the answer'
}

about statistics '$SYS tells the version'
statistics() { [ -n "$(sub -t '$SYS/broker/version' -C 1)" ]; }

run_checks "$@"
