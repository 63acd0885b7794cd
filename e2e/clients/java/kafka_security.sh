#!/usr/bin/env bash
# Kafka's tools manage a user and its ACLs, as the administrator guest.
. "$(dirname "$0")/../tools/checks.sh"

here=$(cd "$(dirname "$0")" && pwd)

about check_security 'kafka-configs creates a SCRAM user, kafka-acls limits it, and Java and kcat log in'
check_security() {
	user=$(fresh user) topic=$(fresh topic)
	printf '%s\n' security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN \
		'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="guest" password="guest";' >admin.properties
	bash "$here/run.sh" "$here/Security.java" "$user" "$topic" >said
	grep -q 'SCRAM-SHA-512=iterations=4096' said
	equal "$(sed -n '/^the ACLs:/,$p' said | grep -o 'operation=[A-Z]*' | sort | tr '\n' ' ')" 'operation=CREATE operation=DESCRIBE operation=WRITE ' 'the list of ACLs'
	grep -q "^stored at $topic-0@0" said
	grep -q '^refused with TopicAuthorizationException' said
	list=(kcat -b "$KAFKA_ADDRESS" -L -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-512 -X "sasl.username=$user")
	"${list[@]}" -X sasl.password=secret -m 30 >listed
	grep -q '^ 1 topics:' listed
	if "${list[@]}" -X sasl.password=wrong -m 1; then fail 'a wrong password is accepted'; fi
}

run_checks "$@"
