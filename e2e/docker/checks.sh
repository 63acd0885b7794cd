#!/usr/bin/env bash
# The image in the place of RabbitMQ's and Kafka's. scripts/docker.sh runs this beside its engine.
: "${ENGINE_DIR:?use scripts/docker.sh}"
root=$PWD
. e2e/clients/tools/checks.sh

url=amqp://app:something-secret@127.0.0.1
compose() { docker-compose --file "$root/e2e/docker/compose.yml" "$@"; }

# up returns when the broker is healthy, because the application depends on that.
up() {
	trap 'compose down --volumes' EXIT
	compose up --detach
	amqp-declare-queue --url $url --durable --queue orders
}

about check_compose 'Compose: the variables are followed, and the log names what is not'
check_compose() {
	up
	amqp-publish --url $url --routing-key orders --body hello
	equal "$(kcat -b localhost:29092 -C -t orders -c 1)" hello 'the record'
	echo click | kcat -b localhost:29092 -P -t clicks
	kcat -b localhost:29092 -L -t clicks | grep 'with 6 partitions'
	compose logs broker >log
	for words in 'following.*KAFKA_NUM_PARTITIONS' 'KAFKA_PROCESS_ROLES was ignored' /var/lib/rabbitmq /etc/rabbitmq/rabbitmq.conf; do
		grep "$words" log || fail "the log lacks $words"
	done
	! grep something-secret log || fail 'the log has the password'
}

about check_health "RabbitMQ's health checks pass and fail with the broker"
check_health() {
	up
	for words in check_running check_local_alarms 'check_port_listener 5672'; do
		compose exec -T broker rabbitmq-diagnostics -q $words
	done
	compose exec -T broker rabbitmqctl status
	equal "$(compose exec -T broker rabbitmq-diagnostics check_port_listener 1 >&2 || echo $?)" 1 'the status for a closed port'
	equal "$(docker run --rm --entrypoint rabbitmq-diagnostics polylog -q ping || echo $?)" 1 'the status without a broker'
}

about check_shell_form 'A health check that is one string passes, or fails within its retries'
check_shell_form() {
	trap 'docker rm --force --volumes healthy unhealthy' EXIT
	docker run --detach --name healthy --health-interval 1s --health-retries 100 --health-cmd 'rabbitmq-diagnostics -q ping || exit 1' polylog
	docker run --detach --name unhealthy --health-interval 1s --health-retries 3 --health-cmd 'kafka-topics.sh --list' polylog
	for name in healthy unhealthy; do
		for _ in $(seq 120); do
			status=$(docker inspect --format '{{.State.Health.Status}}' $name)
			[ "$status" = starting ] || break
			sleep 0.5
		done
		equal "$status" $name 'the status'
	done
	docker exec healthy polylog topic list
}

about check_several 'One of several Kafka brokers does not start alone'
check_several() {
	! docker run --rm --env KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093 polylog >log 2>&1 || fail 'it has started'
	grep 'QUORUM_VOTERS.*POLYLOG_CLUSTER_SEEDS' log
}

about check_nagios "Nagios's checks for RabbitMQ"
check_nagios() {
	up
	for words in aliveness connections objects overview partition 'queue --queue orders' server watermark; do
		check_rabbitmq_$words -H localhost --port 15672 -u app -p something-secret >&2
	done
}

about check_testcontainers "Testcontainers' module for RabbitMQ"
check_testcontainers() {
	# Without each of these, the library would pull an image.
	export TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CHECKS_DISABLE=true TESTCONTAINERS_HOST_OVERRIDE=localhost
	java -cp "$root/bin/testcontainers/*" "$root/e2e/docker/StandIn.java" >body
	equal "$(cat body)" hello 'the message'
}

run_checks "$@"
