#!/usr/bin/env bash
# Runs what test.sh leaves out because it is slow to compile or to run: the race detector, the
# module outbox and the tag portable. `make test-full` calls it.
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/test-setup.sh

# With -short, random tests play fewer histories. test.sh plays all of them.
race=(-race -short -timeout 40m)

cluster() {
	CGO_ENABLED=1 run 'the cluster, with the race detector' ./cluster ${overlay:+"$overlay"} "${race[@]}" -parallel "$cores"
}

packages() {
	CGO_ENABLED=1 run 'the packages of the broker, with the race detector' "$(broker_packages)" \
		"${race[@]}" "${overlap[@]}"
}

other_builds() {
	heading 'the module outbox, with the race detector'
	scripts/outbox.sh test "$report"

	# The tag is in GOFLAGS so that it also reaches the broker, which is linked again.
	GOFLAGS+=' -tags=portable'
	unset E2E_BINARY
	link_broker
	run 'the log and the gateway with the files for macOS and FreeBSD' './logstore/... ./gateway ./gateway/bench ./e2e/harness' -short
	run 'end-to-end tests with those files' './e2e ./e2e/faults' -run 'ComesOutByEachProtocol|SurvivesKill|ProcessIsKilled'
}

link_broker
together_with_cluster packages other_builds
sum_up
