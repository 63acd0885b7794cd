#!/usr/bin/env bash
# Runs the tests in a checkout of pika, amqplib or the RabbitMQ Java client against a fresh broker.
# The tests use fixed ports, so they get a network namespace that has only loopback. It needs Linux
# and root. See docs/conformance.md.
set -euo pipefail
self=$(realpath "$0")

start_broker() {
	"$POLYLOG" serve --data "$SUITE_RUN/data" >>"$SUITE_RUN/broker.log" 2>&1 &
	echo $! >"$SUITE_RUN/pid"
	curl -fs -o /dev/null --noproxy '*' --retry 30 --retry-delay 1 --retry-connrefused 127.0.0.1:15672/readyz
}

stop_broker() {
	local pid
	pid=$(cat "$SUITE_RUN/pid")
	kill "$pid"
	while [ -e "/proc/$pid/exe" ]; do sleep 0.1; done
}

# The Java tests call rabbitmqctl to restart the broker, to cut their own connections, and to set
# policies and tags.
rabbitmqctl() {
	: "${SUITE_RUN:?only the tests call this, inside their namespace}"
	case $1 in
	stop_app) stop_broker ;;
	start_app) start_broker ;;
	list_connections) ss -Htn state established sport = :5672 | sed -E 's/.*:([0-9]+) *$/\1\t\1\t[]/' ;;
	close_connection) ss -Kt state established sport = :5672 dport = ":$2" ;;
	close_all_connections) ss -Kt state established sport = :5672 ;;
	set_policy) "$POLYLOG" policy set "${@:2}" ;;
	clear_policy) "$POLYLOG" policy clear "$2" ;;
	set_user_tags) "$POLYLOG" user tags "$2" "$(IFS=, && echo "${*:3}")" ;;
	*) echo "Polylog has nothing like rabbitmqctl $1" >&2 && exit 1 ;;
	esac
}

prepare_pika() { python3 -m venv .venv && .venv/bin/pip -q install pytest pytest-timeout tornado twisted gevent; }
run_pika() { .venv/bin/pytest --timeout 60 tests/acceptance --ignore tests/acceptance/io_services_tests.py "$@"; }

# The tests of update-secret send a wrong password, and hang when the broker refuses it.
prepare_amqplib() { sed -i "s/'new secret'/'guest'/" test/*_api.test.js; }
run_amqplib() { node --test --test-timeout=60000 "$@" test/{connect,channel_api,callback_api}.test.js; }

prepare_java() {
	# The function rabbitmqctl knows connections by their ports only.
	sed -i 's/conn.getClientProvidedName() == null ?/true ?/' src/test/java/com/rabbitmq/tools/Host.java
	mvn -q -B dependency:copy-dependencies -DoutputDirectory=jars
	for artifact in com.rabbitmq:amqp-client:5.31.0 org.junit.platform:junit-platform-console:1.14.4 \
		org.junit.platform:junit-platform-reporting:1.14.4; do
		mvn -q -B dependency:copy -Dartifact=$artifact -DoutputDirectory=jars
	done
	javac -nowarn -proc:none -cp 'jars/*' -sourcepath src/test/java -d classes \
		src/test/java/com/rabbitmq/client/{AmqpClientTestExtension,test/functional/*}.java
}

run_java() {
	[ $# -gt 0 ] || set -- -c com.rabbitmq.client.test.functional.FunctionalTestSuite
	java -cp 'classes:src/test/resources:jars/*' -Drabbitmqctl.bin="$self rabbitmqctl" \
		-Dio.layer=socket -Djunit.jupiter.execution.timeout.default=60s \
		org.junit.platform.console.ConsoleLauncher execute --disable-ansi-colors --details testfeed "$@"
}

case ${1:-} in
pika | amqplib | java)
	POLYLOG=$(realpath -e "${POLYLOG:-$(dirname "$self")/../bin/polylog}")
	cd "${2:?name the folder of the checkout}"
	[ -e .prepared ] || { "prepare_$1"; touch .prepared; }
	POLYLOG=$POLYLOG SUITE_RUN=$(mktemp -d "$PWD/run.XXXX") exec unshare --net "$self" isolated "$1" "${@:3}"
	;;
isolated)
	echo "the broker's data and log are in $SUITE_RUN"
	ip link set lo up
	trap stop_broker EXIT
	start_broker
	"run_$2" "${@:3}"
	;;
rabbitmqctl) rabbitmqctl "${@:4}" ;; # behind "-n NODE"
*) echo "usage: $0 pika|amqplib|java CHECKOUT [ARGUMENTS OF THE TEST RUNNER]" >&2 && exit 2 ;;
esac
