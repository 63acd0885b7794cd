#!/usr/bin/env bash
# Mosquitto's command line clients over TLS, with a password, a certificate and a token.
. "$(dirname "$0")/checks.sh"

secure=(-h "${MQTT_ADDRESS%:*}" -p "${MQTT_ADDRESS##*:}" --cafile "$TLS_CA" -q 1)

# round_trip OPTION...: a client with this login reads the message that it has retained.
round_trip() {
	topic=$(fresh login)/a
	mosquitto_pub "${secure[@]}" "$@" -t "$topic" -r -m secret
	equal "$(mosquitto_sub "${secure[@]}" "$@" -t "$topic" -C 1 -W 30)" secret 'the message'
}

about password 'a password, and a wrong one'
password() {
	round_trip -u alice -P "$PASSWORD"
	if mosquitto_pub "${secure[@]}" -u alice -P wrong -t a -m b; then fail 'a wrong password is accepted'; fi
}

about certificate 'a certificate'
certificate() { round_trip --cert "$TLS_CERT" --key "$TLS_KEY"; }

about token 'a token'
token() { round_trip -u any -P "$TOKEN"; }

run_checks "$@"
