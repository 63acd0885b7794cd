#!/usr/bin/env bash
# Runs the test suites of public Go clients, Kafka Connect, MirrorMaker 2, Kafka Streams,
# Debezium, Flink and JMS applications against Polylog, or with -peers against RabbitMQ and Apache Kafka.
# See docs/conformance.md; -h lists the flags.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ "${1:-}" = karapace ]; then exec scripts/karapace.sh "${@:2}"; fi
for a in "$@"; do
	if [ "$a" = -peers ] || [ "$a" = --peers ]; then scripts/peers.sh; fi
done
scripts/peers.sh kafka flink debezium jms
exec go run ./e2e/suites "$@"
