#!/usr/bin/env bash
# Runs the test suites of public Go clients, Kafka Connect and MirrorMaker 2 against Polylog, or with -peers against RabbitMQ and Apache Kafka. See docs/conformance.md; -h lists the flags.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ "${1:-}" = karapace ]; then exec scripts/karapace.sh "${@:2}"; fi
for a in "$@"; do
	if [ "$a" = -peers ] || [ "$a" = --peers ]; then scripts/peers.sh; fi
done
scripts/peers.sh kafka
exec go run ./e2e/suites "$@"
